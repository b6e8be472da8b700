package import Base
package import MartletIntegrity
package import MartletMemberCore
package import MartletMembership
package import MartletTLS
package import NIOCore
internal import NIOHTTP1

/// Queries the members of a cluster before the local member has started.
package struct ClusterDirectory: Sendable {
    private let connector: PeerConnector
    private let timeout: TimeAmount

    /// - Parameters:
    ///   - timeout: how long to wait for the response of each member.
    ///   - tls: the TLS configuration for members with `https` URLs.
    ///   - source: the local address of the connections, or nil to let the system choose.
    package init(eventLoop: any EventLoop, timeout: Duration, tls: ClientTLS? = nil, source: SocketAddress? = nil) {
        connector = PeerConnector(eventLoop: eventLoop, dialTimeout: TimeAmount(timeout), tls: tls, source: source)
        self.timeout = TimeAmount(timeout)
    }

    /// The cluster as described by the first member that responds; nil when none does.
    package func cluster(at urls: [String]) async -> JoinedCluster? {
        for url in urls {
            if let cluster = await get("/members", from: url).flatMap(Self.cluster(in:)) { return cluster }
        }
        return nil
    }

    /// Returns those of `members` that are running in `cluster`. A member counts if one of its peer URLs answers with
    /// that cluster ID, and with a member list that includes the member. It also counts if it answers with that ID
    /// that this member's certificate is no member's, as it does after this member's removal. All requests are sent at
    /// the same time.
    package func running(_ members: [ClusterMember], in cluster: ClusterID) -> EventLoopFuture<[ClusterMember]> {
        let answers: [EventLoopFuture<MemberID?>] = members.flatMap { member in
            member.peerURLs.map { url in
                request("/members", from: url).map { response in
                    if response?.status == PeerRefusal.notMemberCertificate.status,
                        response?.headers.first(name: PeerHeader.clusterID) == cluster.description
                    {
                        return member.id
                    }
                    guard let found = response.flatMap(Self.cluster(in:)), found.id == cluster else { return nil }
                    return found.members.first { $0.id == member.id }?.id
                }
            }
        }
        return EventLoopFuture.whenAllSucceed(answers, on: connector.eventLoop).map { ids in
            members.filter { ids.contains($0.id) }
        }
    }

    static func cluster(in response: ReceivedResponse) -> JoinedCluster? {
        guard response.status == 200, let text = response.headers.first(name: PeerHeader.clusterID),
            let id = UInt64(text, radix: 16), let members = Self.members(response.body), !members.isEmpty
        else { return nil }
        return JoinedCluster(id: ClusterID(id), members: members)
    }

    private static func members(_ body: [UInt8]) -> [ClusterMember]? {
        guard let document = try? JSON.parse(body) else { return nil }
        return try? document.array?.map { try ClusterMember($0) }
    }

    /// Checks that this binary supports the cluster version that the other members report.
    /// - Throws: `IncompatibleCluster` if it does not, or if no member responds.
    package func checkCompatibility(
        with cluster: JoinedCluster, version: SemanticVersion, except own: [String]
    ) async throws(IncompatibleCluster) {
        let own = own.sorted()
        var hasResponse = false
        for member in cluster.members where member.peerURLs.sorted() != own {
            for url in member.peerURLs {
                guard let response = await get("/version", from: url), response.status == 200,
                    let document = try? JSON.parse(response.body), let text = document["etcdcluster"]?.string
                else { continue }
                hasResponse = true
                // A cluster that has not decided its version yet is accepted, like one of the oldest version.
                guard let theirs = SemanticVersion(ofPeer: text) else { break }
                if version.isOlder(than: theirs) || theirs.isOlder(than: Self.oldestVersion) {
                    throw IncompatibleCluster(version: text)
                }
                break
            }
        }
        if !hasResponse { throw IncompatibleCluster(version: nil) }
    }

    /// Whether a member responds at all.
    package func reaches(_ member: ClusterMember) async -> Bool {
        for url in member.peerURLs where await get("/version", from: url) != nil { return true }
        return false
    }

    /// Asks all `members` at once for the hash of their keys at `revision`, and returns the responses ordered by member
    /// ID.
    package func hashes(
        of members: [ClusterMember], atRevision revision: Int64, as local: PeerIdentity
    ) async -> [PeerHash] {
        let promise = connector.eventLoop.makePromise(of: [PeerHash].self)
        connector.eventLoop.execute { [connector, timeout] in
            let round = HashRound(count: members.count) { promise.succeed($0) }
            for member in members {
                PeerHash.request(
                    from: member.id, urls: member.peerURLs, revision: revision, as: local, through: connector,
                    timeout: timeout
                ) { round.add($0) }
            }
        }
        return (try? await promise.futureResult.get()) ?? []
    }

    private static let oldestVersion = SemanticVersion(major: 3, minor: 0)

    private func get(_ path: String, from url: String) async -> ReceivedResponse? {
        try? await request(path, from: url).get()
    }

    /// - Returns: nil if there is no response in time.
    private func request(_ path: String, from url: String) -> EventLoopFuture<ReceivedResponse?> {
        let promise = connector.eventLoop.makePromise(of: ReceivedResponse?.self)
        connector.eventLoop.execute { [connector, timeout] in
            SinglePeerRequest.send(.GET, path, to: url, through: connector, timeout: timeout) { result in
                promise.succeed(try? result.get())
            }
        }
        return promise.futureResult
    }
}

/// The error for a cluster whose version this binary does not support.
package struct IncompatibleCluster: Error, CustomStringConvertible {
    /// The cluster's version, or nil if no member has responded.
    package var version: String?

    package var description: String {
        "incompatible with current running cluster"
            + (version.map { " (its version is \($0)); first \(ServerVersion.downgradeAdvice)" } ?? "")
    }
}
