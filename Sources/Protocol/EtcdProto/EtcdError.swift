/// The status codes of gRPC.
public enum GRPCCode: UInt8, Sendable, Hashable {
    case ok = 0
    case cancelled = 1
    case unknown = 2
    case invalidArgument = 3
    case deadlineExceeded = 4
    case notFound = 5
    case alreadyExists = 6
    case permissionDenied = 7
    case resourceExhausted = 8
    case failedPrecondition = 9
    case aborted = 10
    case outOfRange = 11
    case unimplemented = 12
    case `internal` = 13
    case unavailable = 14
    case dataLoss = 15
    case unauthenticated = 16

    public static let all: [GRPCCode] = (0...16).compactMap { GRPCCode(rawValue: $0) }

    /// The name in Go's gRPC library, which is also the label in metrics.
    public var name: String {
        switch self {
        case .ok: "OK"
        case .cancelled: "Canceled"
        case .unknown: "Unknown"
        case .invalidArgument: "InvalidArgument"
        case .deadlineExceeded: "DeadlineExceeded"
        case .notFound: "NotFound"
        case .alreadyExists: "AlreadyExists"
        case .permissionDenied: "PermissionDenied"
        case .resourceExhausted: "ResourceExhausted"
        case .failedPrecondition: "FailedPrecondition"
        case .aborted: "Aborted"
        case .outOfRange: "OutOfRange"
        case .unimplemented: "Unimplemented"
        case .internal: "Internal"
        case .unavailable: "Unavailable"
        case .dataLoss: "DataLoss"
        case .unauthenticated: "Unauthenticated"
        }
    }
}

/// An error of etcd's API. Clients tell errors apart by their text, so the text is part of the protocol.
public struct EtcdError: Error, Hashable, Sendable, CustomStringConvertible {
    public var code: GRPCCode
    public var message: String

    public init(_ code: GRPCCode, _ message: String) {
        self.code = code
        self.message = message
    }

    public var description: String { message }

    /// Whether the server has stopped waiting for the result; the request may still succeed.
    public var isTimeout: Bool {
        [.timeout, .timeoutDueToLeaderFailure, .timeoutDueToConnectionLost].contains(self)
    }

    /// The error as formatted by Go's gRPC library, which etcd uses for the reason in a watch response.
    public var textInGo: String { "rpc error: code = \(code.name) desc = \(message)" }
}

