internal import Synchronization

/// Tracks the guaranteed lifetime of a lease: the time until which it certainly has not expired, by this machine's
/// clock. Each confirmed renewal extends the lifetime, and the holder's work is cancelled when the lifetime ends.
package final class LeaseLifetime: Sendable {
    /// Gets the earliest time at which a lease can expire. It is called on an event loop, and must not block.
    package typealias ExpiryObserver = @Sendable (ContinuousClock.Instant) -> Void

    private struct State {
        /// When the last confirmed renewal was sent.
        var renewed: ContinuousClock.Instant
        /// How long the last renewal took. Before the first renewal, this is twice the time that granting the lease
        /// took, because a renewal needs two round trips.
        var took: Duration
        var hasBeenRenewed: Bool = false
        /// The error of the last renewal; nil if that renewal did not fail.
        var failure: (error: ClientError, isRefusal: Bool)?
        var alarm: ClockTimer?
        var isOver: Bool = false
        var observer: ExpiryObserver?
    }

    package let lease: Lease
    /// A key that the user may read, for the linearizable read that precedes each renewal.
    let readable: ByteString?
    private let clock: any ClientClock
    /// A one-time event that fires when the lease's first renewal has succeeded, been refused, or timed out.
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
    /// The timeout for renewing at one member. It is short, so that a hung member leaves time to try another.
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
            $0.observer?(sent + lease.timeToLive)
        }
        decided.open()
    }

    /// Calls `observer` now, and after each confirmed renewal.
    func observeExpiry(_ observer: @escaping ExpiryObserver) {
        state.withLock { state in
            state.observer = observer
            observer(state.renewed + lease.timeToLive)
        }
    }

    /// Records a failed renewal.
    /// - Parameter isRefusal: whether a member refused this particular lease, so that a retry would fail too.
    func hasFailed(_ error: ClientError, isRefusal: Bool) {
        state.withLock { $0.failure = (error, isRefusal) }
        if isRefusal { decided.open() }
    }

    /// Waits until the lease has been renewed for the first time.
    /// - Throws: the error with which a member refused the renewal, or ``ClientError/Code/timedOut``.
    package func awaitFirstRenewal(within limit: Duration) async throws {
        let timer: ClockTimer = clock.schedule(at: clock.now + limit.bounded) { self.decided.open() }
        defer { timer.cancel() }
        try await decided.wait()
        let found: State = state.withLock { $0 }
        guard !found.hasBeenRenewed else { return }
        if let failure = found.failure, failure.isRefusal { throw failure.error }
        throw ClientError(.timedOut, "context deadline exceeded while renewing lease \(lease.id)" + cause)
    }

    /// Waits until the lease is no longer certain to be alive, and then throws. Unlike an event loop's timers, this
    /// wait counts the time during which the machine is suspended.
    @Sendable func expire() async throws -> Never {
        while case let end = end, ContinuousClock.now < end { try await Task.sleep(until: end, tolerance: .zero) }
        throw loss
    }

    /// Sets a timer that cancels the work in `race` once the lease is no longer certain to be alive. The timer fires
    /// even while all of Swift's threads are busy.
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
