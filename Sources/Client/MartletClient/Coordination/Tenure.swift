internal import NIOCore
internal import Synchronization

/// How long a lease certainly lasts.
final class Tenure: Sendable {
    private struct State {
        /// When the last confirmed renewal was sent.
        var renewed: ContinuousClock.Instant
        /// How long that took; at first twice the grant's time, since a renewal has two round trips.
        var took: Duration
        var hasBeenRenewed: Bool = false
        var alarm: Scheduled<Void>?
        var isOver: Bool = false
    }

    let lease: Lease
    /// A key that the user may read.
    let readable: ByteString?
    /// Opens with the first answer to a renewal.
    let answered: Latch = Latch()
    private let state: Mutex<State>

    init(_ lease: Lease, renewed: ContinuousClock.Instant, readable: ByteString?) {
        self.lease = lease
        self.readable = readable
        state = Mutex(State(renewed: renewed, took: (.now - renewed) * 2))
    }

    var hasBeenRenewed: Bool { state.withLock { $0.hasBeenRenewed } }
    var nextRenewal: ContinuousClock.Instant { state.withLock { $0.renewed + lease.timeToLive / 4 } }
    var end: ContinuousClock.Instant { state.withLock { $0.renewed + lease.timeToLive * 0.9 } }
    /// What one member gets for a renewal: little, so that one that hangs leaves time for another.
    var patience: Duration { min(max(lease.timeToLive / 5, state.withLock { $0.took * 1.5 }), lease.timeToLive * 0.4) }
    private var loss: ClientError { ClientError(.lost, "lease \(lease.id) could not be renewed in time") }

    func wasRenewed(asOf sent: ContinuousClock.Instant) {
        state.withLock { ($0.renewed, $0.took, $0.hasBeenRenewed) = (sent, .now - sent, true) }
    }

    func awaitAnswer(within limit: Duration) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await self.answered.wait() }
            group.addTask { [lease] in
                try await Task.sleep(for: limit.bounded)
                throw ClientError(.timedOut, "context deadline exceeded while renewing lease \(lease.id)")
            }
            defer { group.cancelAll() }
            try await group.next()
        }
    }

    /// On a clock that goes on while the machine sleeps.
    @Sendable func expire() async throws -> Never {
        while case let end = end, ContinuousClock.now < end { try await Task.sleep(until: end, tolerance: .zero) }
        throw loss
    }

    /// The same on an event loop, which runs also while bodies keep all of Swift's threads busy.
    func setAlarm(on loop: any EventLoop, for race: Race) {
        let left = end - .now
        guard left > .zero else { return race.lose(loss) }
        let alarm = loop.scheduleTask(in: TimeAmount(left.bounded)) { self.setAlarm(on: loop, for: race) }
        let isOver = state.withLock { state in
            state.alarm = alarm
            return state.isOver
        }
        if isOver { alarm.cancel() }
    }

    func endAlarm() {
        state.withLock { state in
            state.isOver = true
            return state.alarm.take()
        }?.cancel()
    }
}
