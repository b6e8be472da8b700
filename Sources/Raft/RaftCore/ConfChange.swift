public import Base

/// The kind of a change to one node. The raw values are raftpb's.
public enum ConfChangeType: UInt8, Sendable, Hashable {
    /// Adds a voter, or promotes a learner.
    case addNode = 0
    /// Removes a member.
    case removeNode = 1
    /// Does not change the configuration. The context has application data about a member.
    case updateNode = 2
    /// Adds a learner, or demotes a voter.
    case addLearnerNode = 3
}

/// The change to one node as part of a configuration change.
public struct ConfChangeSingle: Sendable, Hashable {
    /// The kind of change.
    public var type: ConfChangeType
    /// The ID of the node to change. A change of node zero is skipped.
    public var nodeID: MemberID

    /// Creates a change of the given kind to the given node.
    @inlinable public init(_ type: ConfChangeType, _ nodeID: MemberID) {
        self.type = type
        self.nodeID = nodeID
    }
}

/// How a change of several voters passes through a joint configuration. The raw values are raftpb's.
public enum ConfChangeTransition: UInt8, Sendable, Hashable {
    /// Uses a joint configuration only if the change needs one. The leader then leaves it automatically.
    case auto = 0
    /// Always uses a joint configuration, which the leader leaves automatically.
    case jointImplicit = 1
    /// Always uses a joint configuration, which lasts until the application proposes an empty change.
    case jointExplicit = 2
}

/// A configuration change of one node in one step, as in raftpb's `ConfChange`.
public struct ConfChange: Sendable, Hashable {
    /// The application's ID for the request. Raft ignores it.
    public var id: UInt64
    /// The kind of change.
    public var type: ConfChangeType
    /// The ID of the node to change. A change of node zero is skipped.
    public var nodeID: MemberID
    /// Application data that is available when the change is applied. Raft ignores it.
    public var context: [UInt8]

    /// Creates a change of one node.
    @inlinable public init(id: UInt64 = 0, type: ConfChangeType, nodeID: MemberID, context: [UInt8] = []) {
        self.id = id
        self.type = type
        self.nodeID = nodeID
        self.context = context
    }
}

/// A configuration change of any number of nodes, through a joint configuration where needed, as in raftpb's
/// `ConfChangeV2`.
///
/// A value with no `changes` and the transition `auto` leaves the joint configuration. See the Raft thesis, section
/// 4.3.
public struct ConfChangeV2: Sendable, Hashable {
    /// Whether the change uses a joint configuration, and how the cluster leaves it.
    public var transition: ConfChangeTransition
    /// The changes, in the order in which they are applied.
    public var changes: [ConfChangeSingle]
    /// Application data that is available when the change is applied. Raft ignores it.
    public var context: [UInt8]

    /// Creates a change of any number of nodes. With the default arguments, the change leaves a joint configuration.
    @inlinable public init(
        transition: ConfChangeTransition = .auto, changes: [ConfChangeSingle] = [], context: [UInt8] = []
    ) {
        self.transition = transition
        self.changes = changes
        self.context = context
    }

    /// Converts a single-node `ConfChange` into the equivalent `ConfChangeV2`.
    @inlinable public init(_ change: ConfChange) {
        self.init(changes: [ConfChangeSingle(change.type, change.nodeID)], context: change.context)
    }

    var leavesJoint: Bool { transition == .auto && changes.isEmpty }
    var entersJoint: Bool { transition != .auto || changes.count > 1 }
    var autoLeave: Bool { transition != .jointExplicit }
}

/// Why the data of an entry is not a configuration change.
public enum ConfChangeDecodingError: Error, Hashable {
    /// The bytes end within a field.
    case truncated(offset: Int)
    /// A field's tag has the field number zero or an unknown wire type.
    case badTag(offset: Int)
    /// A varint is longer than ten bytes.
    case varintTooLong(offset: Int)
    /// An enumeration field has an unknown value.
    case unknownValue(field: String, value: UInt64)
}

extension ConfChangeDecodingError: CustomStringConvertible {
    public var description: String {
        switch self {
        case .truncated(let offset): "configuration change: ends early at byte \(offset)"
        case .badTag(let offset): "configuration change: bad field tag at byte \(offset)"
        case .varintTooLong(let offset): "configuration change: varint too long at byte \(offset)"
        case .unknownValue(let field, let value): "configuration change: unknown \(field) \(value)"
        }
    }
}
