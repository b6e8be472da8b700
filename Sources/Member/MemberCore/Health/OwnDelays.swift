internal import Base
internal import Platform

/// How long a member waits for the processor and for its syncs, by its own measure.
struct OwnDelays {
    private let tick: Duration
    private let electionTimeout: Duration
    /// Late ticks with less than three intervals of punctual ones between them, and no pause: the others' reports are
    /// only of the recent past.
    private var streak: (count: Int, total: Duration) = (0, .zero)
    private var lastLate: Instant = Instant(nanoseconds: 0)
    private var peak: (delay: Duration, until: Instant) = (.zero, Instant(nanoseconds: 0))
    /// The longest iteration since the last tick. The member's own work would delay any other leader as much.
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
        // A delay that is nearly as long renews the peak: quick samples of the other kind must not replace it.
        guard delay + delay >= peak.delay || now >= peak.until else { return }
        peak = (delay, now + electionTimeout + electionTimeout)
    }

    /// About the longest delay of the last two election timeouts.
    func longest(at now: Instant) -> Duration { now < peak.until ? peak.delay : .zero }

    /// The mean of at least three waits for the processor that add up to most of an election timeout.
    var starvation: Duration? {
        let lasts: Bool = streak.count >= 3 && streak.total >= electionTimeout * 0.75
        return lasts ? streak.total / streak.count : nil
    }
}
