public import Base
public import MartletBackend
public import MartletEtcdProto
public import MartletIntegrity
public import Platform
public import RaftCore

/// A member's connection to its peers. `PeerTransport` implements it over HTTP, and the simulator in memory.
public protocol PeerNetwork: AnyObject, Sendable {
    /// Sends a batch of messages and requests to the peers. The member calls this at most once per iteration of its
    /// loop, and it must not block. A failed delivery is reported but never retried, because raft retries.
    func send(_ work: consuming PeerWork)
    /// Writes out buffered messages if the network runs on the calling thread, and otherwise does nothing. The thread
    /// that runs the member calls this before it sleeps or syncs the WAL.
    func flush()
}

/// The messages and requests that a member hands to the network. The network must process `changes` first, because a
/// message may be addressed to a newly added peer.
public struct PeerWork: Sendable {
    public var changes: [PeerChange] = []
    /// The changes of what this member tells its peers about the cluster's identity, oldest first. They apply to the
    /// connections that `changes` open.
    public var identityStatuses: [IdentityStatus] = []
    public var messages: [Message] = []
    public var snapshots: [OutgoingSnapshot] = []
    /// Whether to request the versions of all members. The response arrives as `PeerReport.versions`.
    public var asksVersions = false
    public var promotions: [ForwardedPromotion] = []
    /// Checksums of what this member's recent log entries wrote to the store, for the peers to compare with their own.
    /// It is nil if they are unchanged.
    public var applyChecksums: PeerChecksums?
    public var leaseRequests: [ForwardedLeaseRequest] = []
    /// The requests and responses with which members compare their data.
    public var corruption: [CorruptionWork] = []

    public init() {}

    public var isEmpty: Bool {
        changes.isEmpty && messages.isEmpty && snapshots.isEmpty && promotions.isEmpty && leaseRequests.isEmpty
            && corruption.isEmpty && !asksVersions && applyChecksums == nil && identityStatuses.isEmpty
    }
}

/// A change of the set of peers, or of who may connect as one.
public enum PeerChange: Sendable, Equatable {
    /// Adds a member of the cluster, or updates its URLs.
    case add(MemberID, peerURLs: [String])
    case remove(MemberID)
    /// Tells whether the cluster's record asks the peer port to admit only the certificates of members.
    case restrict(Bool)

    public var isRemoval: Bool {
        if case .remove = self { true } else { false }
    }
}

/// A promotion request for the leader, which tracks whether the learner has caught up.
public struct ForwardedPromotion: Sendable, Equatable {
    /// The number that identifies the request; the response carries it back.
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
    /// A batch of raft messages has arrived from peers in one event loop iteration. They are in arrival order.
    case messages([Message])
    /// A leader's snapshot has arrived, and its database is durable in the snapshot directory under its index.
    case snapshot(Message)
    /// Messages to a peer were dropped.
    case unreachable(MemberID)
    /// The transfer of a snapshot has ended.
    case snapshotSent(to: MemberID, failed: Bool)
    /// A peer has been reachable without a failure since the given time, or is unreachable if the time is nil.
    case activity(of: MemberID, since: Instant?)
    /// A peer's process has ended: all connections to it are lost, and its machine refuses connections at all of its
    /// addresses. The network reports this once until the peer is reachable again.
    case ended(MemberID)
    /// The members' responses to a request for their versions, ordered by ID. A member that did not respond has nil
    /// versions.
    case versions([PeerVersions])
    /// A peer has answered a probe for the first time, or has switched between etcd and Martlet.
    case program(of: MemberID, isMartlet: Bool)
    /// A peer has sent new checksums of what its recent log entries wrote to its store.
    case applyChecksums(of: MemberID, PeerChecksums)
    /// A peer has sent a new status of the cluster's identity. The status is nil if the peer no longer sends one. A
    /// peer's first status is reported before its first message.
    case identity(of: MemberID, IdentityStatus?)
    /// A node that is not in this member's cluster has addressed this member as one of its peers.
    case calledByOtherCluster(ForeignCall)
    case corruption(CorruptionReport)
    /// The leader's response to a forwarded promotion.
    case promoted(number: UInt64, EtcdError?)
    /// The leader's responses to lease requests. An answer is nil if that member was unreachable or no longer leads.
    case leasesAnswered([(number: UInt64, answer: LeaseResponse?)])
    /// A peer reports that this member was removed from the cluster: it must stop.
    case removedFromCluster(reportedBy: MemberID)

    /// Whether an overloaded member may drop the report, because raft resends such messages. Any other report is
    /// delivered only once, and dropping it would leave a request waiting.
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
    /// The member's server version, such as `3.5.1`, or nil if it did not respond.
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
    /// Delivers a report to the member. It may be called on any thread.
    /// - Parameter isIdle: Whether the caller has no other work.
    /// - Returns: False if the member accepts no more messages now, so they are dropped. Other reports are always
    ///   accepted.
    @discardableResult
    func report(_ report: PeerReport, isIdle: Bool) -> Bool
    /// Submits a batch of requests to the member, all or none, as `MemberLoop.submit` does. `sink` gets the responses.
    func submit(_ requests: [ClientRequest], sink: any ResponseSink) -> Bool
    @discardableResult
    func withStatistics(_ body: @escaping @Sendable (MemberStatistics) -> Void) -> Bool
}
