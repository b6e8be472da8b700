internal import Base
internal import MartletEtcdProto
package import MartletMemberCore
internal import MartletPrometheus
package import MartletTLS
package import Platform

/// Renders the `/metrics` page from the statistics of the member, the calls and the process. Every metric that has a
/// counterpart in etcd uses etcd's name, type, labels and buckets.
package struct MetricsPage: Sendable {
    package var member: MemberStatistics
    package var calls: CallCounters
    package var health: HealthCounters
    package var process: ProcessStatistics
    /// The version of etcd's API that is served.
    package var serverVersion: String
    package var tlsFiles: [ReloadStatus] = []
    /// Whether a client's certificate may pass at the peer port as a member's.
    package var peerPortAdmitsClients: Bool = false
    /// Whether the peer ports are restricted, and this member's certificate is not valid for its peer URL.
    package var isPeerCertificateRefused: Bool = false
    /// Whether labels may show key prefixes, because the client that scrapes the page may read all keys anyway.
    package var showsKeys: Bool = false

    package init(
        member: MemberStatistics, calls: CallCounters, health: HealthCounters, process: ProcessStatistics,
        serverVersion: String
    ) {
        self.member = member
        self.calls = calls
        self.health = health
        self.process = process
        self.serverVersion = serverVersion
    }

    package var text: String {
        var out = MetricsText()
        addServer(to: &out)
        addConsensus(to: &out)
        addStore(to: &out)
        addIntegrity(to: &out)
        addWatches(to: &out)
        addLeases(to: &out)
        addCompaction(to: &out)
        addDisk(to: &out)
        addBoundedReads(to: &out)
        addPeers(to: &out)
        addHealth(to: &out)
        addDegradation(to: &out)
        addTLS(to: &out)
        addCalls(to: &out)
        addAdmission(to: &out)
        addReserve(to: &out)
        addTenants(to: &out)
        addCallDurations(to: &out)
        addProcess(to: &out)
        return out.page
    }

    private func addServer(to out: inout MetricsText) {
        out.gauge("etcd_server_version", "The version served; always 1.", 1, [("server_version", serverVersion)])
        out.gauge("martlet_build_info", "The member's release of Martlet; always 1.", 1, [("version", Version.martlet)])
        out.gauge(
            "etcd_server_id", "The member's ID in hexadecimal; always 1.", 1, [("server_id", "\(member.memberID)")])
        if !member.clusterVersion.isEmpty {
            let parts = member.clusterVersion.split(separator: ".").prefix(2).joined(separator: ".")
            out.gauge(
                "etcd_cluster_version", "The cluster version in force; always 1.", 1, [("cluster_version", parts)])
        }
        for peer in member.members {
            out.gauge(
                "etcd_network_known_peers", "1 for each known member of the cluster.", 1,
                [("Local", "\(member.memberID)"), ("Remote", "\(peer.id)")])
        }
        if let identity = member.clusterIdentity {
            out.gauge(
                "martlet_cluster_identity", "The bootstrap or restore from which the member's data descend; always 1.",
                1, [("identity", "\(identity)")])
        }
        for (peer, identity) in member.foreignMembers {
            out.gauge(
                "martlet_cluster_foreign_members", "1 for each member that has another cluster identity than this one.",
                1, [("member", "\(peer)"), ("identity", "\(identity)")])
        }
        for alarm in member.alarms {
            out.gauge(
                "etcd_debugging_server_alarms", "1 for each raised alarm.", 1,
                [("server_id", String(alarm.member.rawValue)), ("alarm_type", alarm.kind.name)])
        }
        out.gauge("martlet_server_leader_priority", "The value of --leader-priority.", Double(member.leaderPriority))
        out.counter(
            "martlet_server_priority_transfers_total", "Leadership transfers begun for a higher priority.",
            member.priorityTransfers)
        out.gauge("martlet_server_max_learners", "The value of --max-learners.", Double(member.learnerLimit))
        out.gauge(
            "martlet_server_quarantined", "1 while this member refuses clients because its data are wrong.",
            member.quarantine == nil ? 0 : 1)
        out.gauge(
            "martlet_backend_damaged", "1 once a damaged page has been found, until the file is replaced.",
            member.isDamaged ? 1 : 0)
        out.counter(
            "martlet_server_corruption_checks_total", "Comparisons of the members' data started.",
            member.corruptionChecks)
    }

    private func addConsensus(to out: inout MetricsText) {
        out.gauge("etcd_server_has_leader", "1 when a leader is known.", member.hasLeader ? 1 : 0)
        out.gauge("etcd_server_is_leader", "1 when this member leads.", member.isLeader ? 1 : 0)
        out.gauge("etcd_server_is_learner", "1 when this member is a learner.", member.isLearner ? 1 : 0)
        for (learner, lag) in member.learnerLags {
            out.gauge(
                "martlet_server_learner_lag_seconds",
                "How long committed entries wait for a learner: at the leader to be stored, at itself to be applied.",
                lag.inSeconds, [("learner", "\(learner)")])
        }
        out.counter("etcd_server_leader_changes_seen_total", "Changes of the leader seen.", member.leaderChanges)
        out.counter(
            "etcd_server_heartbeat_send_failures_total", "Heartbeats sent late by a busy leader.",
            member.heartbeatsFailed)
        out.gauge(
            "etcd_server_proposals_committed_total", "The committed raft index.",
            Double(member.committedIndex.rawValue))
        out.gauge(
            "etcd_server_proposals_applied_total", "The applied raft index.", Double(member.appliedIndex.rawValue))
        out.gauge(
            "etcd_server_proposals_pending", "Proposals that wait to be committed.", Double(member.proposalsPending))
        out.counter("etcd_server_proposals_failed_total", "Proposals that failed.", member.proposalsFailed)
        out.counter(
            "etcd_server_read_indexes_failed_total", "Read index requests that failed.", member.readIndexesFailed)
        out.counter(
            "etcd_server_slow_read_indexes_total", "Read index requests that were slow.", member.readIndexesSlow)
        out.gauge(
            "etcd_server_snapshot_apply_in_progress_total", "1 while a leader's snapshot is being installed.",
            member.isInstallingSnapshot ? 1 : 0)
        out.counter(
            "etcd_server_learner_promote_successes", "Learners promoted by this member.", member.learnerPromotions)
        for (reason, count) in member.refusedPromotions {
            out.counter(
                "etcd_server_learner_promote_failures", "Promotions refused by this member.", count,
                [("Reason", reason)])
        }
        out.counter("etcd_server_slow_apply_total", "Applies slower than the warning limit.", member.slowApplies)
        for apply in member.applies {
            out.histogram(
                "etcd_server_apply_duration_seconds",
                "Time to apply a committed request: its share of the iteration.", apply.durations,
                [("version", "v3"), ("op", apply.operation), ("success", "\(apply.success)")])
        }
    }

    private func addStore(to out: inout MetricsText) {
        out.gauge(
            "etcd_debugging_auth_revision", "Changes of users, roles and permissions.", Double(member.authRevision))
        out.gauge(
            "martlet_auth_missing", "1 if --initial-root-password-file is set and authentication is off.",
            member.lacksAuthentication ? 1 : 0)
        out.gauge("etcd_server_quota_backend_bytes", "The quota in force.", Double(member.quota))
        out.gauge("etcd_mvcc_db_total_size_in_bytes", "Bytes allocated by the backend.", Double(member.databaseSize))
        out.gauge(
            "etcd_mvcc_db_total_size_in_use_in_bytes", "Bytes in use of the backend.", Double(member.databaseSizeInUse))
        out.gauge(
            "etcd_mvcc_db_open_read_transactions", "Open read transactions of the backend.",
            Double(member.openReadTransactions))
        out.counter("etcd_mvcc_put_total", "Puts applied.", member.puts)
        out.counter("etcd_mvcc_delete_total", "Deletes applied.", member.deletes)
        out.counter("etcd_mvcc_range_total", "Ranges served.", member.ranges)
        out.counter("etcd_mvcc_txn_total", "Transactions with more than one change applied.", member.txns)
        out.histogram("etcd_mvcc_hash_duration_seconds", "Time of a hash of the whole backend.", calls.hashes)
        out.histogram("etcd_mvcc_hash_rev_duration_seconds", "Time of a HashKV.", member.hashKV)
        out.gauge("etcd_debugging_mvcc_keys_total", "Keys in the index.", Double(member.keys))
        out.gauge("etcd_debugging_mvcc_current_revision", "The current revision.", Double(member.revision))
        out.gauge(
            "etcd_debugging_mvcc_compact_revision", "The compacted revision; -1 when there is none.",
            Double(member.compactRevision))
        out.gauge(
            "etcd_debugging_mvcc_total_put_size_in_bytes", "Bytes of all key-value pairs put.", Double(member.putBytes))
    }

    private func addWatches(to out: inout MetricsText) {
        out.counter("etcd_debugging_mvcc_events_total", "Events sent to watchers.", calls.watches.eventsSent)
        out.gauge("etcd_debugging_mvcc_watch_stream_total", "Open watch streams.", Double(calls.watches.streams))
        out.gauge("etcd_debugging_mvcc_watcher_total", "Open watches.", Double(calls.watches.watchers))
        out.gauge(
            "etcd_debugging_mvcc_slow_watcher_total", "Watchers that have not received all past events.",
            Double(calls.watches.unsynced))
    }

    private func addLeases(to out: inout MetricsText) {
        out.counter("etcd_debugging_lease_granted_total", "Leases granted.", member.leases.granted)
        out.counter("etcd_debugging_lease_renewed_total", "Leases renewed while leading.", member.leases.renewed)
        out.counter("etcd_debugging_lease_revoked_total", "Leases revoked.", member.leases.revoked)
        out.counter("etcd_debugging_server_lease_expired_total", "Leases that have expired.", member.leases.expired)
        out.histogram(
            "etcd_debugging_lease_ttl_total", "Seconds that leases were granted.", member.leases.grantedTTL)
    }

    private func addCompaction(to out: inout MetricsText) {
        out.counter(
            "etcd_debugging_mvcc_db_compaction_keys_total", "Rows removed by compactions.", member.compactedKeys)
        out.gauge(
            "etcd_debugging_mvcc_db_compaction_last", "Unix time of the last compaction; 0 when there was none.",
            member.lastCompaction)
        out.histogram(
            "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", "Time of a whole compaction.",
            member.compactionTotal)
    }

    private func addDisk(to out: inout MetricsText) {
        out.histogram("etcd_disk_wal_fsync_duration_seconds", "Time of a sync of the WAL.", member.walFsync)
        out.histogram("etcd_disk_wal_write_duration_seconds", "Time of a write to the WAL.", member.walWrite)
        out.gauge("etcd_disk_wal_write_bytes_total", "Bytes written to the WAL.", Double(member.walBytes))
        out.histogram("etcd_disk_backend_commit_duration_seconds", "Time of a backend commit.", member.backendCommit)
        out.histogram(
            "etcd_disk_backend_snapshot_duration_seconds", "Time to send a copy of the backend to a client.",
            calls.snapshots)
        out.histogram(
            "etcd_debugging_snap_save_total_duration_seconds", "Time to save a snapshot file.", member.snapshotSave)
        out.histogram("etcd_snap_fsync_duration_seconds", "Time to sync a snapshot file.", member.snapshotSync)
        out.histogram(
            "etcd_disk_backend_defrag_duration_seconds", "Time to defragment the backend.", member.defragmentation)
    }

    private func addBoundedReads(to out: inout MetricsText) {
        for (outcome, count) in [
            ("at_once", member.boundedReadsAtOnce), ("after_confirmation", member.boundedReadsAfterRound),
            ("refused", member.boundedReadsRefused), ("refused_late", calls.boundedReadsLate),
        ] {
            out.counter(
                "martlet_bounded_reads_total", "Bounded-staleness reads, by outcome.", count,
                [("outcome", outcome)])
        }
    }

    private func addHealth(to out: inout MetricsText) {
        out.counter("etcd_server_health_success", "Health checks that succeeded.", health.succeeded)
        out.counter("etcd_server_health_failures", "Health checks that failed.", health.failed)
        for check in health.checks {
            out.gauge(
                "etcd_server_healthcheck", "The last result of each check.", check.lastPassed ? 1 : 0,
                [("type", check.kind), ("name", check.name)])
        }
        for check in health.checks {
            for (status, count) in [("success", check.passed), ("error", check.failed)] where count > 0 {
                out.counter(
                    "etcd_server_healthchecks_total", "Checks made.", count,
                    [("type", check.kind), ("name", check.name), ("status", status)])
            }
        }
    }

    private func labels(_ method: Method) -> [(String, String)] {
        [("grpc_method", method.name), ("grpc_service", method.service), ("grpc_type", method.streaming)]
    }

    private func addCalls(to out: inout MetricsText) {
        out.counter(
            "etcd_network_client_grpc_received_bytes_total", "Bytes of messages received from clients.",
            calls.bytesReceived)
        out.counter(
            "etcd_network_client_grpc_sent_bytes_total", "Bytes of messages sent to clients.", calls.bytesSent)
        for (version, unary, streams) in calls.versions {
            for (type, count) in [("unary", unary), ("stream", streams)] where count > 0 {
                out.counter(
                    "etcd_server_client_requests_total", "Calls by the client's version of the API.", count,
                    [("type", type), ("client_api_version", version)])
            }
        }
        addRequests(to: &out)
        for method in Method.allCases {
            out.counter("grpc_server_started_total", "Calls started.", calls.started[method.rawValue], labels(method))
        }
        for method in Method.allCases {
            // A unary call receives exactly one message, so the count of started calls also serves as this count.
            out.counter(
                "grpc_server_msg_received_total", "Messages received.", calls.started[method.rawValue], labels(method))
        }
        for method in Method.allCases {
            out.counter(
                "grpc_server_msg_sent_total", "Messages sent.", calls.messagesSent[method.rawValue], labels(method))
        }
        for method in Method.allCases {
            for code in GRPCCode.all {
                out.counter(
                    "grpc_server_handled_total", "Calls finished, by outcome.", calls.finished(method, code),
                    [("grpc_code", code.name)] + labels(method))
            }
        }
    }

    private func addRequests(to out: inout MetricsText) {
        for method in Method.allCases {
            guard let type = method.requestType else { continue }
            for succeeded in [false, true] {
                let durations = calls.requests(method, succeeded: succeeded)
                if durations.count == 0 { continue }
                out.histogram(
                    "etcd_server_request_duration_seconds", "Time from a request's arrival to its response.", durations,
                    [("type", type), ("success", "\(succeeded)")])
            }
        }
    }

    /// Adds the histogram of range durations, and the per-method histograms that `--metrics=extensive` turns on.
    private func addCallDurations(to out: inout MetricsText) {
        for (success, durations) in zip(["false", "true"], calls.ranges) {
            out.histogram(
                "etcd_server_range_duration_seconds", "Time from a range's request to its response.", durations,
                [("success", success)])
        }
        for (method, durations) in zip(Method.allCases, calls.durations) where !method.isServerStream {
            out.histogram(
                "grpc_server_handling_seconds", "Time from a unary call's request to its response.", durations,
                labels(method))
        }
    }

    private func addProcess(to out: inout MetricsText) {
        out.counter("process_cpu_seconds_total", "User and system time.", seconds: process.cpuSeconds)
        out.gauge("process_resident_memory_bytes", "Resident memory.", Double(process.residentBytes))
        out.gauge("process_virtual_memory_bytes", "Virtual memory.", Double(process.virtualBytes))
        out.gauge("process_virtual_memory_max_bytes", "Limit of virtual memory.", Double(process.virtualLimit))
        out.gauge("process_open_fds", "Open file descriptors.", Double(process.openDescriptors))
        out.gauge("process_max_fds", "Limit of open file descriptors.", Double(process.descriptorLimit))
        out.gauge("os_fd_used", "Open file descriptors.", Double(process.openDescriptors))
        out.gauge("os_fd_limit", "Limit of open file descriptors.", Double(process.descriptorLimit))
        out.gauge("process_start_time_seconds", "Unix time of the start.", process.startTime)
        out.counter(
            "process_network_receive_bytes_total", "Bytes received by the network namespace.",
            process.networkReceivedBytes)
        out.counter(
            "process_network_transmit_bytes_total", "Bytes sent by the network namespace.", process.networkSentBytes)
        // The gauge is always 1: an event loop renders one metrics page at a time, so only this scrape is in progress.
        out.gauge("promhttp_metric_handler_requests_in_flight", "Scrapes in progress.", 1)
        for (code, count) in [("200", health.scrapes), ("500", 0), ("503", health.failedScrapes)] {
            out.counter("promhttp_metric_handler_requests_total", "Scrapes by HTTP code.", count, [("code", code)])
        }
    }
}
