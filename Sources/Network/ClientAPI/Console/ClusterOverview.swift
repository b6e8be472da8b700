internal import Base
internal import FoundationEssentials
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletHTTP2
internal import MartletMemberCore
internal import MartletUsage
internal import NIOCore
internal import SwiftProtobuf

/// Builds the cluster overview that the web console shows. A caller who may call `Status` and list the members gets all
/// of it. Other callers get only what `/metrics` already makes public. They are not refused, because no user can log in
/// while the cluster has no quorum.
struct ClusterOverview {
    static let path: String = "/martlet/v1/cluster"
    /// How long to wait for the member to check the caller's permissions. A member that is still catching up delays the
    /// check, and the web console should show that state rather than wait.
    private static let authorizationTimeout: TimeAmount = .milliseconds(500)

    private let member: MemberStatistics
    private let calls: CallCounters
    private let servesClients: Bool
    /// The error from the check of the caller's permissions, or nil if it passed. After an error, the web console gets
    /// only the figures that `/metrics` makes public anyway.
    private let refusal: EtcdError?
    private var reports: [MemberID: JSON] = [:]
    /// The key prefix that is using up the space of a store near its quota. It is set only if the caller may read the
    /// keys under that prefix.
    private var filling: ReserveStatistics.Prefix?

    static func make(
        for credentials: CallCredentials, of origin: CallOrigin, on service: CallService<ServerConnection>,
        _ fetchPeerReports: Console.PeerReportFetcher?, end: @escaping (Result<JSON, EtcdError>) -> Void
    ) {
        service.ask(.status, for: credentials, within: authorizationTimeout) { answer, _ in
            let refusal: EtcdError? = answer.error
            if let refusal, refusal.isRefusal, refusal != .userEmpty {
                service.observation?.audit?.record(refusal: refusal, path: path, of: origin)
            }
            let reports: EventLoopPromise<[MemberID: JSON]> = service.eventLoop.makePromise()
            if refusal == nil, let fetchPeerReports {
                fetchPeerReports { reports.succeed($0) }
            } else {
                reports.succeed([:])
            }
            // Continue in a new event-loop task, because `service` must not be called while it is delivering a
            // response.
            service.eventLoop.assumeIsolated().execute {
                let parts = service.statistics().and(service.callCounters()).and(reports.futureResult)
                parts.assumeIsolated().whenComplete { result in
                    guard case .success(((let member?, let calls), let reports)) = result else {
                        return end(.failure(.timeout))
                    }
                    var overview: ClusterOverview = ClusterOverview(
                        member: member, calls: calls, servesClients: service.member.servesClients, refusal: refusal)
                    overview.reports = reports
                    guard refusal == nil, let filling = member.reserve.filling else {
                        return end(.success(overview.json))
                    }
                    service.checkRead(ofPrefix: filling.key, for: credentials, within: authorizationTimeout) {
                        mayRead in
                        if mayRead { overview.filling = filling }
                        end(.success(overview.json))
                    }
                }
            }
        }
    }

    private init(member: MemberStatistics, calls: CallCounters, servesClients: Bool, refusal: EtcdError?) {
        self.member = member
        self.calls = calls
        self.servesClients = servesClients
        self.refusal = refusal
    }

    private var json: JSON {
        let alarms: [JSON] = member.alarms.map {
            .fields(["member": .string("\($0.member)"), "kind": .string($0.kind.name)])
        }
        return .fields([
            "access": .string(refusal.map { $0.isRefusal ? "refused" : "undecided" } ?? "granted"),
            "id": .string("\(member.memberID)"), "serves_clients": .bool(servesClients),
            "has_leader": .bool(member.hasLeader), "is_leader": .bool(member.isLeader),
            "seconds_without_leader": member.timeWithoutLeader.map { .integer($0.components.seconds) } ?? .null,
            "is_quarantined": .bool(member.quarantine != nil), "alarms": .array(alarms),
            "members": .array(member.members.map(describe)), "revision": .string("\(member.revision)"),
            "compact_revision": .string("\(member.compactRevision)"), "keys": .integer(member.keys),
            "size": .integer(member.databaseSize), "size_in_use": .integer(member.databaseSizeInUse),
            "quota": .integer(member.quota), "reserve": .integer(member.reserve.size), "filling_prefix": fillingPrefix,
            "watches": .integer(calls.watches.watchers),
            "reads": describe(durations(of: [.range])), "writes": describe(durations(of: [.put, .deleteRange, .txn])),
            "syncs": describe(member.walFsync),
        ])
    }

    private var fillingPrefix: JSON {
        guard let filling else { return .null }
        return .fields(["name": .string(filling.name), "bytes": .integer(filling.bytes)])
    }

    private func describe(_ entry: MemberStatistics.Member) -> JSON {
        let isLocal: Bool = entry.id == member.memberID
        let isConnected: Bool = isLocal || member.network.peers.contains { $0.id == entry.id && $0.isActive == true }
        guard refusal == nil else {
            return .fields(["id": .string("\(entry.id)"), "is_connected": .bool(isConnected)])
        }
        return .fields([
            "id": .string("\(entry.id)"), "is_connected": .bool(isConnected), "name": .string(entry.name),
            "is_learner": .bool(entry.isLearner), "peer_urls": .array(entry.peerURLs.map(JSON.string)),
            "client_urls": .array(entry.clientURLs.map(JSON.string)),
            "report": isLocal ? member.report : reports[entry.id] ?? .null,
        ])
    }

    private func durations(of methods: [Method]) -> Histogram {
        var sum: Histogram = calls.requests(methods[0], succeeded: true)
        for method in methods.dropFirst() { sum.merge(calls.requests(method, succeeded: true)) }
        return sum
    }

    private func describe(_ histogram: Histogram) -> JSON {
        .fields([
            "bounds": .array(histogram.bounds.map { .number("\($0)") }),
            "counts": .array(histogram.counts.map { .integer($0) }), "sum": .number("\(histogram.sum)"),
        ])
    }
}

extension CallService {
    /// Checks whether a client may read all keys with a prefix, without reading them. The range goes into the branch of
    /// a transaction that is not taken, because permissions are checked for both branches.
    fileprivate func checkRead(
        ofPrefix prefix: [UInt8], for credentials: CallCredentials, within timeout: TimeAmount,
        _ receive: @escaping (Bool) -> Void
    ) {
        let range: Etcdserverpb_RangeRequest = .with {
            $0.key = Data(prefix.isEmpty ? [0] : prefix)
            $0.rangeEnd = Data(KeyListing.end(of: prefix) ?? [0])
            $0.serializable = true
        }
        let txn: Etcdserverpb_TxnRequest = .with { $0.failure = [.with { $0.requestRange = range }] }
        guard let bytes: [UInt8] = try? txn.serializedBytes() else { return receive(false) }
        // Submit in a new event-loop task: the caller may be handling a response from the member, and no request may be
        // submitted during that.
        eventLoop.assumeIsolated().execute {
            self.ask(.txn(bytes, .serializableRead), for: credentials, within: timeout) { answer, _ in
                receive(answer.error == nil)
            }
        }
    }
}
