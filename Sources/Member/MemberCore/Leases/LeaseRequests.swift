public import Base
internal import MartletAuth
public import MartletEtcdProto
internal import MartletMVCC
package import Platform

/// A request about a lease that only the leader can answer, because only the leader tracks when leases expire.
public struct LeaseRequest: Sendable, Equatable {
    public enum Kind: Sendable, Equatable {
        /// Renews the lease.
        case keepAlive
        /// Returns the remaining time to live, with or without the attached keys.
        case timeToLive(keys: Bool)
    }

    public var kind: Kind
    public var lease: LeaseID
    /// Whether another member has forwarded this request. If so, it is not forwarded again, and its response has no
    /// header.
    public var isForwarded: Bool
    /// The longest response that the sender accepts. A response that exceeds it need not be completed.
    package var responseLimit: Int32?

    public init(_ kind: Kind, of lease: LeaseID, isForwarded: Bool = false) {
        self.kind = kind
        self.lease = lease
        self.isForwarded = isForwarded
    }

    var wantsKeys: Bool { kind == .timeToLive(keys: true) }
}

/// The leader's response to a `LeaseRequest`.
public enum LeaseResponse: Sendable, Equatable {
    case notFound
    /// The lease was renewed, and has this many seconds to live.
    case alive(Int64)
    /// The lease has `seconds` left to live, of the `granted` seconds.
    case timeToLive(seconds: Int64, granted: Int64, keys: [[UInt8]])
}

extension LeaseResponse {
    /// Appends a `LeaseKeepAliveResponse` or `LeaseTimeToLiveResponse`.
    /// - Parameter header: The response header, or nil for a forwarded request, whose sender does not use it.
    /// - Throws: `.leaseNotFound`, but only for a forwarded request. Clients get a response without an error.
    func append(
        to out: inout [UInt8], for request: LeaseRequest, header: ResponseHeader?
    ) throws(EtcdError) {
        func append(_ field: Int, _ value: Int64) {
            if value != 0 { Wire.appendVarintField(field, UInt64(bitPattern: value), to: &out) }
        }
        assert((header == nil) == request.isForwarded, "only another member gets a response without a header")
        header?.append(to: &out)
        switch self {
        case .notFound:
            if request.isForwarded { throw .leaseNotFound }
            append(2, request.lease.rawValue)
            // For a lease that does not exist, a renewal returns a TTL of 0, and a TTL request −1.
            if request.kind != .keepAlive { append(3, -1) }
        case .alive(let seconds):
            assert(request.kind == .keepAlive, "a renewal that was not requested")
            append(2, request.lease.rawValue)
            append(3, seconds)
        case .timeToLive(let seconds, let granted, let keys):
            assert(request.kind != .keepAlive, "a time to live answers a renewal")
            // etcd sends an empty header to another member here.
            if header == nil { Wire.appendBytesField(1, [], to: &out) }
            append(2, request.lease.rawValue)
            append(3, seconds)
            append(4, granted)
            for key in keys { Wire.appendBytesField(5, key, to: &out) }
        }
    }

    /// Decodes the leader's response.
    public init(_ bytes: [UInt8], to request: LeaseRequest) throws(WireError) {
        let message = try WireMessage(bytes)
        let seconds = try message.signed(3)
        self =
            request.kind == .keepAlive
            ? .alive(seconds)
            : .timeToLive(seconds: seconds, granted: try message.signed(4), keys: try message.byteStrings(5))
    }
}

/// A lease request to be sent to the leader.
public struct ForwardedLeaseRequest: Sendable, Equatable {
    /// The number that identifies the request; the response carries it back.
    public var number: UInt64
    public var request: LeaseRequest
    public var leader: MemberID
    package var client: ClientKey?
    /// The time at which the client stops waiting.
    package var deadline: Instant?

