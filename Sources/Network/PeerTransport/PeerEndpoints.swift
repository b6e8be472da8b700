internal import Base
internal import MartletEtcdProto
internal import MartletIntegrity
package import MartletMemberCore
internal import MartletMembership
internal import NIOCore
internal import NIOHTTP1
internal import Platform

/// A complete response to a peer.
struct PeerResponse {
    var status: Int
    var headers: [(String, String)]
    var body: [UInt8]

    init(_ status: Int, _ headers: [(String, String)], _ body: String) {
        self.init(status, headers, bytes: Array(body.utf8))
    }

    init(_ status: Int, _ headers: [(String, String)], bytes body: [UInt8]) {
        self.status = status
        self.headers = headers
        self.body = body
    }

    /// Creates a response with the cluster ID header and no body.
    init(_ status: Int, clusterID: ClusterID) {
        self.init(status, [(PeerHeader.clusterID, clusterID.description)], "")
    }

    /// Creates a plain-text response, and appends a newline to the text.
    static func text(_ status: Int, _ text: String) -> PeerResponse {
        PeerResponse(
            status, [("Content-Type", "text/plain; charset=utf-8"), ("X-Content-Type-Options", "nosniff")], text + "\n")
    }

    static func json(_ status: Int, _ text: String) -> PeerResponse {
        PeerResponse(status, [("Content-Type", "application/json")], text)
    }

    init(_ refusal: PeerRefusal, clusterID: ClusterID) {
        self = .text(refusal.status, refusal.text)
        switch refusal {
        case .notFound: return
        case .methodNotAllowed(let allow):
            headers.append(("Allow", allow))
            return
        case .forbidden(let reason): self = .json(refusal.status, JSON.object([.init("message", .string(reason))]).text)
        default: break
        }
        addClusterID(clusterID)
    }

    mutating func addClusterID(_ clusterID: ClusterID) { headers.append((PeerHeader.clusterID, clusterID.description)) }
}

/// Serves the HTTP requests from peers that carry no raft messages, such as `/members` and `/version`. Used on its
/// event loop only.
final class PeerEndpoints {
    private unowned let core: TransportCore
    let memberClient: MemberClient

    init(_ core: TransportCore) {
        self.core = core
        memberClient = MemberClient(core)
    }

