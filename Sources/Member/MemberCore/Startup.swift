internal import Base
internal import MartletApply
internal import MartletMembership

/// The stage of a member's start-up: how much of the cluster's state it has had since the process started.
enum Startup {
    /// The member is still applying the entries that its own WAL records as committed. The WAL's commit index lags, so
    /// a sole voter, which commits its whole log, replays up to `last`.
    case replaying(through: LogIndex, last: LogIndex)
    case founding
    case joining
    case returning
    /// The store has held everything that was committed at some moment after the start.
    case caughtUp

    var condition: MemberState.Condition? {
        switch self {
        case .replaying: .replaying
        case .founding: .founding
        case .joining: .joining
        case .returning: .returning
        case .caughtUp: nil
        }
    }

    var isCaughtUp: Bool { if case .caughtUp = self { true } else { false } }

    /// Ends the replay once its last entry is applied.
    /// - Parameter mayCommit: False if the member cannot store the new term that it needs to commit the rest of its
    ///   log.
    mutating func applied(_ index: LogIndex, _ cluster: RaftCluster, mayCommit: Bool = true) {
        guard case .replaying(let committed, let last) = self, index >= committed else { return }
        let isAlone: Bool = cluster.voters.map(\.id) == [cluster.localID]
        if index < last, mayCommit, isAlone { return }
        guard let local = cluster.local, !local.name.isEmpty else { return self = .joining }
        // Only the member itself publishes its client URLs, and it does so through the log. So a store that has them
        // has every entry that was committed before the member first ran. The name of a bootstrapping member, in
        // contrast, is there from the first entry on.
        self = local.clientURLs.isEmpty ? .founding : isAlone && index >= last ? .caughtUp : .returning
    }
}