    public init(number: UInt64, request: LeaseRequest, leader: MemberID) {
        assert(leader != .none, "only a leader keeps the time of lease \(request.lease)")
        assert(!request.isForwarded, "another member's request is forwarded again")
        self.number = number
        self.request = request
        self.leader = leader
    }
}

/// A client's lease request that the member is working on. While it waits, it is a ``PendingRequest``.
struct LeaseWaiter {
    var request: LeaseRequest
    var address: RequestToken
    var deadline: Instant
    var identity: ClientIdentity
    /// This member's revision when it forwarded the request.
    var forwardedAt: Int64?

    /// Returns the request in the form in which it waits in `stage`.
    func pending(_ stage: PendingRequest.Stage) -> PendingRequest {
        let caller = Caller(credentials: .none, identity: identity)
        return PendingRequest(address, stage, until: deadline, body: .lease(request), caller: caller)
    }
}

extension LeaseWaiter {
    /// Continues a lease request that has waited.
    init(_ pending: PendingRequest) {
        guard case .lease(let request)? = pending.body, let identity = pending.caller?.identity else {
            preconditionFailure("the request in \(pending.stage) concerns no lease")
        }
        self.init(request: request, address: pending.address, deadline: pending.deadline, identity: identity)
        if case .forwardedLeaseRequest(_, let revision) = pending.stage { forwardedAt = revision }
    }
}

/// Holds the renewals of leases that have expired. They are answered once the lease's revocation has been applied,
/// because only then is the lease certainly gone.
struct RenewalsOfExpiredLeases {
    private var byLease: [LeaseID: [PendingID]] = [:]

    mutating func append(_ renewal: PendingID, of lease: LeaseID) { byLease[lease, default: []].append(renewal) }

    mutating func remove(_ lease: LeaseID) -> [PendingID] {
        byLease.isEmpty ? [] : byLease.removeValue(forKey: lease) ?? []
    }

    /// Removes and returns all waiting renewals, ordered by lease.
    mutating func removeAll() -> [PendingID] {
        defer { byLease = [:] }
        return byLease.keys.sorted().flatMap { byLease[$0] ?? [] }
    }

    /// Drops the renewals that have ended. Takes O(waiting).
    mutating func keep(where isWaiting: (PendingID) -> Bool) {
        if byLease.isEmpty { return }
        byLease = byLease.mapValues { $0.filter(isWaiting) }.filter { !$0.value.isEmpty }
    }
}

/// The lease requests that this member forwards to the leader for its clients. They are keyed by numbers that increase
/// in arrival order.
struct ForwardedLeaseRequests {
    private var byNumber: [UInt64: (id: PendingID, isSent: Bool)] = [:]

    mutating func insert(_ number: UInt64, _ id: PendingID) {
        assert(byNumber[number] == nil, "the request with number \(number) would never be answered")
        byNumber[number] = (id, false)
    }

    /// Records that the network has accepted the request, and will report a response or a failure.
    mutating func markSent(_ number: UInt64) {
        assert(byNumber[number]?.isSent == false, "request \(number) has ended, or is under way")
        byNumber[number]?.isSent = true
    }

    /// Records that the request did not reach a leader, so it must be resent. It may have expired meanwhile.
    mutating func markFailed(_ number: UInt64) {
        assert(byNumber[number]?.isSent ?? true, "request \(number) fails before it is sent")
        byNumber[number]?.isSent = false
    }

    @discardableResult
    mutating func remove(_ number: UInt64) -> PendingID? { byNumber.removeValue(forKey: number)?.id }

    /// The requests that have to be sent or resent, in arrival order. Takes O(n log n).
    var unsent: [(number: UInt64, id: PendingID)] {
        if byNumber.isEmpty { return [] }
        return byNumber.filter { !$0.value.isSent }.sorted { $0.key < $1.key }.map { ($0.key, $0.value.id) }
    }

    /// Removes and returns all requests, in arrival order.
    mutating func removeAll() -> [PendingID] {
        defer { byNumber = [:] }
        return byNumber.values.map(\.id).sorted()
    }
}
