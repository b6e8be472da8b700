public import Base
package import MartletAdmission
public import MartletAuth
public import MartletBackend
public import MartletEtcdProto
public import MartletMVCC
public import MartletWatch
public import Platform

/// A client's request to a member. The caller has checked everything that needs no state (empty keys, number of
/// operations, duplicates); the member checks the rest.
///
/// The order of the fields keeps the struct at 128 bytes, the largest size that is copied without a call to `memmove`.
public struct ClientRequest: Sendable {
    public enum Body: Sendable {
        /// An encoded `RangeRequest`. If it has many results, the response contains only the first ones, and
        /// ``ResponseBatch/Response/next`` says how much is left and which request continues it.
        case range([UInt8])
        /// An encoded `RangeRequest` whose results are streamed. The response is the stream's first message. When the
        /// client has taken it, the caller requests the next with the cursor in ``ResponseBatch/Response/next``.
        case rangeStream([UInt8])
        /// Requests the next part of a response. Permissions were checked with the first part.
        case rangePart(RangeCursor)
        /// An encoded `PutRequest`.
        case put([UInt8])
        /// An encoded `DeleteRangeRequest`.
        case deleteRange([UInt8])
        /// An encoded `TxnRequest`, and whether it is handled as a write or as a read.
        case txn([UInt8], TxnPath)
        /// An encoded `CompactionRequest`.
        case compaction([UInt8])
        /// An encoded `AlarmRequest`. Listing alarms is a linearizable read.
        case alarm([UInt8])
        /// Requests a copy of the backend with everything applied so far. The copy is delivered with the response.
        case snapshot
        /// Rewrites the backend file without its free space. The response is sent when the new file is in use.
        case defragment
        /// Requests the hash of the backend file, once it contains all entries applied so far. The receiver of the
        /// response computes the hash; see ``ResponseBatch/Response/work``.
        case hash
        /// An encoded `HashKVRequest`.
        case hashKV([UInt8])
        /// A `StatusRequest`, which has no fields.
        case status
        case memberList(linearizable: Bool)
        case memberAdd(peerURLs: [String], isLearner: Bool)
        case memberRemove(MemberID)
        case memberUpdate(MemberID, peerURLs: [String])
        /// Promotes a learner to a voter. Only the leader can tell whether the learner is ready.
        /// - forwarded: Whether another member sent the request. If so, it is not forwarded again.
        /// - token: The client's token, as it was sent. An etcd leader checks it again.
        case memberPromote(MemberID, forwarded: Bool, token: String? = nil)
        case moveLeader(to: MemberID)
        /// An encoded `DowngradeRequest`.
        case downgrade([UInt8])
        /// An encoded `LeaseGrantRequest`. The member chooses a lease ID if the request has none.
        case leaseGrant([UInt8])
        case leaseRevoke(LeaseID)
        /// Lists all leases in this member's state.
        case leases
        /// A lease request that the leader answers; any other member forwards it. The response is an encoded
        /// `LeaseKeepAliveResponse` or `LeaseTimeToLiveResponse`.
        case lease(LeaseRequest)
        /// A request that the Auth service makes for a client.
        case auth(AuthOperation)
        /// A linearizable or serializable read without a key, for `/health`, `/livez` and `/readyz`. The response is
        /// empty. A serializable probe that requires a leader also subscribes its event loop to
        /// ``FeedMessage/leaderLost``.
        case probe(linearizable: Bool)
        /// Cancels the read or waiting request with the same callID: it ends with ``EtcdError/canceled`` if it is not
        /// finished. This request has no response of its own.
        case cancel
        /// Cancels the write with the same callID only if it still waits in the queue of a tenant with a rate, so that
        /// it is certainly not applied. Such a wait has no limit of its own. This request has no response of its own.
        case withdraw
        /// A request about the watches of the sending event loop. It has no response; its results are in
        /// ``ResponseBatch/watches``.
        case watch(FeedRequest)
    }

    /// Whether the member handles a transaction as a write or as a read.
    public enum TxnPath: Sendable {
        /// The transaction contains a write or a nested transaction, so it goes through raft.
        case write
        /// The transaction has only ranges, and at least one of them is linearizable.
        case linearizableRead
        /// The transaction has only serializable ranges, or no operations at all.
        case serializableRead
    }

