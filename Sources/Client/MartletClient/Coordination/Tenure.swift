internal import Synchronization

/// How long a lease certainly lasts.
package final class Tenure: Sendable {
    private struct State {
        /// When the last confirmed renewal was sent.
        var renewed: ContinuousClock.Instant
        /// How long that took; at first twice the grant's time, since a renewal has two round trips.
        var took: Duration
        var hasBeenRenewed: Bool = false
        /// Why the last renewal has failed; nil if it has not.
        var failure: (error: ClientError, isRefusal: Bool)?
        var alarm: ClockTimer?
        var isOver: Bool = false
    }

    package let lease: Lease
    /// A key that the user may read.
    let readable: ByteString?
    private let clock: any ClientClock
    /// Ends the wait for the first renewal.
    private let decided: Latch = Latch()
    private let state: Mutex<State>

    package init(_ lease: Lease, renewed: ContinuousClock.Instant, readable: ByteString?, clock: any ClientClock) {
        self.lease = lease
        self.readable = readable
        self.clock = clock
        state = Mutex(State(renewed: renewed, took: (clock.now - renewed) * 2))
    }

    var hasBeenRenewed: Bool { state.withLock { $0.hasBeenRenewed } }
    var nextRenewal: ContinuousClock.Instant { state.withLock { $0.renewed + lease.timeToLive / 4 } }
    var end: ContinuousClock.Instant { state.withLock { $0.renewed + lease.timeToLive * 0.9 } }
    /// What one member gets for a renewal: little, so that one that hangs leaves time for another.
    var attemptTimeout: Duration {
        min(max(lease.timeToLive / 5, state.withLock { $0.took * 1.5 }), lease.timeToLive * 0.4)
    }
    private var loss: ClientError { ClientError(.lost, "lease \(lease.id) could not be renewed in time" + cause) }
    private var cause: String { state.withLock { $0.failure }.map { "; last error: \($0.error)" } ?? "" }

    func wasRenewed(asOf sent: ContinuousClock.Instant) {
        let took: Duration = clock.now - sent
        state.withLock {
            $0.renewed = sent
            $0.took = took
            $0.hasBeenRenewed = true
            $0.failure = nil
        }
        decided.open()
    }

    /// - Parameter isRefusal: a member has refused this very lease, and another try would fare no better.
    func hasFailed(_ error: ClientError, isRefusal: Bool) {
        state.withLock { $0.failure = (error, isRefusal) }
        if isRefusal { decided.open() }
    }

    /// - Throws: the refusal of that renewal, or ``ClientError/Code/timedOut``.
    package func awaitFirstRenewal(within limit: Duration) async throws {
        let timer: ClockTimer = clock.schedule(at: clock.now + limit.bounded) { self.decided.open() }
        defer { timer.cancel() }
        try await decided.wait()
        let found: State = state.withLock { $0 }
        guard !found.hasBeenRenewed else { return }
        if let failure = found.failure, failure.isRefusal { throw failure.error }
        throw ClientError(.timedOut, "context deadline exceeded while renewing lease \(lease.id)" + cause)
    }

    /// Throws at the end of the tenure. Unlike an event loop's timers, this wait counts the machine's sleep.
    @Sendable func expire() async throws -> Never {
        while case let end = end, ContinuousClock.now < end { try await Task.sleep(until: end, tolerance: .zero) }
        throw loss
    }

    /// Loses the race at the end of the tenure, also while bodies keep all of Swift's threads busy.
    package func setAlarm(for race: Race) {
        let end: ContinuousClock.Instant = end
        guard clock.now < end else { return race.lose(loss) }
        state.withLock { state in
            if !state.isOver { state.alarm = clock.schedule(at: end) { self.setAlarm(for: race) } }
        }
    }

    package func endAlarm() {
        state.withLock { state in
            state.isOver = true
            return state.alarm.take()
        }?.cancel()
    }
}
