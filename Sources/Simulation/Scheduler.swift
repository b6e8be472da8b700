public import Platform

/// A discrete-event scheduler: runs actions in the order of their virtual times, and those of the same time in the
/// order in which they were scheduled.
///
/// ```swift
/// let scheduler = Scheduler()
/// scheduler.schedule(after: .seconds(1)) { print("one second later") }
/// try scheduler.run(until: scheduler.now + .seconds(10))   // takes microseconds
/// ```
public final class Scheduler {
    /// Without references, so that moving it costs little.
    private struct Event {
        var time: UInt64
        var order: UInt64
        /// The place of its action.
        var slot: Int

        func precedes(_ other: Event) -> Bool { (time, order) < (other.time, other.order) }
    }

    public let clock: ManualClock
    /// A binary heap; the next event is the first.
    private var events: [Event] = []
    private var actions: [(() throws -> Void)?] = []
    private var freeSlots: [Int] = []
    private var lastOrder: UInt64 = 0

    public init(clock: ManualClock = ManualClock()) { self.clock = clock }

    public var now: Instant { clock.time }

    /// Number of actions that have not run.
    public var count: Int { events.count }

    /// Schedules an action. O(log n).
    /// - Parameter delay: at least zero.
    public func schedule(after delay: Duration, _ action: @escaping () throws -> Void) {
        precondition(delay >= .zero, "an action was scheduled for the past")
        schedule(at: clock.time + delay, action)
    }

    /// Schedules an action. O(log n).
    /// - Parameter time: not before the present.
    public func schedule(at time: Instant, _ action: @escaping () throws -> Void) {
        precondition(time >= clock.time, "an action was scheduled for the past")
        lastOrder += 1
        let slot = freeSlots.popLast() ?? actions.count
        if slot == actions.count { actions.append(action) } else { actions[slot] = action }
        events.append(Event(time: time.nanoseconds, order: lastOrder, slot: slot))
        moveUp(events.count - 1)
    }

    /// Runs all actions up to and including `end`, those that they schedule included, and advances the clock to it.
    /// - Throws: the first error of an action; the time is then that of this action.
    public func run(until end: Instant) throws {
        while let next = events.first, next.time <= end.nanoseconds { try runNext() }
        if clock.time < end { clock.time = end }
    }

    /// Runs the next action, and advances the clock to its time.
    /// - Returns: false if there is none.
    @discardableResult
    public func runNext() throws -> Bool {
        guard let last = events.popLast() else { return false }
        var next = last
        if !events.isEmpty {
            next = events[0]
            events[0] = last
            moveDown(0)
        }
        assert(next.time >= clock.time.nanoseconds, "the time went backwards")
        clock.time = Instant(nanoseconds: next.time)
        let action = actions[next.slot].take()
        freeSlots.append(next.slot)
        try action?()
        return true
    }

    private func moveUp(_ start: Int) {
        var child = start
        while child > 0 {
            let parent = (child - 1) / 2
            guard events[child].precedes(events[parent]) else { return }
            events.swapAt(child, parent)
            child = parent
        }
    }

    private func moveDown(_ start: Int) {
        var parent = start
        while true {
            var least = parent
            for child in (2 * parent + 1)...(2 * parent + 2)
            where child < events.count && events[child].precedes(events[least]) { least = child }
            if least == parent { return }
            events.swapAt(parent, least)
            parent = least
        }
    }
}
