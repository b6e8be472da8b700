import Foundation
import TestSupport
import Testing

/// Alert rules and dashboards read metrics that exist: our own in `deploy`, and those of etcd's monitoring mixin.
@Suite(.serialized, .needsOwnProcess) struct MonitoringTests {
    /// What the alert rules and the dashboard of etcd 3.7's mixin read.
    private static let mixin: Set = [
        "etcd_disk_backend_commit_duration_seconds", "etcd_disk_wal_fsync_duration_seconds",
        "etcd_mvcc_db_total_size_in_bytes", "etcd_mvcc_db_total_size_in_use_in_bytes",
        "etcd_network_client_grpc_received_bytes_total", "etcd_network_client_grpc_sent_bytes_total",
        "etcd_network_peer_received_bytes_total", "etcd_network_peer_round_trip_time_seconds",
        "etcd_network_peer_sent_bytes_total", "etcd_network_peer_sent_failures_total", "etcd_server_has_leader",
        "etcd_server_leader_changes_seen_total", "etcd_server_proposals_failed_total",
        "etcd_server_quota_backend_bytes", "grpc_server_handled_total", "grpc_server_handling_seconds",
        "grpc_server_started_total", "process_resident_memory_bytes",
    ]

    /// The families that a file in `deploy` reads.
    private func families(in file: String) throws -> Set<String> {
        let text = try String(contentsOfFile: "\(PackageFiles.root)/deploy/\(file)", encoding: .utf8)
        let names = text.matches(of: /\b(?:etcd|martlet|grpc_server|process|os_fd)_[a-z_]+/).map { match in
            let name = String(match.output)
            return name.hasSuffix("_bucket") ? String(name.dropLast("_bucket".count)) : name
        }
        #expect(names.count > 4, "\(file)")
        return Set(names)
    }

    @Test func whatIsReadExists() async throws {
        guard let martlet = Programs.martlet(for: "metrics of alert rules") else { return }
        _ = try JSONSerialization.jsonObject(
            with: Data(contentsOf: URL(fileURLWithPath: "\(PackageFiles.root)/deploy/grafana/dashboard.json")))
        let wanted = Self.mixin.union(try families(in: "prometheus/alerts.yml"))
            .union(try families(in: "grafana/dashboard.json"))
            // These exist only with TLS, and after an alarm.
            .subtracting(["martlet_tls_certificate_expiry_timestamp_seconds", "etcd_debugging_server_alarms"])
            // This exists only in a cluster with a learner, where `StandbyTests` reads it.
            .subtracting(["martlet_server_learner_lag_seconds"])
            // This exists only beside a member of another cluster, where `SecondBootstrapTests` reads it.
            .subtracting(["martlet_cluster_foreign_members"])
        try await ClusterUnderTest.with([martlet, martlet, martlet], arguments: ["--metrics=extensive"]) { cluster in
            try await cluster.put("__martlet/tenants/a", #"{"prefix":"a","max_bytes":1000}"#, at: 0)
            try await cluster.put("a", "b", at: 0)
            // Failures to reach a member are counted for each member that failed.
            await cluster.crash(2)
            let server = try #require(cluster.members[0].server)
            var missing = wanted
            _ = try await becomesTrue {
                missing = wanted.subtracting(try await MetricsScrape(of: server).families.keys)
                return missing.isEmpty
            }
            #expect(missing.isEmpty, "\(missing.sorted())")
        }
    }
}
