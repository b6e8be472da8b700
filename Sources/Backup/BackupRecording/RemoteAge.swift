/// Tracks the replication lag: the last time at which the remote store had all of the cluster's writes.
struct RemoteAge {
    private static let pendingLimit: Int = 1024

    /// The start of the last check of the uploaded files that found no damage.
    var verifiedAt: ContinuousClock.Instant?
    /// Whether the remote store also has a backup of another cluster, so that a restore needs `--history`.
    var hasConflictingHistory: Bool = false
    /// Whether another backup in the remote store, which no longer runs, has lost files that `--keep` still covers.
    var lacksForeignFiles: Bool = false
    /// The start time of the newest recording by another backup, as of the last listing of the remote store.
    var newestForeign: Int64 = 0
    private var copiedAt: ContinuousClock.Instant?
    /// The instant since which listing the store has failed, or nil if the last listing succeeded.
    private var failingSince: ContinuousClock.Instant?
    /// The newest state that can be restored from the remote store, or nil if nothing of the newest recording can be.
    private(set) var reach: CopyState.RestorableState?
    /// The states that are not uploaded yet, oldest first, each with the last instant at which the cluster was in that
    /// state.
    private var pending: [(state: CopyState.RestorableState, instant: ContinuousClock.Instant)] = []

    var completeAt: ContinuousClock.Instant? { copiedAt.map { min($0, failingSince ?? $0) } }

    mutating func noteComparison(hasFailed: Bool) { failingSince = hasFailed ? failingSince ?? .now : nil }

    /// Records that the local directory has `state`, and that the cluster was in that state at `instant`.
    mutating func mark(_ state: CopyState.RestorableState, at instant: ContinuousClock.Instant) {
        pending.removeAll { $0.state == state || $0.state.history != state.history }
        // To bound the memory, every other entry is dropped. That can make the reported upload lag too high, but never
        // too low.
        if pending.count >= Self.pendingLimit {
            pending = stride(from: 0, to: pending.count, by: 2).map { pending[$0] }
        }
        pending.append((state, instant))
        copied(reach)
    }

    mutating func copied(_ new: CopyState.RestorableState?) {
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
