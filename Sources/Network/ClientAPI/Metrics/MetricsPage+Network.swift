internal import Base
internal import MartletMemberCore
internal import MartletPrometheus

/// This extension adds the `etcd_network_*` metrics about the other members.
extension MetricsPage {
    func addPeers(to out: inout MetricsText) {
        let peers = member.network.peers
        func labels(_ peer: NetworkStatistics.Peer) -> [(String, String)] {
            [("Local", "\(member.memberID)"), ("Remote", "\(peer.id)")]
        }
        for peer in peers {
            guard let isActive = peer.isActive else { continue }
            out.gauge("etcd_network_active_peers", "1 for each reachable peer.", isActive ? 1 : 0, labels(peer))
        }
        for peer in peers where peer.isActive != nil {
            out.counter(
                "etcd_network_disconnected_peers_total", "Times that a peer became unreachable.", peer.disconnections,
                labels(peer))
        }
        let withUnknown =
            peers + (member.network.unknownSenders.receivedBytes > 0 ? [member.network.unknownSenders] : [])
        for peer in withUnknown {
            out.counter(
                "etcd_network_peer_received_bytes_total", "Bytes received from a peer.", peer.receivedBytes,
                [("From", "\(peer.id)")])
        }
        for peer in peers {
            out.counter(
                "etcd_network_peer_received_failures_total", "Messages from a peer that were not accepted.",
                peer.receiveFailures, [("From", "\(peer.id)")])
        }
        for peer in peers {
            out.histogram(
                "etcd_network_peer_round_trip_time_seconds", "Round-trip times of probes.", peer.roundTrips,
                [("To", "\(peer.id)")])
        }
        for peer in peers {
            guard let difference = peer.clockDifference else { continue }
            out.gauge(
                "martlet_network_peer_clock_difference_seconds", "Seconds by which this clock is ahead of a peer's.",
                difference, [("To", "\(peer.id)")])
        }
        for peer in peers {
            out.counter(
                "etcd_network_peer_sent_bytes_total", "Bytes sent to a peer.", peer.sentBytes, [("To", "\(peer.id)")])
        }
        for peer in peers {
            out.counter(
                "etcd_network_peer_sent_failures_total", "Messages to a peer that were dropped.", peer.sendFailures,
                [("To", "\(peer.id)")])
        }
        addSnapshots("send", of: peers.map { Direction($0.snapshotsSent, "To", "\($0.id)") }, to: &out)
        let unknownSenders = Direction(
            member.network.unknownSenders.snapshotsReceived, "From", "UNKNOWN_SNAPSHOT_SENDER")
        let senders = peers.map { Direction($0.snapshotsReceived, "From", "\($0.id)") }
        addSnapshots("receive", of: senders + [unknownSenders], to: &out)
        out.histogram(
            "etcd_snap_db_fsync_duration_seconds", "Time to sync a leader's database.", member.network.databaseSyncs)
        let received = (senders + [unknownSenders]).map(\.snapshots.durations)
        out.histogram(
            "etcd_snap_db_save_total_duration_seconds", "Time to receive and save a leader's database.",
            received.dropFirst().reduce(into: received[0]) { $0.merge($1) })
    }

    /// The statistics of the snapshots sent to or received from one peer, with the label that names the peer.
    private struct Direction {
        var snapshots: NetworkStatistics.Snapshots
        var labels: [(String, String)]

        init(_ snapshots: NetworkStatistics.Snapshots, _ label: String, _ peer: String) {
            self.snapshots = snapshots
            labels = [(label, peer)]
        }
    }

    /// Adds the snapshot transfer metrics for one direction. `way` is `send` or `receive`.
    private func addSnapshots(
        _ way: String, of peers: [Direction], to out: inout MetricsText
    ) {
        let used = peers.filter(\.snapshots.hasBegun)
        for direction in used {
            out.counter(
                "etcd_network_snapshot_\(way)_failures", "Database snapshots that failed.", direction.snapshots.failed,
                direction.labels)
        }
        for direction in used {
            out.gauge(
                "etcd_network_snapshot_\(way)_inflights_total", "Database snapshots in progress.",
                Double(direction.snapshots.inFlight), direction.labels)
        }
        for direction in used {
            out.counter(
                "etcd_network_snapshot_\(way)_success", "Database snapshots that arrived.",
                direction.snapshots.succeeded, direction.labels)
        }
        for direction in used {
            out.histogram(
                "etcd_network_snapshot_\(way)_total_duration_seconds", "Time to transfer a database snapshot.",
                direction.snapshots.durations, direction.labels)
        }
    }
}
