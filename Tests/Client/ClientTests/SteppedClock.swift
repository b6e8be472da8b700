import MartletClient

/// A clock that stands still until its test advances it. Timers fire on the test's thread, in the order of their times.
final class SteppedClock: ClientClock {
    private struct State {
        var now: ContinuousClock.Instant = .now
        var timers: [(number: Int, due: ContinuousClock.Instant, body: @Sendable () -> Void)] = []
        var count: Int = 0
    }

    private let state: Locked<State> = Locked(State())

    var now: ContinuousClock.Instant { state.value.now }
    var hasTimers: Bool { !state.value.timers.isEmpty }

    func schedule(at due: ContinuousClock.Instant, _ body: @escaping @Sendable () -> Void) -> ClockTimer {
        let number: Int = state.change { state in
            state.count += 1
            state.timers.append((state.count, due, body))
            return state.count
        }
        return ClockTimer { [state] in state.change { $0.timers.removeAll { $0.number == number } } }
    }

    func advance(by time: Duration) {
        let end: ContinuousClock.Instant = now + time
        while let body = takeTimer(until: end) { body() }
    }

    /// Moves to the next timer, or to `end` if there is none before.
    private func takeTimer(until end: ContinuousClock.Instant) -> (@Sendable () -> Void)? {
        state.change { state in
            let next = state.timers.min { $0.due < $1.due }
            guard let next, next.due <= end else {
                state.now = end
                return nil
            }
            state.now = max(state.now, next.due)
            state.timers.removeAll { $0.number == next.number }
            return next.body
        }
    }
}