    /// An ID that the caller chooses, and that the response carries back.
    public var callID: UInt64
    public var body: Body
    /// Whether the client wants an error when there is no leader and none is expected (metadata `hasleader: true`).
    public var requiresLeader: Bool
    /// Whether another member sent the request. Such a request needs no permissions, and learners answer it too.
    public var isFromPeer: Bool
    /// A number that distinguishes the clients of one event loop, such as its connections. Long reads are scheduled
    /// round-robin among clients.
    public var client: UInt32
    /// The caller's deadline, or nil for the member's request timeout (5 s + 2 × election timeout). That timeout also
    /// caps the deadline, with two exceptions. A membership change or a leadership transfer may take up to
    /// `MemberLimits.membershipWait`. A read of many keys may take up to `MemberLimits.longestRead`, and longer in a
    /// large store.
    public var deadline: Instant?
    /// How many bytes of the response the caller takes at a time. A response of more than twice this size comes in
    /// parts; see ``ResponseBatch/Response/next``. With 0, the response to a write is never split, and a read is split
    /// at the default size `ClientLimits.Budget.keptRange`.
    public var partSize: UInt32 = 0
    /// The `partSize` with which an event loop requests the rest of a large response, to buffer it instead of waiting
    /// for its client.
    public static let unlimitedPartSize: UInt32 = .max
    /// The maximum age of the state for a range or a read-only transaction; zero is linearizable. It takes precedence
    /// over the serializable flag. Other requests ignore it.
    public var maxStaleness: Duration?
    /// The credentials that the client has sent.
    public var credentials: ClientCredentials
    /// The client's identity. The member sets it while authentication is on.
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

/// The responses for one event loop, in the order in which they became ready. The encoded messages are concatenated in
/// `bytes`.
public struct ResponseBatch: Sendable {
    public struct Response: Sendable {
        public var callID: UInt64
        /// The range of the encoded response message in `bytes`; empty when `error` is set.
        public var range: Range<Int>
        public var error: EtcdError?
        /// The copy of the backend, in the response to `ClientRequest.Body.snapshot`.
        public var snapshot: BackendSnapshot?
        /// The age of the state that was read, if the read has a staleness limit. The event loop checks it again before
        /// it sends the response.
        public var age: StateAge?
        /// The cursor for the next part, or nil if this is the last part. A part with a cursor may be empty, and is
        /// then not sent.
        public var next: RangeCursor?
        /// Work that the receiver of the batch has to do to produce the response. The enum is boxed to keep a response
        /// within 128 bytes.
        private indirect enum Deferred {
            case work(@Sendable () throws(EtcdError) -> [UInt8])
            case plan(RangePlan)
        }

        private var deferred: Deferred?

        /// A function that returns the encoded message, if that is expensive to compute. The receiver of the batch
        /// calls it on a thread that may block.
        public var work: (@Sendable () throws(EtcdError) -> [UInt8])? {
            if case .work(let work)? = deferred { work } else { nil }
        }
        /// A prepared range whose rows the receiver of the batch is to read, on a thread that may block. If that yields
        /// no response, the receiver sends the plan's `beginning` back as a ``ClientRequest/Body/rangePart(_:)``.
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
    /// The timing of some of the requests that this batch answers, in the order of their responses.
    public var stages: [RequestStages] = []
    /// The receipts of the tenants' writes that this batch answers, in the order of their responses.
    package var receipts: [WriteReceipt] = []
    /// While tenants are defined: the parties of the calls that have passed the check of their rights since the last
    /// batch. They come no later than the calls' responses, and cause no batch of their own.
    package var parties: [(callID: UInt64, party: Party)] = []
    /// The messages for the receiving event loop's watches. It must process them before those of the next batch.
    public var watches: [FeedMessage] = []
    /// The member wants to drop the history up to this revision, which some half-sent responses still need; 0 if there
    /// are none. The receiver should read the rest of those responses into memory, as far as it has capacity.
    public var revokedPinRevision: Int64 = 0

    public init() {}

    public var isEmpty: Bool { responses.isEmpty && watches.isEmpty && revokedPinRevision == 0 }
}

/// The times at which a write's log entry was appended, synced and committed, on the clock of ``Instant``. Each is the
/// start of the iteration of the member's loop in which that happened.
public struct RequestStages: Sendable, Equatable {
    /// The call ID of the request that these times belong to.
    public var callID: UInt64
    /// The time at which the entry was appended to the log, and handed out to be written and replicated.
    public var appended: Instant
    /// The time at which the entry was on this member's disk, or nil if the others committed it before that.
    public var synced: Instant?
    /// The time at which this member learned that a quorum had stored the entry.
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
    /// Receives a batch of responses from the member. It must neither block nor call the member. It may run on the
    /// receiving event loop itself, inside that loop's own call to the member. The member's iteration then ends before
    /// that call returns.
    func deliver(_ batch: consuming ResponseBatch)
}
