internal import CMartletProcess
internal import Glibc
internal import MartletCommandSupport
internal import MartletPlatformLinux
internal import Platform

/// The process between `martletctl lock` and its program, which ends the program and all of its descendants when the
/// lock is no longer certain to be held. It is a process of its own, because the tool may be killed or suspended.
///
/// `GuardedProgram` starts it from the tool's binary, with all signals blocked. Its standard input is a socket on which
/// the tool sends deadlines, each the nanoseconds of an `Instant` as a `UInt64`. The guard ends the work when that
/// socket closes, when the last deadline passes, or when a signal has ended the program. It exits with the program's
/// exit code, or with `signalledExitCode` if it has ended the work.
struct LockGuard {
    /// The name of the process. It differs from the tool's, so that `killall martletctl` spares the guard.
    static let name: String = "lock-guard"
    /// The first argument, which makes `martletctl` act as the guard. The program and its arguments follow.
    static let argument: [UInt8] = Array("--as-lock-guard".utf8)

    private let clock: LinuxClock = LinuxClock()
    private var deadline: Instant = Instant(nanoseconds: 0)

    static func run(_ program: [[UInt8]]) -> Never {
        martlet_name_process(name)
        var lockGuard: LockGuard = LockGuard()
        do { exit(try lockGuard.supervise(program)) } catch { Terminal.fail(error) }
    }

    private mutating func supervise(_ words: [[UInt8]]) throws -> Int32 {
        try Descendants.adoptOrphans()
        let exits: Int32 = martlet_open_child_exits()
        guard exits >= 0 else {
            throw CommandFailure(.failed, "cannot wait for the program: \(String(cString: strerror(errno)))")
        }
        guard !words.isEmpty, receiveDeadlines(), clock.now() < deadline else { return signalledExitCode }
        // The program stays in the tool's process group, so it keeps the terminal and gets the keyboard's signals. The
        // guard then leaves the session, so that it survives a `SIGKILL` to that group.
        let program: pid_t = try spawn(words, environment())
        setsid()
        while true {
            var status: Int32?
            Descendants.reap { if $0 == program { status = $1 } }
            let isHeld: Bool = receiveDeadlines()
            if isHeld, let code = status.flatMap(exitCode(of:)) { return code }
            let isOverdue: Bool = deadline <= clock.now()
            guard isHeld, status == nil, !isOverdue else {
                Descendants.end(by: deadline)
                if isOverdue { Terminal.note("Error: the program was ended, because its lock was not renewed in time") }
                return signalledExitCode
            }
            awaitEvent(exits: exits)
        }
    }

    /// Reads the deadlines that have arrived, and returns whether the tool may send more.
    private mutating func receiveDeadlines() -> Bool {
        while true {
            var nanoseconds: UInt64 = 0
            let count: Int = recv(STDIN_FILENO, &nanoseconds, MemoryLayout<UInt64>.size, Int32(MSG_DONTWAIT))
            guard count == MemoryLayout<UInt64>.size else { return count < 0 && errno == EAGAIN }
            deadline = Instant(nanoseconds: nanoseconds)
        }
    }

    /// Waits until the tool has sent something, a child has exited, or the deadline has passed.
    private func awaitEvent(exits: Int32) {
        var sources: [pollfd] = [STDIN_FILENO, exits].map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
        // The kernel may extend a timeout by a thousandth, so no single wait is long.
        let wait: Duration = min(max(deadline - clock.now(), .zero), .seconds(10))
        poll(&sources, nfds_t(sources.count), Int32(wait / .milliseconds(1)) + 1)
        // The pending signal is taken, so that the next wait blocks. Its record has 128 bytes.
        var record: [UInt8] = Array(repeating: 0, count: 128)
        _ = read(exits, &record, record.count)
    }
}
