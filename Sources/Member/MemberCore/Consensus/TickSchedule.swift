package import Platform

/// Schedules raft's ticks, and decides which of them need a timer.
///
/// The leader's heartbeats wake a follower as often as its ticks would. A follower therefore sets its timer several
/// ticks ahead, and counts the ticks in between at the start of its next iteration. The timer still fires long before
/// an election timeout.
package struct TickSchedule {
    private let interval: Duration
    /// The number of consecutive raft ticks for which a follower sets no timer, because the leader's heartbeats wake
    /// it.
    private let untimed: Int
    private var next: Instant
    /// The time at which the member must run even if no event arrives. It is the tick `next` or a later one.
    package private(set) var timer: Instant
    private var hasTicked: Bool = false

    package init(interval: Duration, electionTicks: Int, now: Instant) {
        self.interval = interval
        untimed = max(0, min(electionTicks / 2 - 2, 3))
        next = now + interval
        timer = now + interval
    }

    /// Consumes the elapsed ticks for which no timer was set, and returns their number. The caller runs them before it
    /// handles new events.
    package mutating func takeUntimed(at now: Instant) -> Int {
        var count: Int = 0
        while next < timer, next <= now {
            next = next + interval
            count += 1
        }
        return count
    }

    /// Consumes the tick for which the timer was set, if it is due. A long pause yields only one tick, because a member
    /// that did not run cannot have missed a heartbeat. Later ticks keep their phase, as those of a Go ticker do.
    /// Otherwise a member that runs only in short bursts would get one tick per burst, and wait much longer than etcd
    /// for an election.
    /// - Returns: How long ago the tick was due, or nil if it is not due.
    package mutating func takeTimed(at now: Instant) -> Duration? {
        guard now >= timer else { return nil }
        let late: Duration = now - timer
        next = timer + interval * (late.inNanoseconds / interval.inNanoseconds + 1)
        timer = next
        hasTicked = true
        return late
    }

    /// Chooses the tick for which the timer is set, before the member goes to sleep. The timer is moved later only
    /// after it has fired, so that a member that waits for the CPU can still measure how late it is.
    /// - Parameter heartbeat: The time of the last heartbeat from the leader, or nil if this member follows none.
    package mutating func plan(heartbeat: Instant?, at now: Instant) {
        defer { hasTicked = false }
        guard let heartbeat, now - heartbeat < interval * 2 else { return timer = next }
        if hasTicked { timer = next + interval * untimed }
    }
}
