public import Base
public import MartletBackend
public import MartletEtcdProto
public import MartletIntegrity
public import Platform
public import RaftCore

/// The connection to the other members. `PeerTransport` implements it over HTTP; the simulator passes values.
public protocol PeerNetwork: AnyObject, Sendable {
    /// Sends an iteration's output for the peers. Called during the iteration, at most once; must not block. Failed
    /// deliveries are reported, never retried: raft does that.
    func send(_ work: consuming PeerWork)
    /// Called after iterations, by the thread that ran them, before it waits or syncs the log. A network that runs on
    /// that thread then sends what it was given. Otherwise it does nothing.
    func flush()
}

/// A member's output for its peers. The changes come first: messages may go to a peer that was added with them.
public struct PeerWork: Sendable {
    public var changes: [PeerChange] = []
    public var messages: [Message] = []
    public var snapshots: [OutgoingSnapshot] = []
    /// Requests the versions of all members; the response is a `PeerReport.versions`.
    public var asksVersions = false
    public var promotions: [ForwardedPromotion] = []
    /// This member's apply checksums, for the others to compare; nil when they are unchanged.
    public var effects: PeerChecksums?
    public var leaseRequests: [ForwardedLeaseRequest] = []
    /// Requests and responses about members' data.
    public var corruption: [CorruptionWork] = []

    public init() {}

    public var isEmpty: Bool {
        changes.isEmpty && messages.isEmpty && snapshots.isEmpty && promotions.isEmpty && leaseRequests.isEmpty
            && corruption.isEmpty && !asksVersions && effects == nil
    }
}

/// A change of the set of peers.
public enum PeerChange: Sendable, Equatable {
    /// Adds a member of the cluster, or updates its URLs.
    case add(MemberID, peerURLs: [String])
    case remove(MemberID)

    public var isRemoval: Bool {
        if case .remove = self { true } else { false }
    }
}

/// A promotion request for the leader, which tracks whether the learner has caught up.
public struct ForwardedPromotion: Sendable, Equatable {
    /// Returned with the response.
    public var number: UInt64
    public var learner: MemberID
    public var leader: MemberID
    /// The client's token, if it has sent one.
    public var token: String?

    public init(number: UInt64, learner: MemberID, leader: MemberID, token: String? = nil) {
        assert(leader != .none, "only a leader knows whether \(learner) has caught up")
        self.number = number
        self.learner = learner
        self.leader = leader
        self.token = token
    }
}

/// A raft snapshot to send to a peer: the message, and the backend file in exactly the state that the message names.
public struct OutgoingSnapshot: Sendable {
    public var message: Message
    public var database: BackendCopy

    public init(message: Message, database: BackendCopy) {
        assert(message.snapshot != nil, "the receiver needs the index and the term of the database")
        self.message = message
        self.database = database
    }
}

/// The network's reports to a member.
public enum PeerReport: Sendable {
    /// Messages from peers, in the order of their arrival; those of one event loop iteration.
    case messages([Message])
    /// A leader's snapshot, whose database is durable in the snapshot directory under its index.
    case snapshot(Message)
    /// Messages to a peer were dropped.
    case unreachable(MemberID)
    /// The transfer of a snapshot has ended.
    case snapshotSent(to: MemberID, failed: Bool)
    /// Since when a peer has been reachable without a failure; nil while it is not.
    case activity(of: MemberID, since: Instant?)
    /// All connections with a peer are lost and its machine refuses connections at all of its addresses: its process
    /// has ended. Reported once until the peer is reachable again.
    case ended(MemberID)
    /// The members' responses to a request for their versions; nil for one that did not respond. Ordered by ID.
    case versions([PeerVersions])
    /// A member has answered a probe for the first time, or as another program than before.
    case program(of: MemberID, isMartlet: Bool)
    /// A member's apply checksums have changed.
    case effects(of: MemberID, PeerChecksums)
    case corruption(CorruptionReport)
    /// The leader's response to a forwarded promotion.
    case promoted(number: UInt64, EtcdError?)
    /// The leader's responses to lease requests; nil when it could not be reached, or is not the leader.
    case leasesAnswered([(number: UInt64, answer: LeaseResponse?)])
    /// A peer reports that this member was removed from the cluster: it must stop.
    case removedFromCluster(reportedBy: MemberID)

    /// Whether an overloaded member may drop the report: raft sends such messages again. All other reports are sent
    /// once, and a request waits for them.
    package var mayGetLost: Bool {
        switch self {
        case .messages, .unreachable: true
        default: false
        }
    }
}

/// A member's response to `/version`.
public struct PeerVersions: Sendable, Equatable {
    public var member: MemberID
    /// The program's version, such as `3.5.1`; nil when it did not respond.
    public var server: String?
    /// The member's cluster version, such as `3.5.0`.
    public var cluster: String?

    public init(member: MemberID, server: String?, cluster: String?) {
        self.member = member
        self.server = server
        self.cluster = cluster
    }
}

/// The network's interface to the local member.
public protocol PeerHost: AnyObject, Sendable {
    /// May be called on any thread.
    /// - Parameter isIdle: the caller has no other work.
    /// - Returns: false when the member accepts no more messages now: they are dropped. Other reports are always
    ///   accepted.
    @discardableResult
    func report(_ report: PeerReport, isIdle: Bool) -> Bool
    /// Submits requests, all or none, as `MemberLoop.submit` does.
    func submit(_ requests: [ClientRequest], sink: any ResponseSink) -> Bool
    @discardableResult
    func withStatistics(_ body: @escaping @Sendable (MemberStatistics) -> Void) -> Bool
}
