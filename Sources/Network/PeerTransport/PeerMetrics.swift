internal import Base
internal import MartletMemberCore

/// Traffic counters of one peer, or of a sender that is not a peer yet. Shared by everything that counts for it, and
/// kept when the sender becomes a peer. Used on the transport's event loop only.
final class PeerMetrics {
    var value: NetworkStatistics.Peer

    init(_ id: MemberID) { value = NetworkStatistics.Peer(id) }
}
