internal import Base
internal import Platform

/// Measures how long one log index, such as the applied index, takes to reach a moving target, such as the commit
/// index. The member calls `update` once a tick.
struct IndexWait {
    /// How long the index has been waiting to reach its target. While the index stays behind, this is at least the
    /// length of the previous wait. It is zero while the index keeps up.
    private(set) var duration: Duration = .zero
    /// How long the index has been waiting to reach its target, or the length of the previous wait if that was longer.
    /// Unlike `duration`, it includes the previous wait even after the index has caught up.
    private(set) var latest: Duration = .zero
    /// How long the tracked log index has been behind its target without advancing.
    private(set) var standstill: Duration = .zero
    private var mark: (index: LogIndex, since: Instant)?
    private var last: Duration = .zero
    /// Whether the tracked log index has been behind the moving target at every sample since it last reached an earlier
    /// target.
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
