public import Base
public import MartletAuth
public import MartletBackend
public import MartletEtcdProto
public import MartletMVCC
public import MartletWatch
public import Platform

/// A client's request to a member. The caller has checked everything that needs no state (empty keys, number of
/// operations, duplicates); the member checks the rest.
///
/// The order of the fields keeps the size at 128 bytes, up to which values are copied without a call of `memmove`.
public struct ClientRequest: Sendable {
    public enum Body: Sendable {
        /// `RangeRequest`, encoded. If it has many results, the response contains the first of them, and
        /// ``ResponseBatch/Response/next`` says how much is left and which request continues it.
        case range([UInt8])
        /// `RangeRequest`, encoded, whose results are streamed. The response is the first message, and
        /// ``ResponseBatch/Response/next`` is the cursor for the next request, once the client has taken the message.
        case rangeStream([UInt8])
        /// The next part of a response. Permissions were checked with the first part.
        case rangePart(RangeCursor)
        /// `PutRequest`, encoded.
        case put([UInt8])
        /// `DeleteRangeRequest`, encoded.
        case deleteRange([UInt8])
        /// `TxnRequest`, encoded, and its path.
        case txn([UInt8], TxnPath)
        /// `CompactionRequest`, encoded.
        case compaction([UInt8])
        /// `AlarmRequest`, encoded. Listing alarms is a linearizable read.
        case alarm([UInt8])
        /// A copy of the backend with everything applied so far, delivered with the response.
        case snapshot
        /// Rewrites the backend file without its free space. Answered when the new file is in use.
        case defragment
        /// The hash of the backend file, which must first contain all entries applied so far. The receiver of the
        /// response computes it: see ``ResponseBatch/Response/work``.
        case hash
        /// `HashKVRequest`, encoded.
        case hashKV([UInt8])
        /// `StatusRequest` (no fields).
        case status
        case memberList(linearizable: Bool)
        case memberAdd(peerURLs: [String], isLearner: Bool)
        case memberRemove(MemberID)
        case memberUpdate(MemberID, peerURLs: [String])
        /// - forwarded: another member sends it. Only the leader can tell whether the learner is ready, and it is not
        ///   forwarded again.
        /// - token: the client's, as it was sent. An etcd that leads checks it again.
        case memberPromote(MemberID, forwarded: Bool, token: String? = nil)
        case moveLeader(to: MemberID)
        /// `DowngradeRequest`, encoded.
        case downgrade([UInt8])
        /// `LeaseGrantRequest`, encoded. The member adds an ID if it has none.
        case leaseGrant([UInt8])
        case leaseRevoke(LeaseID)
        /// All leases in this member's state.
        case leases
        /// The leader responds; the member forwards a client's request to it. The response is an encoded
        /// `LeaseKeepAliveResponse` or `LeaseTimeToLiveResponse`.
        case lease(LeaseRequest)
        /// On behalf of the Auth service.
        case auth(AuthOperation)
        /// A linearizable or serializable read without a key: `/health`, `/livez`, `/readyz`. The response is empty.
        /// After a serializable one that requires a leader, the sink gets ``FeedMessage/leaderLost`` when that is due.
        case probe(linearizable: Bool)
        /// Cancels the read or waiting request with the same callID: it ends with ``EtcdError/canceled`` if it is not
        /// finished. This request has no response of its own.
        case cancel
        /// A change of the sink's watches. Its results are in ``ResponseBatch/watches``; there is no response.
        case watch(FeedRequest)
    }

    /// The path of a transaction through the member.
    public enum TxnPath: Sendable {
        /// Contains a change or a nested transaction: goes through raft.
        case write
        /// Only ranges, at least one of them linearizable.
        case linearizableRead
        /// Only ranges, all serializable; or no operations.
        case serializableRead
    }

    /// Chosen by the caller, and returned with the response.
    public var callID: UInt64
    public var body: Body
    /// The client requires an error when there is no leader and none is expected (metadata `hasleader: true`).
    public var requiresLeader: Bool
    /// Sent by another member: it needs no permissions, and learners respond to it, too.
    public var isFromPeer: Bool
    /// Distinguishes the clients of one sink, such as connections: long reads are scheduled round-robin among them.
    public var client: UInt32
    /// The caller's deadline; nil for the member's request timeout (5 s + 2 × election timeout), which is also the
    /// longest; a change of the membership and a leadership transfer may take up to `MemberLimits.membershipWait`, and
    /// the slices of a read up to `MemberLimits.longestRead`, and longer in a large store.
    public var deadline: Instant?
    /// How many bytes of the response the sink takes at a time. One of more than twice as many comes in parts: see
    /// ``ResponseBatch/Response/next``. With 0 a change's response is whole, and a read has the budget's `keptRange`.
    public var window: UInt32 = 0
    /// The window of a sink that takes the rest of a response without waiting for its client.
    public static let unlimitedWindow: UInt32 = .max
    /// The maximum age of the state for a range or a read-only transaction; zero is linearizable. It takes precedence
    /// over the serializable flag. Other requests ignore it.
    public var maxStaleness: Duration?
    /// The credentials that the client has sent.
    public var credentials: ClientCredentials
    /// The client's identity: set by the member, while authentication is on.
    package var identity = ClientIdentity.anonymous

