internal import NIOCore

/// The time and the timers of `Monitor`, `Renewals` and `Tenure`. Their tests bring a clock that they set.
package protocol ClientClock: Sendable {
    var now: ContinuousClock.Instant { get }

    /// Calls `body` once, when the time has come. It never does so from within this call, so a caller may hold a lock.
    func schedule(at due: ContinuousClock.Instant, _ body: @escaping @Sendable () -> Void) -> ClockTimer
}

package struct ClockTimer: Sendable {
    /// Comes too late for a timer that is about to fire on another thread.
    package let cancel: @Sendable () -> Void

    package init(cancel: @escaping @Sendable () -> Void) { self.cancel = cancel }
}

/// Fires its timers on an event loop, which runs also while a program keeps all of Swift's threads busy.
struct LoopClock: ClientClock {
    let loop: any EventLoop

    var now: ContinuousClock.Instant { .now }

    func schedule(at due: ContinuousClock.Instant, _ body: @escaping @Sendable () -> Void) -> ClockTimer {
        let task: Scheduled<Void> = loop.scheduleTask(in: TimeAmount((due - now).bounded), body)
        return ClockTimer { task.cancel() }
    }
}
