internal import CMartletProcess
internal import Dispatch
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

/// Restores the original actions of `SIGINT` and `SIGTERM`, which ``untilSignal(unless:_:)`` leaves ignored.
func restoreSignals() {
    for number in [SIGINT, SIGTERM] where !Inheritance.atStart.ignoredSignals.contains(number) {
        signal(number, SIG_DFL)
    }
}

/// The exit code that stands for a program that a signal has ended.
let signalledExitCode: Int32 = 255

/// Runs a program without a shell and without input.
/// - Returns: the program's exit code, or `signalledExitCode`.
func execute(_ words: [Bytes], adding variables: [String: [UInt8]]) async throws -> Int32 {
    keepExitStatuses()
    let child: pid_t = try spawn(words.map(\.bytes), environment(adding: variables))
    return exitCode(of: await awaitExit(of: child)) ?? signalledExitCode
}

/// Makes the kernel keep children until they are reaped. It would not if this process had inherited an ignored
/// `SIGCHLD`, and a failed program would then pass for a successful one.
func keepExitStatuses() { signal(SIGCHLD, SIG_DFL) }

/// Waits until a child has exited, reaps it, and returns its wait status.
/// - Parameter onCancel: called if the task is cancelled. The child still has its process ID then.
func awaitExit(of child: pid_t, onCancel: @Sendable () -> Void = {}) async -> Int32 {
    await withTaskCancellationHandler {
        await onOwnThread {
            var info: siginfo_t = siginfo_t()
            while waitid(P_PID, id_t(child), &info, WEXITED | WNOWAIT) != 0, errno == EINTR {}
        }
    } onCancel: {
        onCancel()
    }
    var status: Int32 = 0
    waitpid(child, &status, 0)
    return status
}

/// Returns the exit code in a wait status, or nil if a signal has ended the process.
func exitCode(of status: Int32) -> Int32? { status & 0x7F == 0 ? status >> 8 & 0xFF : nil }

/// Runs blocking work without taking a thread of Swift's cooperative pool.
func onOwnThread(_ work: @escaping @Sendable () -> Void) async {
    await withCheckedContinuation { (waiter: CheckedContinuation<Void, Never>) in
        DispatchQueue(label: "child").async {
            work()
            waiter.resume()
        }
    }
}

/// Returns this process's environment as `NAME=VALUE` strings, with `variables` added or replaced.
func environment(adding variables: [String: [UInt8]] = [:]) -> [[UInt8]] {
    var entries: [[UInt8]] = []
    // SAFETY: Each entry is a zero-terminated string, and nothing changes the environment while it is copied.
    while let entry = martlet_environment_entry(entries.count) {
        entries.append(Array(UnsafeRawBufferPointer(start: entry, count: Int(strlen(entry)))))
    }
    for (name, value) in variables {
        let start: [UInt8] = Array("\(name)=".utf8)
        entries.removeAll { $0.starts(with: start) }
        entries.append(start + value)
    }
    return entries
}

/// Replaces this process with the program in `words`. If `background` is given, that program is first started as a
/// child that is never waited for.
func replaceProcess(by words: [[UInt8]], leaving background: [[UInt8]]?) throws -> Never {
    // With SIGCHLD ignored the kernel reaps the child, even after this process has been replaced.
    signal(SIGCHLD, SIG_IGN)
    if let background { _ = try spawn(background, environment()) }
    // The next program must not inherit our connections, our ignored signals or this thread's signal mask.
    Inheritance.withholdDescriptors(except: [])
    restoreSignals()
    var none: sigset_t = sigset_t()
    pthread_sigmask(SIG_SETMASK, &none, nil)
    // SAFETY: The strings are zero-terminated copies, and the list ends in nil. The process ends either way.
    let list: [UnsafeMutablePointer<CChar>?] = words.map { strdup($0.map(CChar.init(truncatingIfNeeded:)) + [0]) }
    if let program = list[0] { execvp(program, list + [nil]) }
    throw CommandFailure(.failed, "exec: \(GoString.quote(words[0])): \(String(cString: strerror(errno)))")
}

/// Starts a program without a shell, and returns its process ID.
///
/// swift-subprocess cannot do this. It closes the descriptors that a script passes to the program, and skips relative
/// entries of `PATH`. In a static program it also needs `clone3`, which old container runtimes refuse with `EPERM`.
/// - Parameters:
///   - file: the file to run, if that is not the first word.
///   - input: the descriptor that becomes the program's standard input; nil for `/dev/null`.
///   - blocksSignals: whether the program begins with all signals blocked, instead of none.
func spawn(
    _ words: [[UInt8]], _ environment: [[UInt8]], file: [UInt8]? = nil, input: Int32? = nil, blocksSignals: Bool = false
) throws -> pid_t {
    let file: [UInt8] = file ?? words[0]
    // SAFETY: The strings are zero-terminated copies in lists that end in nil. They are freed after the call.
    typealias Strings = [UnsafeMutablePointer<CChar>?]
    let lists: [Strings] = [words, environment, [file]].map {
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
    // Reset the child's signals, or it would inherit those that this process has come to ignore or this thread blocks.
    var all = sigset_t()
    sigfillset(&all)
    var blocked: sigset_t = blocksSignals ? all : sigset_t()
    var reset: sigset_t = all
    for number in Inheritance.atStart.ignoredSignals { sigdelset(&reset, number) }
    posix_spawnattr_setsigdefault(&attributes, &reset)
    posix_spawnattr_setsigmask(&attributes, &blocked)
    posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETSIGMASK))
    if let input {
        posix_spawn_file_actions_adddup2(&actions, input, STDIN_FILENO)
    } else {
        posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0)
    }
    Inheritance.withholdDescriptors(except: Inheritance.atStart.descriptors)
    var pid: pid_t = 0
    let failure: Int32 = lists[2][0].map { posix_spawnp(&pid, $0, &actions, &attributes, lists[0], lists[1]) } ?? ENOENT
    guard failure == 0 else {
        throw CommandFailure(.failed, "exec: \(GoString.quote(file)): \(String(cString: strerror(failure)))")
    }
    return pid
}