    public init(
        callID: UInt64, client: UInt32 = 0, body: Body, deadline: Instant? = nil, requiresLeader: Bool = false,
        credentials: ClientCredentials = .none, isFromPeer: Bool = false, maxStaleness: Duration? = nil
    ) {
        self.maxStaleness = maxStaleness
        self.credentials = credentials
        self.isFromPeer = isFromPeer
        self.callID = callID
        self.client = client
        self.body = body
        self.deadline = deadline
        self.requiresLeader = requiresLeader
    }
}

/// Responses to requests of one sink, in the order in which they became ready: the encoded messages are concatenated in
/// `bytes`.
public struct ResponseBatch: Sendable {
    public struct Response: Sendable {
        public var callID: UInt64
        /// The range of the encoded response message in `bytes`; empty when `error` is set.
        public var range: Range<Int>
        public var error: EtcdError?
        /// Set in the response to `ClientRequest.Body.snapshot`.
        public var snapshot: BackendSnapshot?
        /// Set in the response to a bounded read: the sink checks the age again before it sends the response.
        public var age: StateAge?
        /// Set in each part of a response but the last; such a part may be empty, and is then not sent.
        public var next: RangeCursor?
        /// What the sink has to do for the response. Boxed, to keep a response within 128 bytes.
        private indirect enum Deferred {
            case work(@Sendable () throws(EtcdError) -> [UInt8])
            case plan(RangePlan)
        }

        private var deferred: Deferred?

        /// Set when the response is expensive to compute: returns the encoded message, on a thread that may block.
        public var work: (@Sendable () throws(EtcdError) -> [UInt8])? {
            if case .work(let work)? = deferred { work } else { nil }
        }
        /// Set when the sink is to read the rows of a range, on a thread that may block. If that gives no response, it
        /// requests the plan's beginning as a ``ClientRequest/Body/rangePart(_:)``.
        public var plan: RangePlan? {
            if case .plan(let plan)? = deferred { plan } else { nil }
        }

        init(callID: UInt64, plan: RangePlan) {
            self.init(callID: callID, range: 0..<0)
            deferred = .plan(plan)
        }

        public init(
            callID: UInt64, range: Range<Int>, error: EtcdError? = nil, snapshot: BackendSnapshot? = nil,
            age: StateAge? = nil, next: RangeCursor? = nil, work: (@Sendable () throws(EtcdError) -> [UInt8])? = nil
        ) {
            assert(error == nil || range.isEmpty, "an error comes with a message")
            deferred = work.map { .work($0) }
            self.age = age
            self.next = next
            self.callID = callID
            self.range = range
            self.error = error
            self.snapshot = snapshot
        }
    }

    public var bytes: [UInt8] = []
    public var responses: [Response] = []
    /// The stages of some of the requests that are answered here, in their order.
    public var stages: [RequestStages] = []
    /// For the sink's watches; must be processed before those of the next batch.
    public var watches: [FeedMessage] = []
    /// The member needs the history of the responses in parts that read this revision or an older one; 0 for none. The
    /// sink is to take their rest into memory, as far as it has room.
    public var recalledRevision: Int64 = 0

    public init() {}

    public var isEmpty: Bool { responses.isEmpty && watches.isEmpty && recalledRevision == 0 }
}

/// When a change passed the stages of its processing, on the clock of ``Instant``. Each time is the start of the
/// member's iteration in which the stage was reached.
public struct RequestStages: Sendable, Equatable {
    /// Of the request.
    public var callID: UInt64
    /// The entry was appended to the log, and handed out to be written and replicated.
    public var appended: Instant
    /// The entry was on this member's disk; nil if the others had committed it before.
    public var synced: Instant?
    /// This member had received the confirmation that a quorum has stored the entry.
    public var committed: Instant

    public init(callID: UInt64, appended: Instant, synced: Instant?, committed: Instant) {
        assert(appended <= committed, "the entry was committed before it was appended")
        assert(synced.map { appended <= $0 } ?? true, "the entry was synced before it was appended")
        self.callID = callID
        self.appended = appended
        self.synced = synced
        self.committed = committed
    }
}

/// A copy of the backend. The requester reads and closes it.
public struct BackendSnapshot: Sendable {
    public var copy: BackendCopy
    /// The version of the backend's schema, such as `3.7.0`; empty if the backend has none.
    public var storageVersion: String

    public init(copy: BackendCopy, storageVersion: String) {
        self.copy = copy
        self.storageVersion = storageVersion
    }
}

/// The destination of responses: one for each event loop of the server.
public protocol ResponseSink: AnyObject, Sendable {
    /// Called for each batch of an iteration of the member; must neither block nor call the member. It may run on the
    /// sink's own thread while that thread calls the member; the iteration ends before that call returns.
    func deliver(_ batch: consuming ResponseBatch)
}
