internal import Platform

/// Whether a member is slow for long, by its own measure, and when it may give up leadership for that. A pure state
/// machine: docs/operating/sick-members.md, "A slow leader".
struct Slowness {
    enum Cause: String {
        case processor = "it waits for the processor"
        case syncs = "the syncs of its log are slow"
        case disk = "its disk is full or stalled"
    }

    /// Slow samples with fewer than three quick ones between them, and no pause: the others' reports are only of the
    /// recent past.
    private struct Streak {
        private var count: Int = 0
        private var total: Duration = .zero
        private var quick: Int = 0
        private var last: Instant = Instant(nanoseconds: 0)

        mutating func observe(_ sample: Duration, slowFrom threshold: Duration, pause: Duration, at now: Instant) {
            if now - last >= sample + pause { self = Streak() }
            if sample >= threshold { return (count, total, quick, last) = (count + 1, total + sample, 0, now) }
            quick += 1
            if quick >= 3 { self = Streak() }
        }

        /// The mean of at least three slow samples that add up to `sum`.
        func mean(ifAtLeast sum: Duration, pause: Duration, at now: Instant) -> Duration? {
            count >= 3 && total >= sum && now - last < pause ? total / count : nil
        }
    }

    /// How many times quicker the others must be.
    static let ratio: Int = 4
    /// How long a member declines leadership after it has given it up; it doubles with each further time.
    private static let rest: Duration = .seconds(60)
    private static let doublings: Int = 5

    private let tick: Duration
    private let electionTimeout: Duration
    private var ticks: Streak = Streak()
    private var syncs: Streak = Streak()
    private var peak: (delay: Duration, until: Instant) = (.zero, Instant(nanoseconds: 0))
    /// The longest iteration since the last tick. The member's own work would delay any other leader as much.
    private var work: Duration = .zero
    private var lastTransfer: (time: Instant, factor: Int)?

    init(tick: Duration, electionTimeout: Duration) { (self.tick, self.electionTimeout) = (tick, electionTimeout) }

    mutating func worked(for duration: Duration) { work = max(work, duration) }

    mutating func ticked(late: Duration, at now: Instant) {
        ticks.observe(max(.zero, late - work), slowFrom: tick, pause: electionTimeout, at: now)
        work = .zero
        note(late, at: now)
    }

    mutating func synced(in duration: Duration, at now: Instant) {
        syncs.observe(duration, slowFrom: tick * 2, pause: electionTimeout, at: now)
        note(duration, at: now)
    }

    private mutating func note(_ delay: Duration, at now: Instant) {
        // A delay that is nearly as long renews the peak: quick samples of the other kind must not replace it.
        guard delay * 2 >= peak.delay || now >= peak.until else { return }
        peak = (delay, now + electionTimeout * 2)
    }

    /// About the longest delay of the last two election timeouts.
    func delay(at now: Instant) -> Duration { now < peak.until ? peak.delay : .zero }

    /// Slow syncs may last longer, since the followers' copies commit an entry without them.
    func verdict(at now: Instant) -> (cause: Cause, delay: Duration)? {
        ticks.mean(ifAtLeast: electionTimeout * 0.75, pause: electionTimeout, at: now).map { (.processor, $0) }
            ?? syncs.mean(ifAtLeast: electionTimeout * 3, pause: electionTimeout, at: now).map { (.syncs, $0) }
    }

    /// A transfer that fails holds up changes for an election timeout, so the next one waits longer each time.
    func mayTransfer(at now: Instant) -> Bool {
        lastTransfer.map { now - $0.time >= electionTimeout * 2 * $0.factor } ?? true
    }

    /// Keeps a load that slows each leader from moving the leadership round.
    func declinesLeadership(at now: Instant) -> Bool {
        lastTransfer.map { now - $0.time < Self.rest * $0.factor } ?? false
    }

    mutating func transferred(at now: Instant) {
        let recent: Int? = lastTransfer.flatMap { now - $0.time < Self.rest * (2 << Self.doublings) ? $0.factor : nil }
        lastTransfer = (now, recent.map { min($0 * 2, 1 << Self.doublings) } ?? 1)
    }
}