    /// - Parameters:
    ///   - isAwaited: whether the peer is still connected.
    ///   - respond: called once, on the event loop.
    func serve(
        _ route: PeerRoute, _ head: HTTPRequestHead, body: [UInt8], isAwaited: @escaping () -> Bool = { true },
        respond: @escaping (PeerResponse) -> Void
    ) {
        switch route {
        case .probing:
            let now = RFC3339.text(milliseconds: core.clock.unixMilliseconds())
            var response = PeerResponse(
                200, [("Content-Type", "text/plain; charset=utf-8")], #"{"OK":true,"Now":"\#(now)"}"# + "\n")
            if head.headers.first(name: PeerHeader.checksums) == ChecksumHeader.request {
                response.headers.append((PeerHeader.checksums, core.checksumHeader.text))
            }
            if let header = core.identity.header { response.headers.append((PeerHeader.identity, header.text)) }
            respond(response)
            if let id = PeerIntroduction({ head.headers.first(name: $0) }).from { core.probeRequested(by: id) }
        case .version: version(respond)
        case .members: members(respond)
        case .report: report(respond)
        case .promote(let id): promote(id, respond)
        case .hashKV: hashKV(head, body, isAwaited, respond)
        case .divergence: divergence(head, respond)
        case .downgradeEnabled: downgradeEnabled(respond)
        case .leases, .leasesInternal: lease(route, head, body, respond)
        case .pipeline, .stream, .snapshot, .database: preconditionFailure("\(route) has its own handler")
        }
    }

    private func report(_ respond: @escaping (PeerResponse) -> Void) {
        let received: [JSON.Member] = core.peers.map { .init("\($0.id)", .string("\($0.metrics.receivedBytes)")) }
        memberClient.statistics { statistics in
            guard let fields = statistics?.report.members else {
                return respond(.text(500, "the member does not respond"))
            }
            respond(.json(200, JSON.object(fields + [.init("received_bytes", .object(received))]).text))
        }
    }

    private func version(_ respond: @escaping (PeerResponse) -> Void) {
        let version = core.identity.version
        memberClient.statistics { statistics in
            let cluster = statistics?.clusterVersion ?? ""
            let storage = statistics?.storageVersion ?? ""
            respond(
                .json(
                    200,
                    JSON.object([
                        .init("etcdserver", .string(version.description)),
                        .init("etcdcluster", .string(cluster.isEmpty ? "not_decided" : cluster)),
                        .init("storage", .string(storage.isEmpty ? "unknown" : storage)),
                    ]).text))
        }
    }

    private func members(_ respond: @escaping (PeerResponse) -> Void) {
        let clusterID = core.identity.clusterID
        let isRestricted: Bool = core.admission?.isRecorded ?? false
        memberClient.statistics { statistics in
            guard let statistics else { return respond(.text(500, "the member does not respond")) }
            var response = PeerResponse.json(200, PeerMemberList.text(statistics.members) + "\n")
            if isRestricted { response.headers.append((PeerHeader.membersOnly, "1")) }
            response.addClusterID(clusterID)
            respond(response)
        }
    }

    /// Promotes a learner for a client of another member. The request succeeds only on the leader.
    func promote(_ text: String, _ respond: @escaping (PeerResponse) -> Void) {
        let clusterID = core.identity.clusterID
        let respond = { (response: PeerResponse) in
            var response = response
            response.addClusterID(clusterID)
            respond(response)
        }
        guard let id = UInt64(text) else { return respond(.text(404, "member \(text) not found in cluster")) }
        memberClient.send(.memberPromote(MemberID(id), forwarded: true)) { [memberClient] error in
            switch error {
            case nil:
                memberClient.statistics { respond(.json(200, PeerMemberList.text($0?.members ?? []) + "\n")) }
            case .memberNotFound?: respond(.text(404, "membership: ID not found"))
            case .memberNotLearner?: respond(.text(412, "membership: can only promote a learner member"))
            case .learnerNotReady?: respond(.text(412, EtcdError.learnerNotReady.message))
            case .timeout?: respond(.text(408, "context deadline exceeded"))
            default: respond(.json(500, #"{"message":"Internal Server Error"}"#))
            }
        }
    }

    private func hashKV(
        _ head: HTTPRequestHead, _ body: [UInt8], _ isAwaited: @escaping () -> Bool,
        _ respond: @escaping (PeerResponse) -> Void
    ) {
        if let id = head.headers.first(name: PeerHeader.clusterID), id != core.identity.clusterID.description {
            return respond(PeerResponse(.clusterIDMismatch, clusterID: core.identity.clusterID))
        }
        guard let revision = Self.revision(in: body) else {
            return respond(.text(400, "error unmarshalling request"))
        }
        memberClient.hash(atRevision: revision, isAwaited: isAwaited) { [memberClient, core] result in
            var response: PeerResponse
            switch result {
            case .success(let hash):
                response = .json(200, hash.json(of: core.identity.localID).text)
                response.addClusterID(core.identity.clusterID)
            case .failure(let error):
                let prefix = "etcdserver: "
                let text =
                    error.message.hasPrefix(prefix) ? String(error.message.dropFirst(prefix.count)) : error.message
                response = .text(400, text)
            }
            memberClient.statistics { statistics in
                if let statistics {
                    let state = PeerHash.State(
                        revision: statistics.revision, applied: statistics.appliedIndex,
                        isQuarantined: statistics.quarantine != nil)
                    response.headers.append((PeerHeader.state, state.text))
                }
                respond(response)
            }
        }
    }

    /// Returns the revision in the JSON body of a `/members/hashkv` request, or 0 if it has none. Returns nil if the
    /// body is malformed.
    private static func revision(in body: [UInt8]) -> Int64? {
        guard let json = try? JSON.parse(body) else { return nil }
        switch json {
        case .null: return 0
        case .object: break
        default: return nil
        }
        switch json["revision"] {
        case nil, .null?: return 0
        case .number(let text)?: return Int64(text)
        default: return nil
        }
    }

    /// Gets a copy of the database to send to another member.
    /// - Parameter finish: called once, on the event loop.
    func database(finish: @escaping (Result<BackendSnapshot, EtcdError>) -> Void) {
        memberClient.snapshot(finish: finish)
    }

    private func divergence(_ head: HTTPRequestHead, _ respond: @escaping (PeerResponse) -> Void) {
        guard head.headers.first(name: PeerHeader.clusterID) == core.identity.clusterID.description else {
            return respond(PeerResponse(.clusterIDMismatch, clusterID: core.identity.clusterID))
        }
        core.divergenceReported { finding in
            guard let finding else { return respond(.text(408, "the member does not respond")) }
            respond(.json(200, JSON.object([.init("finding", .string(finding.rawValue))]).text))
        }
    }

    private func downgradeEnabled(_ respond: @escaping (PeerResponse) -> Void) {
        let clusterID = core.identity.clusterID
        memberClient.send(.probe(linearizable: true)) { [memberClient] error in
            if let error { return respond(.text(500, "failed linearized read: \(error.message)")) }
            memberClient.statistics { statistics in
                guard let statistics else { return respond(.text(500, "the member does not respond")) }
                respond(
                    PeerResponse(
                        200, [("Content-Type", "text/plain"), (PeerHeader.clusterID, clusterID.description)],
                        statistics.isDowngrading ? "true" : "false"))
            }
        }
    }
}

/// Converts the leader's response to a forwarded learner promotion into the error for the client, if any.
enum PromotionResponse {
    static func error(status: Int, body: [UInt8]) -> EtcdError? {
        let text = String(decoding: body, as: UTF8.self)
        switch status {
        case 200: return nil
        case 404: return .memberNotFound
        case 408: return .timeout
        case 412: return text.contains("in sync with leader") ? .learnerNotReady : .memberNotLearner
        default: return EtcdError(.unknown, "member promote: unknown error(\(text))")
        }
    }
}

/// Formats the member list as the JSON that peers exchange.
package enum PeerMemberList {
    package static func text(_ members: [MemberStatistics.Member]) -> String {
        JSON.array(
            members.map { member in
                var fields: [JSON.Member] = [
                    .init("id", .number(String(member.id.rawValue))),
                    .init("peerURLs", .array(member.peerURLs.map(JSON.string))),
                ]
                if member.isLearner { fields.append(.init("isLearner", .bool(true))) }
                if !member.name.isEmpty { fields.append(.init("name", .string(member.name))) }
                if !member.clientURLs.isEmpty {
                    fields.append(.init("clientURLs", .array(member.clientURLs.map(JSON.string))))
                }
                return .object(fields)
            }
        ).text
    }
}
