internal import Synchronization

/// Tracks whether a client is running, stopping or stopped. After its task is cancelled, a client keeps serving calls
/// until every closure that runs under a lease or a lock has returned.
final class Lifetime: Sendable {
    private enum Phase { case made, running, stopping, stopped }

    private struct State {
        var phase: Phase = .made
        /// Each holder of a lease has its race here, through which `stop` cancels its body.
        var holders: [ObjectIdentifier: Race] = [:]
    }

    static let stopped: ClientError = ClientError(.stopped, "the client has stopped")

    private let state: Mutex<State> = Mutex(State())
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
    /// - Parameter race: is lost when the client begins to stop.
    func holding<Result>(_ race: Race, _ body: () async throws -> Result) async throws -> Result {
        try state.withLock { state in
            guard state.phase == .made || state.phase == .running else { throw Self.stopped }
            state.holders[ObjectIdentifier(race)] = race
        }
        defer { change { $0.holders[ObjectIdentifier(race)] = nil } }
        return try await body()
    }

    /// Signals the lease holders to finish, and waits until they have returned.
    func stop() async throws {
        change { $0.phase = .stopping }
        for race in state.withLock({ $0.holders.values }) { race.lose(Self.stopped) }
        try await released.wait()
    }

    private func change(_ body: (inout State) -> Void) {
        let isOver = state.withLock { state in
            body(&state)
            if state.phase == .stopping, state.holders.isEmpty { state.phase = .stopped }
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
