internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletIntegrity
internal import MartletMVCC
internal import MartletMembership
internal import Platform
internal import RaftCore
internal import SwiftProtobuf

/// The state that a member's components share: its identity, the current time, raft, the applied state and the pending
/// output. Their functions take it as `context`; no component stores it.
final class MemberContext {
    let configuration: MemberConfiguration
    let localID: MemberID
    let clusterID: ClusterID
    var time: IterationTime
    var ids: RequestIDGenerator

    /// The raft state machine, together with the WAL work that is not durable yet.
    var node: RaftNode
    /// The leader as raft's last `Ready` reported it.
    var leader: LeaderRecord
    var startup: Startup
    /// The raft configuration after the last applied change, for the next snapshot.
    var confState: ConfState
    /// The applied state. It is replaced as a whole when a leader's snapshot is installed.
    var applier: Applier
    /// The last entry that `applier` has applied. Raft's own applied index follows in batches.
    var appliedIndex: LogIndex
    /// The reason why the member's data cannot be trusted, so that it serves no clients, or nil if they can. The
    /// backend stores it too.
    var quarantine: Quarantine?
    var peers: PeerRecords
    var health = ClusterHealth()
    var leaderLease: LeaderLease = LeaderLease()
    var proposals = Proposals()
    var membershipChanges: MembershipChangeQueue = MembershipChangeQueue()
    var pending: PendingRequests = PendingRequests()
    var tenants: TenantAccounts
    /// Whether the member has a reserve unless `--quota-policy` says otherwise.
    var hasReserveByDefault: Bool = false

    var responses = ResponseBuffer()
    /// A buffer into which an entry's result is encoded before it is known whether a client waits for it.
    var scratch: [UInt8] = []
    var outgoing = PeerWork()
    var lines: [LogLine] = []
    /// The first error after which the member cannot continue.
    private(set) var failure: MemberError?
    var metrics = MemberStatistics()

    init(_ restored: RestoredMember, _ configuration: MemberConfiguration, now: Instant, unixMilliseconds: Int64) {
        precondition(restored.applier.cluster.localID == restored.localID, "the store is that of another member")
        precondition(restored.applier.cluster.id == restored.clusterID, "the store is that of another cluster")
        precondition(
            restored.node.applied == restored.applier.backend.consistentIndex,
            "raft continues behind entry \(restored.node.applied), but the store holds "
                + "\(restored.applier.backend.consistentIndex)")
        self.configuration = configuration
        localID = restored.localID
        clusterID = restored.clusterID
        time = IterationTime(
            now: now, unixMilliseconds: unixMilliseconds, requestTimeout: configuration.requestTimeout)
        ids = RequestIDGenerator(member: restored.localID, unixMilliseconds: unixMilliseconds)
        node = RaftNode(restored.node)
        tenants = TenantAccounts(now: now)
        confState = restored.confState
        applier = restored.applier
        appliedIndex = node.applied
        leader = LeaderRecord(expectedUntil: now + configuration.electionTimeout)
        startup = .replaying(through: node.committed, last: node.lastIndex)
        startup.applied(appliedIndex, applier.cluster)
        peers = PeerRecords(startedAt: now)
        health.own.priority = configuration.leaderPriority
        health.own.isUnready = true
        metrics.clusterID = restored.clusterID
        metrics.memberID = restored.localID
        metrics.name = configuration.name
    }

    var now: Instant { time.now }
    var requestLimit: Instant { time.requestLimit }
    var hasLeader: Bool { node.leader != .none }
    /// The bytes that writers may share above the quota, or 0 if there is no reserve.
    var reserveBytes: Int64 { configuration.reserveBytes(byDefault: hasReserveByDefault) }
    /// The bytes in use at which the NOSPACE alarm is raised, or nil for no limit.
    var alarmBytes: Int64? { configuration.quotaBytes.map { $0 + reserveBytes } }
    /// Whether everything that former leaders have committed is applied.
    var hasAppliedOwnTerm: Bool { applier.backend.consistentTerm == node.term }

