internal import Base
internal import MartletMemberCore
internal import MartletMembership
internal import NIOCore
internal import NIOHTTP1

/// Tells a member without peers when another cluster dials it as one of its own. Used on its event loop only.
final class ForeignCalls {
    /// How long the caller has to list its members. Without that list, the call is reported all the same.
    private static let timeout: TimeAmount = .seconds(1)

    private unowned let core: TransportCore
    /// The member IDs under which other clusters have recently called. Each is reported once.
    private var reported: [MemberID] = []
    private var isAsking: Bool = false

    init(_ core: TransportCore) { self.core = core }

    /// Checks a request for a raft stream. The caller repeats it every 100 ms, so one that is skipped is not lost.
    /// - Parameter host: The request's `Host` header, which comes from the URL under which the caller knows the member.
    func check(_ introduction: PeerIntroduction, _ header: IdentityHeader?, host: String?) {
        guard core.peers.isEmpty, !isAsking, let from = introduction.from,
            let cluster = introduction.clusterID.flatMap({ UInt64($0, radix: 16) }).map({ ClusterID($0) }),
            let expected = introduction.to.flatMap({ UInt64($0, radix: 16) }).map({ MemberID($0) }),
            !reported.contains(expected)
        else { return }
        // A caller without history has no data that this member could lack. It was probably started with wrong flags.
        if let header, header.status.stage != .history { return }
        let own = core.identity
        let namesURL = own.peerURLs.contains { PeerAddress(url: $0)?.host.lowercased() == host?.lowercased() }
        guard namesURL || cluster == own.clusterID && expected == own.localID else { return }
        reported = reported.suffix(PeerLimits.remotes) + [expected]
        isAsking = true
        SinglePeerRequest.send(
            .GET, "/members", to: introduction.peerURLs.first ?? "", through: core.connector,
            timeout: Self.timeout
        ) { [weak core] result in
            let listed = (try? result.get()).flatMap(ClusterDirectory.cluster(in:))?.members.first { $0.id == expected }
            let call = ForeignCall(member: from, cluster: cluster, expectsNewMember: listed?.clientURLs.isEmpty == true)
            core?.foreignCalls.isAsking = false
            core?.report(.calledByOtherCluster(call))
        }
    }
}
