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
        // Freed buffers of up to 3 MiB stay in the heap for the next message: a new mapping for each costs a page fault
        // for every 4 KiB, which is most of the time of a usual list. Larger ones would fragment it, and triple the
        // peak of a storm of lists. `FreeMemory` returns what a burst has left. The threads' caches hold the blocks of
        // a batch of requests.
        (
            name: "GLIBC_TUNABLES",
            value: "glibc.malloc.mmap_threshold=3145728:glibc.malloc.trim_threshold=67108864"
                + ":glibc.malloc.tcache_count=128"
        ),
    ]

    /// Sets the variables that are missing and executes the program again, so that they take effect. Must be the first
    /// call of the process. Does nothing without `/proc`.
    public static func apply() {
        let missing = variables.filter { getenv($0.name) == nil }
        if missing.isEmpty { return restoreName() }
        for variable in missing where setenv(variable.name, variable.value, 0) != 0 { return }
        // The resolved path: the process would otherwise be named after the link.
        guard let path = realpath("/proc/self/exe", nil) else { return }
        execv(path, CommandLine.unsafeArgv)
        free(path)
    }

    /// Names the process after the link by which it was started: `ps -C etcd` and `pkill etcd` look for that.
    private static func restoreName() {
        guard let name = CommandLine.arguments.first?.split(separator: "/").last,
            let file = fopen("/proc/self/comm", "we")
        else { return }
        fputs(String(name), file)
        fclose(file)
    }
}
