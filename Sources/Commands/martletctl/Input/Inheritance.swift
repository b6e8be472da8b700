internal import CMartletProcess
internal import FoundationEssentials
internal import Glibc

/// What this process got from its parent, and passes on to the programs that it starts.
struct Inheritance {
    /// The state at the start. `main` reads it first, before the process opens a descriptor or ignores a signal.
    static let atStart: Inheritance = Inheritance()
    private static let signals: ClosedRange<Int32> = 1...64

    /// The ignored signals, such as `SIGHUP` under `nohup`. `SIGPIPE` and `SIGCHLD` are never among them, because a
    /// script's pipelines and exit statuses depend on their default actions.
    let ignoredSignals: [Int32]
    /// The open descriptors above standard error.
    let descriptors: Set<Int32>

    private init() {
        ignoredSignals = Self.signals.filter { ![SIGPIPE, SIGCHLD].contains($0) && martlet_ignores_signal($0) != 0 }
        descriptors = Self.openDescriptors()
    }

    /// Keeps the descriptors above standard error from the programs that this process runs, apart from `kept`. NIO
    /// opens its sockets and epoll descriptors without `FD_CLOEXEC`.
    static func withholdDescriptors(except kept: Set<Int32>) {
        for descriptor in openDescriptors().subtracting(kept) { _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC) }
    }

    private static func openDescriptors() -> Set<Int32> {
        let names: [String] = (try? FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd")) ?? []
        // The list includes the descriptor through which it was read, which is closed by now.
        return Set(names.compactMap { Int32($0) }.filter { $0 > STDERR_FILENO && fcntl($0, F_GETFD) >= 0 })
    }
}
