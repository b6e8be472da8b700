internal import Base
internal import Platform

/// How long one index of the log takes to reach another that moves on. Sampled once a tick.
struct IndexWait {
    /// Zero while it keeps up. Otherwise the wait under way, or the last one if that was longer.
    private(set) var duration: Duration = .zero
    /// The same, but the last wait counts until a later one has ended.
    private(set) var latest: Duration = .zero
    /// How long the index has been behind without moving.
    private(set) var standstill: Duration = .zero
    private var mark: (index: LogIndex, since: Instant)?
    private var last: Duration = .zero
    /// Whether it has been behind at every sample since the last wait.
    private var staysBehind: Bool = false
    private var moved: (index: LogIndex, time: Instant) = (.zero, Instant(nanoseconds: 0))

    mutating func update(reached: LogIndex, target: LogIndex, at now: Instant) {
        let isBehind = reached < target
        let hasMoved = reached != moved.index
        if hasMoved || !isBehind || mark == nil { moved = (reached, now) }
        if let mark {
            if reached >= mark.index || !isBehind {
                last = now - mark.since
                staysBehind = isBehind
                self.mark = nil
            }
        } else if hasMoved {
            last = .zero
        }
        if isBehind, mark == nil { mark = (target, now) }
        let current: Duration = mark.map { now - $0.since } ?? .zero
        duration = staysBehind ? max(last, current) : current
        latest = max(last, current)
        standstill = now - moved.time
    }
}
