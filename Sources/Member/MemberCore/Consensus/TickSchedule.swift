package import Platform

/// Raft's ticks, and which of them need a timer.
///
/// The leader's heartbeats wake a follower as often as its ticks would. It therefore sets its timer several ticks
/// ahead, and counts the ticks in between at the start of its next iteration. They end long before an election timeout.
package struct TickSchedule {
    private let interval: Duration
    /// Ticks in a row that a follower may leave without a timer.
    private let untimed: Int
    private var next: Instant
    /// When the member must run even if nothing arrives: the time of a tick, `next` or a later one.
    package private(set) var timer: Instant
    private var hasTicked: Bool = false

    package init(interval: Duration, electionTicks: Int, now: Instant) {
        self.interval = interval
        untimed = max(0, min(electionTicks / 2 - 2, 3))
        next = now + interval
        timer = now + interval
    }

    /// The number of ticks without a timer that have passed. They came before the iteration's events.
    package mutating func takeUntimed(at now: Instant) -> Int {
        var count: Int = 0
        while next < timer, next <= now {
            next = next + interval
            count += 1
        }
        return count
    }

    /// Takes the timer's tick if it is due. After a long pause it is one tick, not all of them: what did not run cannot
    /// have missed a heartbeat. The ticks keep their phase, as Go's do: a member that runs for less than an interval
    /// at a time would otherwise get one tick for each turn, and wait much longer than etcd for an election.
    /// - Returns: how long ago it was due.
    package mutating func takeTimed(at now: Instant) -> Duration? {
        guard now >= timer else { return nil }
        let late: Duration = now - timer
        next = timer + interval * (late.inNanoseconds / interval.inNanoseconds + 1)
        timer = next
        hasTicked = true
        return late
    }

    /// Sets the timer at the end of an iteration. It moves on only with its own tick, so that a member that waits for
    /// the processor still finds it late.
    /// - Parameter heartbeat: the last one from the leader that this member follows; nil if it follows none.
    package mutating func plan(heartbeat: Instant?, at now: Instant) {
        defer { hasTicked = false }
        guard let heartbeat, now - heartbeat < interval * 2 else { return timer = next }
        if hasTicked { timer = next + interval * untimed }
    }
}
