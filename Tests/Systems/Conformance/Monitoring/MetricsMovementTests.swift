import Foundation
import NIOCore
import NIOPosix
import TestSupport
import Testing

/// A metric that never changes is worse than none: whoever looks at it believes it.
@Suite(.serialized, .needsOwnProcess) struct MetricsMovementTests {
    /// Requests by the gateway's paths. Each moves something that the others do not.
    private static let workload = [
        ("kv/put", #"{"key":"YQ==","value":"YQ=="}"#),
        ("kv/range", #"{"key":"YQ=="}"#),
        (
            "kv/txn",
            #"{"success":[{"request_put":{"key":"Yg==","value":"YQ=="}},{"request_put":{"key":"Yw==","value":"YQ=="}}]}"#
        ),
        ("kv/deleterange", #"{"key":"Yg=="}"#),
        ("lease/grant", #"{"TTL":1,"ID":7}"#),
        ("lease/grant", #"{"TTL":600,"ID":8}"#),
        ("lease/keepalive", #"{"ID":8}"#),
        ("lease/revoke", #"{"ID":8}"#),
        ("maintenance/hash", "{}"), ("maintenance/hashkv", "{}"),
        ("kv/compaction", #"{"revision":5,"physical":true}"#),
        ("maintenance/snapshot", "{}"), ("maintenance/defragment", "{}"),
        ("auth/role/add", #"{"name":"r"}"#),
        ("maintenance/alarm", #"{"action":"ACTIVATE","memberID":"1","alarm":"NOSPACE"}"#),
    ]

    /// What such a workload leaves alone.
    private static let still: Set<String> = [
        // Facts.
        "etcd_cluster_version", "etcd_server_version", "etcd_server_id", "etcd_server_has_leader",
        "etcd_server_is_leader", "etcd_server_is_learner", "etcd_server_quota_backend_bytes",
        "etcd_network_known_peers", "os_fd_limit", "process_max_fds", "process_start_time_seconds",
        "process_virtual_memory_max_bytes", "promhttp_metric_handler_requests_in_flight",
        "martlet_server_leader_priority", "martlet_server_max_learners", "martlet_build_info",
        "martlet_cluster_identity",
        // Faults.
        "etcd_server_heartbeat_send_failures_total", "etcd_server_proposals_failed_total",
        "etcd_server_read_indexes_failed_total", "etcd_server_slow_apply_total", "etcd_server_slow_read_indexes_total",
        "martlet_divergences_found_total", "martlet_server_quarantined", "martlet_disk_full",
        "martlet_disk_refusing_clients", "martlet_disk_stall_seconds", "martlet_server_commit_stalled",
        "martlet_server_slow_leader_transfers_total", "martlet_tls_reloads_failing",
        "martlet_requests_refused_total", "martlet_change_wait_seconds", "martlet_auth_missing",
        "martlet_backend_damaged",
        // Those of --quota-policy=reserve.
        "martlet_quota_reserve_bytes", "martlet_quota_refused_total", "martlet_quota_compactions_total",
        "martlet_quota_filling_prefix_bytes",
        // Those of tenants, which `TenantInspectionTests` moves.
        "martlet_tenants", "martlet_tenants_ignored",
        // Those of a peer port with TLS, which `PeerPortTests` moves.
        "martlet_tls_peer_port_admits_clients", "martlet_tls_peer_certificate_refused",
        // Moments.
        "etcd_debugging_mvcc_slow_watcher_total", "etcd_mvcc_db_open_read_transactions",
        "etcd_server_proposals_pending", "etcd_server_snapshot_apply_in_progress_total", "martlet_disk_backlog_bytes",
        // What needs other members, thousands of entries or an hour.
        "etcd_server_leader_changes_seen_total", "etcd_server_learner_promote_successes", "martlet_effects_index",
        "etcd_snap_db_fsync_duration_seconds", "etcd_snap_db_save_total_duration_seconds",
        "martlet_effects_comparisons_total", "martlet_server_corruption_checks_total",
        "martlet_server_priority_transfers_total",
        // Of the system: memory may have been there before, and a container's network may carry nothing.
        "process_virtual_memory_bytes", "process_network_receive_bytes_total", "process_network_transmit_bytes_total",
    ]

    private func samples(_ page: MetricsScrape) -> [String: [String: Double]] {
        var families: [String: [String: Double]] = [:]
        for (sample, value) in page.samples {
            let name = String(sample.prefix { $0 != "{" })
            let family = page.families.keys.first { name == $0 || name == $0 + "_count" }
            if let family { families[family, default: [:]][sample] = value }
        }
        return families
    }

    @Test("Each family moves with what it counts") func eachMoves() async throws {
        guard let program = Programs.martlet(for: "metrics that move") else { return }
        try await withServer(program, arguments: ["--snapshot-count", "10"]) { server in
            let port = server.options.clientPort
            let before = samples(try await MetricsScrape(of: server))
            _ = try await RawHTTP.ask("GET", "/health", port: port)
            let watch = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
                .connect(host: "127.0.0.1", port: port).get()
            let create = #"{"create_request":{"key":"YQ==","start_revision":"2"}}"#
            let request = "POST /v3/watch HTTP/1.1\r\nHost: a\r\nContent-Length: \(create.utf8.count)\r\n\r\n\(create)"
            try await watch.writeAndFlush(ByteBuffer(string: request)).get()
            let large = String(repeating: "QUFB", count: 100_000)
            for (path, body) in [("kv/put", #"{"key":"bA==","value":"\#(large)"}"#)] + Self.workload {
                let answer = try await RawHTTP.ask(
                    "POST", "/v3/\(path)", port: port, headers: [("Grpc-Metadata-Martlet-Max-Staleness-Ms", "600000")],
                    body: Array(body.utf8))
                #expect(answer?.status == 200, "\(path): \(answer?.body ?? "")")
            }
            for path in ["/health", "/readyz"] { _ = try await RawHTTP.ask("GET", path, port: port) }
            // The short lease ends, and the backend commits.
            _ = try await becomesTrue {
                let leases = try await RawHTTP.ask("POST", "/v3/lease/leases", port: port, body: Array("{}".utf8))
                return leases?.body.contains(#""ID""#) == false
            }
            var (after, unmoved) = (before, [String]())
            _ = try await becomesTrue {
                after = samples(try await MetricsScrape(of: server))
                unmoved = after.keys.filter { before[$0] == after[$0] && !Self.still.contains($0) }
                return unmoved.isEmpty
            }
            let gone = Self.still.subtracting(after.keys)
            #expect(gone.isEmpty, "listed, and not on the page: \(gone.sorted())")
            #expect(unmoved.isEmpty, "\(unmoved.sorted())")
            let compressed = try await RawHTTP.ask(
                "GET", "/metrics", port: port, headers: [("Accept-Encoding", "deflate, gzip;q=0.5")])
            #expect(compressed?.headers["content-encoding"] == "gzip")
            try await watch.close().get()
            print("metrics: \(after.count - unmoved.count) of \(after.count) families moved or need not")
        }
    }
}
