internal import Dispatch
internal import FoundationEssentials
internal import Glibc
internal import MartletClient
internal import MartletCommandSupport
internal import NIOCore
internal import NIOPosix
internal import UnixSignals

/// Runs `body`, and cancels it at `SIGINT` or `SIGTERM`.
func untilSignal<Result: Sendable>(
    unless ignoresSignals: @escaping @Sendable () -> Bool = { false },
    _ body: @escaping @Sendable () async throws -> Result
) async throws -> Result {
    // On Linux the sequence does not ignore its signals. Where it installs no handler, they would end the process.
    for number in [SIGINT, SIGTERM] { signal(number, SIG_IGN) }
    let signals: UnixSignalsSequence = await UnixSignalsSequence(trapping: .sigint, .sigterm)
    let task: Task<Result, any Error> = Task { try await body() }
    // The listener runs on an event loop, because on one core a `body` that never suspends takes Swift's only thread.
    let executor: LoopExecutor = LoopExecutor.of(MultiThreadedEventLoopGroup.singleton.next())
    let listener: Task<Void, Never> = Task(executorPreference: executor) {
        for await _ in signals where !ignoresSignals() { task.cancel() }
    }
    defer { listener.cancel() }
    return try await task.value
}

/// Ends the process with a timeout error after `time`, even if its other threads are blocked.
func endProcess(after time: Duration) {
    DispatchQueue(label: "limit").asyncAfter(deadline: .now() + min(time / .seconds(1), 1e9)) {
        Terminal.note("Error: context deadline exceeded")
        _exit(CommandFailure.Code.interrupted.rawValue)
    }
}

/// Restores the default actions of `SIGINT` and `SIGTERM`, which ``untilSignal(unless:_:)`` leaves ignored.
func restoreSignals() { for number in [SIGINT, SIGTERM] { signal(number, SIG_DFL) } }

/// Runs a program without a shell and without input. The program gets `SIGTERM` when the task is cancelled.
///
/// swift-subprocess cannot do this. It closes the descriptors that a script passes to the program, and skips relative
/// entries of `PATH`. In a static program it also needs `clone3`, which old container runtimes refuse with `EPERM`.
/// - Returns: the program's exit code, or 255 if a signal has ended it.
func execute(_ words: [Bytes], adding variables: [String: [UInt8]]) async throws -> Int32 {
    let inherited: [[UInt8]] = ProcessInfo.processInfo.environment.filter { variables[$0.key] == nil }
        .map { Array("\($0.key)=\($0.value)".utf8) }
    let pid: pid_t = try spawn(words.map(\.bytes), inherited + variables.map { Array("\($0.key)=".utf8) + $0.value })
    // The child keeps its process ID until it is reaped below, so the signal cannot reach another process.
    await withTaskCancellationHandler {
        await withCheckedContinuation { waiter in
            DispatchQueue(label: "child").async {
                var info: siginfo_t = siginfo_t()
                while waitid(P_PID, id_t(pid), &info, WEXITED | WNOWAIT) != 0, errno == EINTR {}
                waiter.resume()
            }
        }
    } onCancel: {
        kill(pid, SIGTERM)
    }
    var status: Int32 = 0
    waitpid(pid, &status, 0)
    return status & 0x7F == 0 ? status >> 8 & 0xFF : 255
}

/// Replaces this process with the program in `words`. If `background` is given, that program is first started as a
/// child that is never waited for.
func replaceProcess(by words: [[UInt8]], leaving background: [[UInt8]]?) throws -> Never {
    // With SIGCHLD ignored the kernel reaps the child, even after this process has been replaced.
    signal(SIGCHLD, SIG_IGN)
    if let background {
        _ = try spawn(background, ProcessInfo.processInfo.environment.map { Array("\($0.key)=\($0.value)".utf8) })
    }
    // The next program must not inherit our connections, our ignored signals or this thread's signal mask.
    for name in (try? FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd")) ?? [] {
        if let descriptor = Int32(name), descriptor > STDERR_FILENO { _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC) }
    }
    restoreSignals()
    var none: sigset_t = sigset_t()
    pthread_sigmask(SIG_SETMASK, &none, nil)
    // SAFETY: The strings are zero-terminated copies, and the list ends in nil. The process ends either way.
    let list: [UnsafeMutablePointer<CChar>?] = words.map { strdup($0.map(CChar.init(truncatingIfNeeded:)) + [0]) }
    if let program = list[0] { execvp(program, list + [nil]) }
    throw CommandFailure(.failed, "exec: \(GoString.quote(words[0])): \(String(cString: strerror(errno)))")
}

private func spawn(_ words: [[UInt8]], _ environment: [[UInt8]]) throws -> pid_t {
    // SAFETY: The strings are zero-terminated copies in lists that end in nil. They are freed after the call.
    typealias Strings = [UnsafeMutablePointer<CChar>?]
    let lists: [Strings] = [words, environment].map {
        $0.map { strdup($0.map(CChar.init(truncatingIfNeeded:)) + [0]) } + [nil]
    }
    defer { for string in lists.joined() { free(string) } }
    var attributes = posix_spawnattr_t()
    var actions = posix_spawn_file_actions_t()
    posix_spawnattr_init(&attributes)
    posix_spawn_file_actions_init(&actions)
    defer {
        posix_spawnattr_destroy(&attributes)
        posix_spawn_file_actions_destroy(&actions)
    }
    // Reset the child's signals, or it would inherit those that this process ignores or this thread blocks.
    var all = sigset_t()
    var none = sigset_t()
    sigfillset(&all)
    posix_spawnattr_setsigdefault(&attributes, &all)
    posix_spawnattr_setsigmask(&attributes, &none)
    posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETSIGMASK))
    posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0)
    var pid: pid_t = 0
    let failure: Int32 = lists[0][0].map { posix_spawnp(&pid, $0, &actions, &attributes, lists[0], lists[1]) } ?? ENOENT
    guard failure == 0 else {
        throw CommandFailure(.failed, "exec: \(GoString.quote(words[0])): \(String(cString: strerror(failure)))")
    }
    return pid
}
