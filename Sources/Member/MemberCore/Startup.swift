internal import Base
internal import MartletApply
internal import MartletMembership

/// The stage of a member's start-up: how much of the cluster's state it has had since the process started.
enum Startup {
    /// The member is still applying the entries that its own WAL records as committed. That record can lag. A sole
    /// voter commits its whole log anyway, so it replays up to `last`.
    case replaying(through: LogIndex, last: LogIndex)
    case founding
    case joining
    case returning
    /// At some moment since the start, the store has held every committed entry.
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

    /// Moves on from `replaying` once the entries from the member's own WAL are applied.
    /// - Parameter mayCommit: False if the member cannot store the new term that it needs to commit the rest of its
    ///   log.
    mutating func applied(_ index: LogIndex, _ cluster: RaftCluster, mayCommit: Bool = true) {
        guard case .replaying(let committed, let last) = self, index >= committed else { return }
        let isAlone: Bool = cluster.voters.map(\.id) == [cluster.localID]
        if index < last, mayCommit, isAlone { return }
        guard let local = cluster.local, !local.name.isEmpty else { return self = .joining }
        // The client URLs show whether this member has had the cluster's state before. Only the member itself publishes
        // them, through the log, so a store with them has every entry from before its first run. The name does not show
        // this, because a bootstrapping member has one from the first entry on.
        self = local.clientURLs.isEmpty ? .founding : isAlone && index >= last ? .caughtUp : .returning
    }
}
