internal import Base
internal import MartletApply
internal import MartletMembership

/// How much of the cluster's state a member has had since its start.
enum Startup {
    /// The entries that its own log holds as committed are not all applied. The commit index is written late, but the
    /// only voter commits all of its log, up to `last`.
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
    /// - Parameter mayCommit: false if the member cannot store the term that it needs for that.
    mutating func applied(_ index: LogIndex, _ cluster: RaftCluster, mayCommit: Bool = true) {
        guard case .replaying(let committed, let last) = self, index >= committed else { return }
        let isAlone: Bool = cluster.voters.map(\.id) == [cluster.localID]
        if index < last, mayCommit, isAlone { return }
        guard let local = cluster.local, !local.name.isEmpty else { return self = .joining }
        // Only the member itself publishes its client URLs, through the log: a store that has them has every entry
        // that was committed before the member first ran. A founder's name is there from the first entry on.
        self = local.clientURLs.isEmpty ? .founding : isAlone && index >= last ? .caughtUp : .returning
    }
}