extension EtcdError {
    public static let emptyKey = EtcdError(.invalidArgument, "etcdserver: key is not provided")
    public static let keyNotFound = EtcdError(.invalidArgument, "etcdserver: key not found")
    public static let valueProvided = EtcdError(.invalidArgument, "etcdserver: value is provided")
    public static let leaseProvided = EtcdError(.invalidArgument, "etcdserver: lease is provided")
    public static let tooManyOps = EtcdError(.invalidArgument, "etcdserver: too many operations in txn request")
    public static let duplicateKey = EtcdError(.invalidArgument, "etcdserver: duplicate key given in txn request")
    public static let invalidClientAPIVersion = EtcdError(
        .invalidArgument, "etcdserver: invalid client api version")
    public static let invalidSortOption = EtcdError(.invalidArgument, "etcdserver: invalid sort option")
    /// etcd 3.7's response to a streamed range that is not in key order; clients then send a unary request.
    public static let streamCannotSort = EtcdError(
        .unimplemented, "RangeStream does not support custom sort orders")
    /// etcd 3.7's response to a streamed range with revision filters.
    public static let streamCannotFilter = EtcdError(
        .unimplemented, "RangeStream does not support revision filters")
    public static let compacted = EtcdError(
        .outOfRange, "etcdserver: mvcc: required revision has been compacted")
    public static let futureRevision = EtcdError(
        .outOfRange, "etcdserver: mvcc: required revision is a future revision")
    public static let noSpace = EtcdError(.resourceExhausted, "etcdserver: mvcc: database space exceeded")
    public static let leaseNotFound = EtcdError(.notFound, "etcdserver: requested lease not found")
    public static let leaseExists = EtcdError(.failedPrecondition, "etcdserver: lease already exists")
    public static let leaseTTLTooLarge = EtcdError(.outOfRange, "etcdserver: too large lease TTL")
    /// The response of a member that is not the leader to a request for the time to live of a lease.
    public static let notPrimaryLessor = EtcdError(.unknown, "not a primary lessor")
    public static let requestTooLarge = EtcdError(.invalidArgument, "etcdserver: request is too large")
    /// etcd's list of errors declares this one as RESOURCE_EXHAUSTED, but etcd's servers send UNKNOWN.
    public static let tooManyRequests = EtcdError(.unknown, "etcdserver: too many requests")
    public static let noLeader = EtcdError(.unavailable, "etcdserver: no leader")
    public static let notLeader = EtcdError(.failedPrecondition, "etcdserver: not leader")
    public static let leaderChanged = EtcdError(.unavailable, "etcdserver: leader changed")
    public static let stopped = EtcdError(.unavailable, "etcdserver: server stopped")
    public static let timeout = EtcdError(.unavailable, "etcdserver: request timed out")
    public static let timeoutDueToLeaderFailure = EtcdError(
        .unavailable, "etcdserver: request timed out, possibly due to previous leader failure")
    public static let timeoutDueToConnectionLost = EtcdError(
        .unavailable, "etcdserver: request timed out, possibly due to connection lost")
    public static let corrupt = EtcdError(.dataLoss, "etcdserver: corrupt cluster")
    public static let notSupportedForLearner = EtcdError(
        .failedPrecondition, "etcdserver: rpc not supported for learner")
    public static let memberNotFound = EtcdError(.notFound, "etcdserver: member not found")
    public static let memberExists = EtcdError(.failedPrecondition, "etcdserver: member ID already exist")
    public static let peerURLExists = EtcdError(.failedPrecondition, "etcdserver: Peer URLs already exists")
    /// etcd's list of errors declares this one as FAILED_PRECONDITION, but etcd's servers send UNKNOWN.
    public static let notEnoughStartedMembers = EtcdError(
        .unknown, "etcdserver: re-configuration failed due to not enough started members")
    public static let badMemberURLs = EtcdError(.invalidArgument, "etcdserver: given member URLs are invalid")
    public static let memberNotLearner = EtcdError(
        .failedPrecondition, "etcdserver: can only promote a learner member")
    public static let learnerNotReady = EtcdError(
        .failedPrecondition, "etcdserver: can only promote a learner member which is in sync with leader")
    public static let tooManyLearners = EtcdError(
        .failedPrecondition, "etcdserver: too many learner members in cluster")
    public static let unhealthy = EtcdError(.unavailable, "etcdserver: unhealthy cluster")
    public static let badLeaderTransferee = EtcdError(.failedPrecondition, "etcdserver: bad leader transferee")
    /// This error is missing from etcd's list of errors with a code, so etcd's servers send it as UNKNOWN.
    public static let leaderTransferTimeout = EtcdError(
        .unknown, "etcdserver: request timed out, leader transfer took too long")
    public static let wrongDowngradeVersionFormat = EtcdError(
        .invalidArgument, "etcdserver: wrong downgrade target version format")
    public static let invalidDowngradeTarget = EtcdError(
        .invalidArgument, "etcdserver: invalid downgrade target version")
    public static let clusterVersionUnavailable = EtcdError(
        .failedPrecondition, "etcdserver: cluster version not found during downgrade")
    public static let downgradeInProgress = EtcdError(
        .failedPrecondition, "etcdserver: cluster has a downgrade job in progress")
    public static let unknownMethod = EtcdError(.unknown, "etcdserver: unknown method")
    public static let canceled = EtcdError(.cancelled, "etcdserver: request canceled")
    /// The error for a call whose deadline has expired, with the text that Go uses.
    public static let deadlineExceeded = EtcdError(.deadlineExceeded, "context deadline exceeded")
    /// The error that etcd's gRPC library sends for bytes that are not a message of the expected type.
    public static let malformedRequest = EtcdError(
        .internal, "grpc: error unmarshalling request: proto: cannot parse invalid wire-format data")
}

/// The errors that only Martlet's members and proxies send.
extension EtcdError {
    /// The error for a call that had no effect and should go to another member. etcd's Go client retries a write or a
    /// transaction at another member only after this code with exactly this text.
    package static let retryElsewhere: EtcdError = EtcdError(.unavailable, "there is no connection available")
    /// The error of a member that has stopped serving because its data differ from the other members'. Its code makes
    /// clients retry at another member.
    public static let quarantined: EtcdError = EtcdError(
        .unavailable, "martlet: this member is in quarantine: its data differ from those of the other members")
    /// The error for a request that needs a record which this member cannot read. A write may have been applied.
    package static let damagedPage: EtcdError = EtcdError(
        .dataLoss, "martlet: the request needs a damaged page of this member's database")
    /// The error for a damaged database page when another member may still have the record. Its code makes clients
    /// retry at another member.
    package static let damagedPageHere: EtcdError = EtcdError(.unavailable, damagedPage.message)
    /// The error of a member that is still catching up. It appears only in the `errors` of a `Status` response.
    package static let notCaughtUp: EtcdError = EtcdError(
        .unavailable, "martlet: this member has not caught up since its start")
    package static let diskStalled: EtcdError = EtcdError(
        .unavailable, "martlet: the disk of this member is stalled or full; use another member")
    package static let logStalled: EtcdError = EtcdError(
        .unavailable, "martlet: the WAL of this member is stalled or full, so it counts for no quorum")
    /// The error for a `Snapshot` or hash request when a full disk has kept the newest changes out of the database
    /// file. The code is not `UNAVAILABLE`, because `etcdctl snapshot save` would then retry at the same member
    /// forever.
    package static let fileBehindOnFullDisk: EtcdError = EtcdError(
        .resourceExhausted,
        "martlet: the disk of this member is full, and its database file lacks the newest changes; free space, "
            + "use another member, or start this one from a copy of its data directory on another disk")
    package static let zeroByteInPassword: EtcdError = EtcdError(
        .invalidArgument, "martlet: a password must not hold a zero byte")

    /// Returns the error for a write that was applied, but whose response cannot be sent completely.
    package static func lostResponse(because cause: EtcdError) -> EtcdError {
        EtcdError(.resourceExhausted, "martlet: the change was applied, but its response is lost: \(cause.message)")
    }
}
