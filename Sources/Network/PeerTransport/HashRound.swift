internal import Base
internal import MartletConnections
internal import MartletIntegrity
internal import MartletMemberCore
internal import NIOCore
internal import NIOHTTP1

/// Collects the responses when all members are asked for the hash of their keys (`/members/hashkv`).
final class HashRound {
    private var remaining: Int
    private var hashes: [PeerHash] = []
    private let finish: ([PeerHash]) -> Void

    /// - Parameters:
    ///   - count: the number of requests.
    ///   - finish: called once, when all have responded or failed; at once when `count` is 0.
    init(count: Int, finish: @escaping ([PeerHash]) -> Void) {
        remaining = count
        self.finish = finish
        if count == 0 { finish([]) }
    }

    /// Adds one member's response, or its failure to respond.
    func add(_ hash: PeerHash) {
        hashes.append(hash)
        remaining -= 1
        if remaining == 0 { finish(hashes.sorted { $0.member < $1.member }) }
    }
}

extension PeerHash {
    /// Requests a member's hash, trying its URLs one after the other. `finish` is called once, on the event loop.
    /// Format: docs/formats/peer.md.
    static func request(
        from member: MemberID, urls: [String], revision: Int64, as local: PeerIdentity,
        through connector: PeerConnector,
        timeout: TimeAmount, finish: @escaping (PeerHash) -> Void
    ) {
        request(
            from: member, urls: urls[...], revision: revision, as: local, through: connector,
            timeout: timeout, reason: "no peer URL", finish: finish)
    }

    /// - Parameter reason: the failure to report when no URL is left.
    private static func request(
        from member: MemberID, urls: ArraySlice<String>, revision: Int64, as local: PeerIdentity,
        through connector: PeerConnector, timeout: TimeAmount, reason: String, finish: @escaping (PeerHash) -> Void
    ) {
        guard let url = urls.first else { return finish(PeerHash(member: member, answer: .none(reason))) }
        let body = JSON.object([.init("revision", .number(String(revision)))]).text
        var headers = local.clusterHeaders
        headers.add(name: "Content-Type", value: "application/json")
        SinglePeerRequest.send(
            .GET, "/members/hashkv", to: url, headers: headers, body: Array(body.utf8), through: connector,
            timeout: timeout
        ) { result in
            let answer = Answer(result)
            if case .none(let reason) = answer {
                return request(
                    from: member, urls: urls.dropFirst(), revision: revision, as: local, through: connector,
                    timeout: timeout, reason: reason, finish: finish)
            }
            var state: State?
            if case .success(let response) = result {
                state = response.headers.first(name: PeerHeader.state).flatMap { State($0) }
            }
            finish(PeerHash(member: member, answer: answer, state: state))
        }
    }
}

extension PeerHash.Answer {
    init(_ result: Result<ReceivedResponse, any Error>) {
        switch result {
        case .failure(let error): self = .none(NetworkErrorText.text(error))
        case .success(let response):
            let text = String(decoding: response.body, as: UTF8.self)
            switch response.status {
            case 200:
                guard let json = try? JSON.parse(response.body),
                    let hash = MemberHash(json)
                else {
                    self = .none("invalid response")
                    return
                }
                self = .hash(hash)
            case 400 where text.contains("required revision is a future revision"): self = .futureRevision
            case 400 where text.contains("required revision has been compacted"): self = .compacted
            case 412: self = .otherCluster
            default: self = .none("unexpected http status \(response.status): \(text)")
            }
        }
    }
}

extension MemberHash {
    /// Decodes the response of `/members/hashkv`. A missing field counts as zero.
    init?(_ json: JSON) {
        guard case .object = json else { return nil }
        func number(_ value: JSON?) -> Int64? {
            guard let value else { return 0 }
            guard case .number(let text) = value else { return nil }
            return Int64(text)
        }
        guard let hash = number(json["hash"]).flatMap({ UInt32(exactly: $0) }),
            let compactRevision = number(json["compact_revision"]), let newest = number(json["header"]?["revision"])
        else { return nil }
        self.init(hash: hash, compactRevision: compactRevision, newestRevision: newest)
    }
}

extension PeerHash.State {
    /// Parses the `X-Martlet-State` header, such as `17 42 0`. The fields are the member's revision, its applied index,
    /// and 1 if it is quarantined because its data differs from the cluster's, or else 0.
    init?(_ text: String) {
        let parts = text.split(separator: " ")
        guard parts.count == 3, let revision = Int64(parts[0]), let applied = UInt64(parts[1]) else { return nil }
        self.init(revision: revision, applied: LogIndex(applied), isQuarantined: parts[2] == "1")
    }

    var text: String { "\(revision) \(applied) \(isQuarantined ? 1 : 0)" }
}

// This extension sends the requests with which members detect and repair differences between their data. Used on the
// event loop only.
extension TransportCore {
    func perform(_ work: CorruptionWork) {
        switch work {
        case .askHashes(let number, let revision, let reading):
            requestHashes(number: number, revision: revision, timeout: requestTimeout + TimeAmount(reading))
        case .reportDivergence(let member, let reading):
            reportDivergence(member, timeout: requestTimeout + TimeAmount(reading))
        case .fetchDatabase(let members): fetchDatabase(from: members[...])
        case .answerDivergenceReport(let number, let finding): divergenceReports.removeValue(forKey: number)?(finding)
        }
    }

    private func requestHashes(number: UInt64, revision: Int64, timeout: TimeAmount) {
        let round = HashRound(count: peers.count) { [weak self] hashes in
            self?.report(.corruption(.hashes(number: number, hashes)))
        }
        for peer in peers {
            PeerHash.request(
                from: peer.id, urls: peer.urls.urls, revision: revision, as: identity,
                through: connector, timeout: timeout
            ) { round.add($0) }
        }
    }

    private func reportDivergence(_ member: MemberID, timeout: TimeAmount) {
        let url = peer(member)?.urls.current ?? ""
        SinglePeerRequest.send(
            .POST, "/martlet/divergence", to: url, headers: identity.clusterHeaders, through: connector,
            timeout: timeout
        ) { [weak self] result in
            var finding: SelfCheckResult?
            if case .success(let response) = result, response.status == 200, let json = try? JSON.parse(response.body) {
                finding = json["finding"]?.string.flatMap { SelfCheckResult(rawValue: $0) }
            }
            self?.report(.corruption(.divergenceReportAnswered(member, finding)))
        }
    }

    /// Handles a peer's report that the two members' data differ.
    /// - Parameter finish: called once, with the result of this member's check of its own data. When too many reports
    ///   are waiting, the oldest gets nil, because its sender has probably given up.
    func divergenceReported(_ finish: @escaping (SelfCheckResult?) -> Void) {
        if divergenceReports.count >= PeerLimits.divergenceReports, let oldest = divergenceReports.keys.min() {
            divergenceReports.removeValue(forKey: oldest)?(nil)
        }
        lastDivergenceReport += 1
        let number = lastDivergenceReport
        divergenceReports[number] = finish
        report(.corruption(.divergenceReported(number: number)))
    }
}
