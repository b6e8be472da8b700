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
    /// A heap entry for one scheduled action. It holds no references, so that moving it in the heap is cheap.
    private struct Event {
        var time: UInt64
        var order: UInt64
        /// The index of the event's action in `actions`.
        var slot: Int

        func precedes(_ other: Event) -> Bool { (time, order) < (other.time, other.order) }
    }

    /// Wraps a scheduled closure. To store a closure directly in an array, Swift would allocate a second closure around
    /// it.
    private struct Action { var run: () throws -> Void }

    public let clock: ManualClock
    /// The pending events as a binary heap, with the earliest event first.
    private var events: [Event] = []
    private var actions: [Action?] = []
    private var freeSlots: [Int] = []
    private var lastOrder: UInt64 = 0

    public init(clock: ManualClock = ManualClock()) { self.clock = clock }

    public var now: Instant { clock.time }

    /// The number of scheduled actions that have not run yet.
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
        if slot == actions.count { actions.append(nil) }
        actions[slot] = Action(run: action)
        events.append(Event(time: time.nanoseconds, order: lastOrder, slot: slot))
        moveUp(events.count - 1)
    }

    /// Runs all actions that are due up to and including `end`, also newly scheduled ones, and advances the clock to
    /// `end`.
    /// - Throws: the first error of an action. The clock then stays at that action's time.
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
        try action?.run()
        return true
    }

    private func moveUp(_ start: Int) {
        let event = events[start]
        var place = start
        while place > 0, event.precedes(events[(place - 1) / 2]) {
            events[place] = events[(place - 1) / 2]
            place = (place - 1) / 2
        }
        events[place] = event
    }

    private func moveDown(_ start: Int) {
        let event = events[start]
        var place = start
        while case var child = 2 * place + 1, child < events.count {
            if child + 1 < events.count, events[child + 1].precedes(events[child]) { child += 1 }
            guard events[child].precedes(event) else { break }
            events[place] = events[child]
            place = child
        }
        events[place] = event
    }
}
