/// Tracks the replication lag: the last time at which the remote store had all of the cluster's writes.
struct RemoteAge {
    private static let pendingLimit: Int = 1024

    /// The start of the last verification round that found no damage.
    var verifiedAt: ContinuousClock.Instant?
    /// The store also has another cluster's history, so a restore needs `--history`.
    var hasConflictingHistory: Bool = false
    /// The history of a backup that no longer runs has lost files within `--keep`.
    var lacksForeignFiles: Bool = false
    /// The newest history of another backup in the last listing.
    var newestForeign: Int64 = 0
    private var copiedAt: ContinuousClock.Instant?
    /// Since when listing the store has failed.
    private var failingSince: ContinuousClock.Instant?
    /// What the store can restore of the newest history; nil if it can restore nothing of that.
    private(set) var reach: CopyState.Reach?
    /// States that are not uploaded yet, each with the last instant at which it was the cluster's; oldest first.
    private var pending: [(state: CopyState.Reach, instant: ContinuousClock.Instant)] = []

    var completeAt: ContinuousClock.Instant? { copiedAt.map { min($0, failingSince ?? $0) } }

    mutating func noteComparison(hasFailed: Bool) { failingSince = hasFailed ? failingSince ?? .now : nil }

    /// Notes that the local directory has `state`, which was the cluster's at `instant`.
    mutating func mark(_ state: CopyState.Reach, at instant: ContinuousClock.Instant) {
        pending.removeAll { $0.state == state || $0.state.history != state.history }
        // Dropping every other entry makes the reported age too high, never too low.
        if pending.count >= Self.pendingLimit {
            pending = stride(from: 0, to: pending.count, by: 2).map { pending[$0] }
        }
        pending.append((state, instant))
        copied(reach)
    }

    mutating func copied(_ new: CopyState.Reach?) {
        if let reach, new?.history ?? reach.history == reach.history, new?.includes(reach) != true {
            // The store has lost files that it had.
            copiedAt = nil
        }
        reach = new
        let reached: Int = pending.prefix { new?.includes($0.state) == true }.count
        if reached > 0 { copiedAt = pending[reached - 1].instant }
        pending.removeFirst(reached)
    }
}
