internal import Synchronization

/// Tracks whether a client is running, stopping or stopped. After its task is cancelled, a client keeps serving calls
/// until every closure that runs under a lease or a lock has returned.
final class Lifetime: Sendable {
    private enum Phase { case made, running, stopping, stopped }

    private struct State {
        var phase: Phase = .made
        var holders: Int = 0
    }

    static let stopped: ClientError = ClientError(.stopped, "the client has stopped")

    private let state: Mutex<State> = Mutex(State())
    private let stopping: Latch = Latch()
    private let released: Latch = Latch()

    var isStopped: Bool { state.withLock { $0.phase == .stopped } }

    /// Marks the client as running. Returns false if the client has been run before.
    func begin() -> Bool {
        state.withLock { state in
            guard state.phase == .made else { return false }
            state.phase = .running
            return true
        }
    }

    /// Runs `body` as a lease holder: the client does not stop before `body` has returned.
    func holding<Result>(_ body: () async throws -> Result) async throws -> Result {
        try state.withLock { state in
            guard state.phase == .made || state.phase == .running else { throw Self.stopped }
            state.holders += 1
        }
        defer { change { $0.holders -= 1 } }
        return try await body()
    }

    /// Waits until the client begins to stop, and then throws, so that the lease holders are cancelled.
    @Sendable func awaitStopping() async throws -> Never {
        try await stopping.wait()
        throw Self.stopped
    }

    /// Signals the lease holders to finish, and waits until they have returned.
    func stop() async throws {
        change { $0.phase = .stopping }
        stopping.open()
        try await released.wait()
    }

    private func change(_ body: (inout State) -> Void) {
        let isOver = state.withLock { state in
            body(&state)
            if state.phase == .stopping, state.holders == 0 { state.phase = .stopped }
            return state.phase == .stopped
        }
        if isOver { released.open() }
    }
}

/// A one-time event that tasks can wait for: `wait()` returns once `open()` has been called.
final class Latch: Sendable {
    /// The tasks that are waiting; nil once the latch is open.
    private let waiters: Mutex<[Int: AsyncStream<Void>.Continuation]?> = Mutex([:])
    private let count: Atomic<Int> = Atomic(0)

    func open() {
        for waiter in (waiters.withLock { $0.take() } ?? [:]).values { waiter.finish() }
    }

    func wait() async throws {
        let (opening, waiter) = AsyncStream<Void>.makeStream()
        let number = count.wrappingAdd(1, ordering: .relaxed).newValue
        let isClosed = waiters.withLock { waiters in
            waiters?[number] = waiter
            return waiters != nil
        }
        defer { waiters.withLock { $0?[number] = nil } }
        if isClosed { for await _ in opening {} }
        try Task.checkCancellation()
    }
}
