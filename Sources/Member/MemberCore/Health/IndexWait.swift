internal import Base
internal import Platform

/// How long one index of the log takes to reach another that moves on. Sampled once a tick.
struct IndexWait {
    /// Zero while it keeps up. Otherwise the wait under way, or the last one if that was longer.
    private(set) var duration: Duration = .zero
    private var mark: (index: LogIndex, since: Instant)?
    private var last: Duration = .zero

    mutating func update(reached: LogIndex, target: LogIndex, at now: Instant) {
        if reached >= target { return self = IndexWait() }
        if let mark, reached >= mark.index { (last, self.mark) = (now - mark.since, nil) }
        let current: (index: LogIndex, since: Instant) = mark ?? (target, now)
        mark = current
        duration = max(last, now - current.since)
    }
}
