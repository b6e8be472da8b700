internal import Base
internal import Platform

/// Measures how long this member waits for the CPU and for its WAL syncs.
struct OwnDelays {
    private let tick: Duration
    private let electionTimeout: Duration
    /// The count and total delay of the current run of late ticks. Three intervals of punctual ticks end the run, and
    /// so does a long pause, because the other members' reports cover only the recent past.
    private var streak: (count: Int, total: Duration) = (0, .zero)
    private var lastLate: Instant = Instant(nanoseconds: 0)
    private var peak: (delay: Duration, until: Instant) = (.zero, Instant(nanoseconds: 0))
    /// The longest iteration since the last tick. It is not counted as a wait for the CPU, because the same work would
    /// delay any other leader as much.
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
        // Only a delay of at least half the peak replaces it. Syncs and ticks share the peak, and fast samples of one
        // kind must not hide slow samples of the other.
        guard delay + delay >= peak.delay || now >= peak.until else { return }
        peak = (delay, now + electionTimeout + electionTimeout)
    }

    /// Returns approximately the longest delay of the last two election timeouts.
    func longest(at now: Instant) -> Duration { now < peak.until ? peak.delay : .zero }

    /// The mean wait for the CPU if at least three waits in a row add up to most of an election timeout, and otherwise
    /// nil.
    var starvation: Duration? {
        let lasts: Bool = streak.count >= 3 && streak.total >= electionTimeout * 0.75
        return lasts ? streak.total / streak.count : nil
    }
}
