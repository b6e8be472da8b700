internal import Base
internal import Platform

/// Measures how long this member waits for the CPU and for its WAL syncs.
struct OwnDelays {
    private let tick: Duration
    private let electionTimeout: Duration
    /// The number and total delay of the raft ticks that have recently fired late. Three punctual intervals reset both.
    /// So does a long pause, because the delay is compared with the peers' reports, which cover only the recent past.
    private var streak: (count: Int, total: Duration) = (0, .zero)
    private var lastLate: Instant = Instant(nanoseconds: 0)
    private var peak: (delay: Duration, until: Instant) = (.zero, Instant(nanoseconds: 0))
    /// The duration of the member's longest loop iteration since the last tick. This time does not count as waiting for
    /// the CPU, because the same work would delay any other leader as much.
    private var work: Duration = .zero

    init(tick: Duration, electionTimeout: Duration) {
        self.tick = tick
        self.electionTimeout = electionTimeout
    }

    mutating func worked(for duration: Duration) { work = max(work, duration) }

    mutating func ticked(late: Duration, at now: Instant) {
        let wait: Duration = max(.zero, late - exchange(&work, with: .zero))
        let isLate: Bool = wait >= tick
        if now - lastLate >= (isLate ? wait + electionTimeout : tick * 3) { streak = (0, .zero) }
        if isLate {
            streak = (streak.count + 1, streak.total + wait)
            lastLate = now
        }
        note(late, at: now)
    }

    mutating func note(_ delay: Duration, at now: Instant) {
        // A new delay replaces the recorded peak only if it is at least half as long. WAL syncs and late ticks share
        // that peak, and fast samples of one kind must not hide slow samples of the other.
        guard delay + delay >= peak.delay || now >= peak.until else { return }
        peak = (delay, now + electionTimeout + electionTimeout)
    }

    /// Returns approximately the longest delay of the last two election timeouts.
    func longest(at now: Instant) -> Duration { now < peak.until ? peak.delay : .zero }

    /// The mean wait for the CPU if the member is starved, and otherwise nil. It is starved when at least three waits
    /// in a row add up to most of an election timeout.
    var starvation: Duration? {
        let lasts: Bool = streak.count >= 3 && streak.total >= electionTimeout * 0.75
        return lasts ? streak.total / streak.count : nil
    }
}
