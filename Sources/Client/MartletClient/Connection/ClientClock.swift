internal import NIOCore

/// The source of time and timers for `Monitor`, `Renewals` and `LeaseLifetime`. Their tests supply a manual clock.
package protocol ClientClock: Sendable {
    var now: ContinuousClock.Instant { get }

    /// Calls `body` once at the time `due`. `body` never runs from within this call, so the caller may hold a lock.
    func schedule(at due: ContinuousClock.Instant, _ body: @escaping @Sendable () -> Void) -> ClockTimer
}

package struct ClockTimer: Sendable {
    /// Cancels the timer. A timer that is about to fire on another thread may still fire.
    package let cancel: @Sendable () -> Void

    package init(cancel: @escaping @Sendable () -> Void) { self.cancel = cancel }
}

/// A clock whose timers fire on an event loop, so they work even while a program keeps all of Swift's threads busy.
struct LoopClock: ClientClock {
    let loop: any EventLoop

    var now: ContinuousClock.Instant { .now }

    func schedule(at due: ContinuousClock.Instant, _ body: @escaping @Sendable () -> Void) -> ClockTimer {
        let task: Scheduled<Void> = loop.scheduleTask(in: TimeAmount((due - now).bounded), body)
        return ClockTimer { task.cancel() }
    }
}
