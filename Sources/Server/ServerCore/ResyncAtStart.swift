internal import Base
internal import Logging
internal import MartletConnections
internal import MartletMemberCore
internal import MartletMemberRuntime
internal import MartletMembership
internal import MartletPeerTransport

/// Implements `--resync-corrupt-member` for a member whose database is too damaged to be opened. It fetches another
/// member's database before the member starts.
struct ResyncAtStart {
    /// How long to retry fetching a database, because the other members may be starting too.
    private static let timeout: Duration = .seconds(30)

    let member: DamagedMember
    let transport: RaftTransport
    let directory: ClusterDirectory
    let logger: Logger

    /// - Parameter damage: why the member could not start.
    /// - Throws: `damage`, extended by the reason why no database could be fetched. The directory is then unchanged.
    func run(as identity: PeerIdentity, after damage: MemberError) async throws {
        guard !member.peerURLs.isEmpty else { throw damage }
        logger.error("the database file is damaged; fetching another member's", metadata: ["reason": "\(damage)"])
        let deadline: ContinuousClock.Instant = .now + Self.timeout
        while let obstacle = await attempt(as: identity) {
            guard ContinuousClock.now < deadline else {
                throw MemberError(.corruption, "cannot resynchronise: \(obstacle); \(damage)")
            }
            try await Task.sleep(for: .seconds(2))
        }
        logger.info("replaced the damaged database file by another member's")
    }

    /// Tries to fetch and install a database from each other member in turn.
    /// - Returns: why no member provided a database, or nil on success.
    private func attempt(as identity: PeerIdentity) async -> String? {
        var others: [ClusterMember] = []
        for url in member.peerURLs where others.isEmpty {
            guard let cluster = await directory.cluster(at: [url]), cluster.id == member.clusterID else { continue }
            guard cluster.members.contains(where: { $0.id == member.memberID }) else {
                return "the cluster has removed this member"
            }
            others = cluster.members.filter { $0.id != member.memberID }
        }
        var obstacle: String = "no other member answers at \(member.peerURLs.joined(separator: ","))"
        for other in others {
            for url in other.peerURLs {
                do {
                    let path: String = try await transport.fetchDatabase(from: other.id, at: url, for: identity)
                    try member.replaceDatabase(by: path)
                    return nil
                } catch {
                    obstacle = "the database of member \(other.id): \(NetworkErrorText.text(error))"
                }
            }
        }
        return obstacle
    }
}