    func log(_ level: LogLine.Level, _ message: String, _ fields: KeyValuePairs<String, String> = [:]) {
        lines.append(LogLine(level, message, fields))
    }

    /// Stops the member at the end of the current iteration of its loop. If it is called several times, the first error
    /// is kept.
    func fail(_ error: MemberError) {
        assert(error.kind != .noSpace, "a full disk ends no member")
        if failure == nil { failure = error }
    }
}

/// The current time as a member sees it. The member reads no clock; its caller passes the time with each call of
/// `iterate`.
struct IterationTime {
    private(set) var now: Instant
    /// The deadline of a request that arrives now and sets no earlier one.
    private(set) var requestLimit: Instant
    private let requestTimeout: Duration
    private let startedAt: Instant
    private let unixMillisecondsAtStart: Int64

    init(now: Instant, unixMilliseconds: Int64, requestTimeout: Duration) {
        assert(requestTimeout > .zero, "every request would expire on its arrival")
        self.now = now
        startedAt = now
        unixMillisecondsAtStart = unixMilliseconds
        self.requestTimeout = requestTimeout
        requestLimit = now + requestTimeout
    }

    mutating func advance(to now: Instant) {
        precondition(now >= self.now, "the clock went back from \(self.now) to \(now)")
        self.now = now
        requestLimit = now + requestTimeout
    }

    /// Milliseconds since 1970: the wall clock at the start, advanced by the monotonic clock.
    var unixMilliseconds: Int64 { unixMillisecondsAtStart + (now - startedAt).inNanoseconds / 1_000_000 }
}

/// The leader that raft last reported.
struct LeaderRecord {
    var id = MemberID.none
    /// The term in which raft reported this leader.
    var term = Term.zero
    /// The time at which the newest leader became known, or nil before the first leader.
    var knownSince: Instant?
    /// The time at which the last leader was lost, or nil if none has been lost.
    var lostAt: Instant?
    /// Until this time a missing leader counts as an election in progress, rather than as a lost quorum.
    var expectedUntil: Instant

    /// Returns whether an election is probably in progress. The caller has checked that raft knows no leader.
    func isExpected(at now: Instant) -> Bool { id != .none || now < expectedUntil }
}

// MARK: - Responses

extension MemberContext {
    /// The header of a response of this member; the store fills in the revision.
    var header: ResponseHeader { ResponseHeader(clusterID: clusterID, memberID: localID, term: node.term) }

    /// The header of a response that shows the store as it is now.
    var currentHeader: ResponseHeader {
        var header = header
        header.revision = applier.store.currentRevision
        return header
    }

    /// The header with the store's current revision, as a protobuf message.
    var fullHeader: Etcdserverpb_ResponseHeader {
        var header = Etcdserverpb_ResponseHeader()
        header.clusterID = clusterID.rawValue
        header.memberID = localID.rawValue
        header.revision = applier.store.currentRevision
        header.raftTerm = node.term.rawValue
        return header
    }

    /// The header of responses about the cluster, which carry no revision.
    var clusterHeader: Etcdserverpb_ResponseHeader {
        var header = fullHeader
        header.revision = 0
        return header
    }

    /// The member list for responses about the cluster. This member is listed with its client URLs even before it has
    /// published them. etcd's Go client uses those URLs as its endpoints, and never recovers from an empty list.
    var listedMembers: [Etcdserverpb_Member] {
        applier.cluster.members.map { member in
            var entry = member.message
            if member.id == localID, member.clientURLs.isEmpty {
                entry.name = configuration.name
                entry.clientUrls = configuration.clientURLs
            }
            return entry
        }
    }

    func answer(_ response: some SwiftProtobuf.Message, to address: RequestToken) {
        responses.answer(address) { out throws(EtcdError) in
            do { out.append(contentsOf: try response.serializedBytes() as [UInt8]) } catch {
                throw EtcdError(.internal, "encoding the response: \(error)")
            }
        }
    }

