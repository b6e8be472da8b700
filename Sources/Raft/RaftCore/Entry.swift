public import Base

/// The type of a log entry's data. The raw values are raftpb's.
public enum EntryType: UInt8, Sendable, Hashable {
    /// A command of the state machine.
    case normal = 0
    /// A `ConfChange`.
    case confChange = 1
    /// A `ConfChangeV2`.
    case confChangeV2 = 2
}

/// An entry of the raft log.
public struct Entry: Sendable, Hashable {
    /// The type of `data`.
    public var type: EntryType
    /// The term of the leader that appended the entry.
    public var term: Term
    /// The position in the log, starting at 1.
    public var index: LogIndex
    /// The command of the state machine, or an encoded configuration change; empty for the entry of a new leader.
    public var data: [UInt8]

    /// Creates an entry. In a proposal, term and index are zero.
    @inlinable public init(type: EntryType = .normal, term: Term, index: LogIndex, data: [UInt8] = []) {
        self.type = type
        self.term = term
        self.index = index
        self.data = data
    }
}

/// The state that must be durable before a node responds: its term and its vote. The commit index is only a hint.
public struct HardState: Sendable, Hashable {
    /// The latest term that the node has seen.
    public var term: Term
    /// The candidate that this node voted for in `term`, or `.none` if it has not voted.
    public var vote: MemberID
    /// The commit index.
    public var commit: LogIndex

    /// Creates a hard state. The default arguments give the empty hard state.
    @inlinable public init(term: Term = .zero, vote: MemberID = .none, commit: LogIndex = .zero) {
        self.term = term
        self.vote = vote
        self.commit = commit
    }

    /// Whether the term, the vote and the commit index are all zero, as before the first election.
    @inlinable public var isEmpty: Bool { self == HardState() }
}
