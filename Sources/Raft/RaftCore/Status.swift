public import Base

/// The state of a node without its membership. O(1) to create.
public struct BasicStatus: Sendable, Hashable {
    /// The node's ID.
    public var id: MemberID
    /// The term, vote and commit index. They may not be durable yet.
    public var hardState: HardState
    /// The role and the leader.
    public var softState: SoftState
    /// The applied index.
    public var applied: LogIndex
    /// The target of a leadership transfer, or `.none` if no transfer is in progress.
    public var transferee: MemberID
}

/// The state of a node with its membership and, on a leader, the progress of every member. O(members) to create.
public struct Status: Sendable {
    /// The state without the membership.
    public var basic: BasicStatus
    /// The membership that the node currently uses.
    public var configuration: MembershipConfig
    /// The progress of every member; empty unless the node is the leader.
    public var progress: ProgressMap
}
