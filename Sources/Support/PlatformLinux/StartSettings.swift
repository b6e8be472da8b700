internal import Glibc

/// Environment variables that the Swift runtime and glibc read when a process starts.
public enum StartSettings {
    private static let variables = [
        // A process that traps writes the return addresses of the crashed thread and the files that they belong to;
        // `addr2line` converts them to functions and lines. By default the runtime does that for all threads, and
        // prints registers and the memory that they point to, which may be clients' data. That takes seconds, during
        // which the process does not end.
        (
            name: "SWIFT_BACKTRACE",
            value: "threads=crashed,registers=none,images=mentioned,interactive=no,color=no,symbolicate=off"
        ),
        // Memory of large messages is returned to the system when it is freed. By default glibc raises its threshold to
        // the size of the first large block that is freed, and then keeps such blocks: after 1,000 concurrent puts of
        // 1 MB the process held 1,060 MiB instead of 610.
        (
            name: "GLIBC_TUNABLES",
            value: "glibc.malloc.mmap_threshold=262144:glibc.malloc.trim_threshold=67108864"
        ),
    ]

    /// Sets the variables that are missing and executes the program again, so that they take effect. Must be the first
    /// call of the process. Does nothing without `/proc`.
    public static func apply() {
        let missing = variables.filter { getenv($0.name) == nil }
        if missing.isEmpty { return }
        for variable in missing where setenv(variable.name, variable.value, 0) != 0 { return }
        // The resolved path: the process would otherwise be named after the link.
        guard let path = realpath("/proc/self/exe", nil) else { return }
        execv(path, CommandLine.unsafeArgv)
        free(path)
    }
}
