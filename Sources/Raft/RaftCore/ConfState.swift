public import Base

/// The membership in a snapshot. Each list is ascending and has no duplicates.
public struct ConfState: Sendable, Hashable {
    /// Voters of the incoming (or only) configuration.
    public var voters: [MemberID]
    /// Members that receive the log and do not vote.
    public var learners: [MemberID]
    /// Voters of the outgoing configuration; empty unless joint.
    public var votersOutgoing: [MemberID]
    /// Voters of the outgoing configuration that become learners when the cluster leaves the joint configuration.
    public var learnersNext: [MemberID]
    /// Whether the leader leaves the joint configuration automatically once it is applied.
    public var autoLeave: Bool

    /// Creates a membership from these lists. The default arguments give an empty membership.
    @inlinable public init(
        voters: [MemberID] = [], learners: [MemberID] = [], votersOutgoing: [MemberID] = [],
        learnersNext: [MemberID] = [], autoLeave: Bool = false
    ) {
        self.voters = voters
        self.learners = learners
        self.votersOutgoing = votersOutgoing
        self.learnersNext = learnersNext
        self.autoLeave = autoLeave
    }
}

/// The log position of a snapshot and the membership at that position.
public struct SnapshotMetadata: Sendable, Hashable {
    /// The membership at `index`.
    public var confState: ConfState
    /// The last entry that the snapshot includes.
    public var index: LogIndex
    /// The term of the entry at `index`.
    public var term: Term

    /// Creates the metadata of a snapshot. The default arguments give that of the empty snapshot.
    @inlinable public init(confState: ConfState = ConfState(), index: LogIndex = .zero, term: Term = .zero) {
        self.confState = confState
        self.index = index
        self.term = term
    }
}

/// The state of the application up to an index.
public struct Snapshot: Sendable, Hashable {
    /// The state, in the application's format.
    public var data: [UInt8]
    /// The log position and the membership of the snapshot.
    public var metadata: SnapshotMetadata

    /// Creates a snapshot. The default arguments give the empty snapshot.
    @inlinable public init(data: [UInt8] = [], metadata: SnapshotMetadata = SnapshotMetadata()) {
        self.data = data
        self.metadata = metadata
    }

    /// Whether this is the empty snapshot, whose index is zero.
    @inlinable public var isEmpty: Bool { metadata.index == .zero }
}