    /// Decodes a client's request by calling `body`.
    /// - Throws: The error for the client if the request is malformed.
    func decode<Command>(_ body: () throws(WireError) -> Command) throws(EtcdError) -> Command {
        do { return try body() } catch { throw Self.malformed(error) }
    }

    private static func malformed(_ error: WireError) -> EtcdError {
        EtcdError(.internal, "grpc: error unmarshalling request: \(error)")
    }

    /// Converts an error of the store into the error for the client. An unreadable backend also stops the member; a
    /// damaged page does not.
    func clientError(_ error: StoreError) -> EtcdError {
        switch error {
        case .backend(.damaged), .rejected(.damagedPage): return damagedPageError
        case .rejected(let error): return error
        case .malformed(let error): return Self.malformed(error)
        case .backend(let error):
            fail(MemberError(.corruption, "cannot read \(configuration.backendPath): \(error)"))
            return .stopped
        }
    }

    /// Whether a damaged page has been found in the backend file since it was opened. Such a file cannot be copied.
    var hasDamagedPage: Bool { applier.backend.committedVersion.damage != nil }

    var damagedPageError: EtcdError { reachableVoters.isEmpty ? .damagedPage : .damagedPageHere }

    /// Returns etcd's error for a proposal that has passed its deadline but may still be committed.
    /// - Parameter start: The time at which the request arrived.
    func timeout(since start: Instant) -> EtcdError {
        assert(start <= now, "the request arrives in the future")
        assert(leader.knownSince.map { $0 <= now } ?? true, "the leader becomes known in the future")
        // The request arrived shortly before the leader changed, so it may have gone to the former leader.
        if let known = leader.knownSince, start < known, known - start < configuration.electionTimeout * 2 {
            return .timeoutDueToLeaderFailure
        }
        let isConnected: Bool
        switch node.leader {
        case .none: isConnected = true
        case localID:
            let voters = applier.cluster.voters
            isConnected =
                voters.count { wasConnected($0.id, at: start) } >= RaftCluster.quorum(of: voters.count)
        case let leader: isConnected = wasConnected(leader, at: start)
        }
        return isConnected ? .timeout : .timeoutDueToConnectionLost
    }

    /// Whether the connection to a member has been up since `start`.
    private func wasConnected(_ id: MemberID, at start: Instant) -> Bool {
        id == localID || peers.activity(of: id).map { $0 < start } ?? false
    }
}

// MARK: - Members

extension MemberContext {
    /// The voter to which this member should transfer its leadership. Among the connected voters it prefers a healthy
    /// disk, then the highest priority, then the longest-lived connection.
    var successor: MemberID? {
        let voters = node.configuration.voters.ids
        let reports: [(member: MemberID, report: HealthReport)] = health.reports(of: voters)
        var best: (id: MemberID, rank: (isSick: Int, lowness: Int, since: Instant))?
        for id in voters where id != localID {
            guard let since = peers.activity(of: id) else { continue }
            let report: HealthReport? = reports.first { $0.member == id }?.report
            let isSick: Bool = report.map { $0.isDiskFull || $0.isStrained } ?? health.hasPriorities
            let rank = (isSick ? 1 : 0, -Int(report?.priority ?? 0), since)
            if best.map({ rank < $0.rank }) ?? true { best = (id, rank) }
        }
        return best?.id
    }

    /// The other voters to which this member has a connection.
    var reachableVoters: [MemberID] {
        node.configuration.voters.ids.filter { $0 != localID && peers.activity(of: $0) != nil }
    }

    func memberName(_ member: MemberID) -> String { applier.cluster[member]?.name ?? "" }

    /// The version of the backend's schema; empty while it is unknown.
    var storageVersion: String {
        guard let text = try? applier.backend.get(MetaKey.storageVersion, in: .meta) else {
            return applier.backend.consistentTerm > .zero ? "3.5.0" : ""
        }
        return String(decoding: text, as: UTF8.self)
    }
}
