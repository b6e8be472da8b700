internal import Base
internal import MartletMemberCore

/// The traffic counters of one peer, or of a node that is not a known member yet. All connections of that node share
/// one instance, which is kept when the node becomes a peer. Used on the transport's event loop only.
final class PeerMetrics {
    var value: NetworkStatistics.Peer

    init(_ id: MemberID) { value = NetworkStatistics.Peer(id) }
}
