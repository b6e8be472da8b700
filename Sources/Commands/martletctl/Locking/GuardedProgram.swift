internal import Glibc
internal import MartletCommandSupport
internal import MartletPlatformLinux
internal import Platform

/// Runs the program of `martletctl lock` under a `LockGuard`. Call `allow(until:)` before `run`, and again whenever the
/// lock has been renewed.
final class GuardedProgram: Sendable {
    /// The two ends of the socket to the guard.
    private let ownEnd: Int32
    private let guardsEnd: Int32

    init() throws {
        var ends: [Int32] = [-1, -1]
        guard socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0 else {
            throw CommandFailure(.failed, "cannot create a socket: \(String(cString: strerror(errno)))")
        }
        ownEnd = ends[0]
        guardsEnd = ends[1]
    }

    deinit {
        close(ownEnd)
        close(guardsEnd)
    }

    /// Sets the time at which the guard kills the program and its descendants. This method never blocks. If the guard
    /// misses the message, its earlier deadline stays in force.
    func allow(until deadline: ContinuousClock.Instant) {
        let now: Instant = LinuxClock().now()
        var nanoseconds: UInt64 = (now + max(deadline - ContinuousClock.now, .zero)).nanoseconds
        _ = send(ownEnd, &nanoseconds, MemoryLayout<UInt64>.size, Int32(MSG_DONTWAIT) | Int32(MSG_NOSIGNAL))
    }

    /// Runs the program without a shell and without input. If the task is cancelled, this method returns once the
    /// program and all of its descendants have been ended.
    /// - Returns: the program's exit code, or `signalledExitCode` if it was ended.
    func run(_ words: [Bytes], adding variables: [String: [UInt8]]) async throws -> Int32 {
        // If the guard itself is killed, its children pass to this process.
        try Descendants.adoptOrphans()
        keepExitStatuses()
        let lockGuard: pid_t = try spawn(
            [Array(LockGuard.name.utf8), LockGuard.argument] + words.map(\.bytes), environment(adding: variables),
            file: Array("/proc/self/exe".utf8), input: guardsEnd, blocksSignals: true)
        let status: Int32 = await awaitExit(of: lockGuard) { [self] in
            shutdown(ownEnd, Int32(SHUT_WR))
            kill(lockGuard, SIGCONT)
        }
        if let code = exitCode(of: status) { return code }
        await onOwnThread { Descendants.end() }
        throw CommandFailure(.failed, "the program was ended, because its process \(LockGuard.name) was killed")
    }
}
