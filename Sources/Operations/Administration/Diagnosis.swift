internal import Base
internal import MartletEtcdProto
internal import MartletMembership

/// One result of `martletctl doctor`: something that the operator should know, and what to do about it.
package struct Finding: Sendable, Equatable {
    package enum Severity: String, Sendable, CaseIterable {
        /// Clients are affected now.
        case error
        /// Clients will be affected if nothing is done.
        case warning
        case note
    }

    package var severity: Severity
    /// The name of the check, which is stable so that scripts can match it.
    package var check: String
    /// The member, URL or file that the finding is about, or an empty string for the whole cluster.
    package var subject: String
    package var text: String
    package var remedy: String
}

// This extension has the rules of `martletctl doctor`. docs/operating/inspect.md lists them with the thresholds below.
extension Examination {
    private static let laggingEntries: UInt64 = 5000
    private static let nearQuota: Double = 0.8
    private static let longHistory: Double = 10_000
    private static let clockSeconds: Double = 1
    private static let day: Int = 86_400
    private static let certificateDays: Int = 30

    /// Applies all rules, and returns the findings, the most severe first.
    /// - Parameter now: seconds since 1970.
    package func findings(at now: Int) -> [Finding] {
        let found: [Finding] =
            quorum + agreement + subjects.flatMap(findings(of:)) + compaction(at: now) + releases
            + quotaPolicy + tenantFindings + priorities + subjects.compactMap(v2API(of:)) + authentication
            + certificates.compactMap { expiry(of: $0, at: now) }
        return Finding.Severity.allCases.flatMap { severity in found.filter { $0.severity == severity } }
    }

    private func findings(of subject: Subject) -> [Finding] {
        let found: [Finding] = state(of: subject) + space(of: subject) + disk(of: subject) + timing(of: subject)
        guard let failure = subject.readFailure, hasQuorum,
            !found.contains(where: { $0.severity == .error })
        else { return found }
        let finding: Finding = Finding(
            severity: .error, check: "reads", subject: subject.name, text: "serves no linearizable read: \(failure)",
            remedy: "Read its log, and check the network to its peers. Restart it if it hangs.")
        return [finding] + found
    }

    /// Whether some voter knows a leader and has not failed a linearizable read. Knowing a leader is not enough,
    /// because members remember a leader for a while after it has lost its quorum. A learner counts only if it
    /// has served such a read, because those of etcd refuse it, and remember a lost leader for ever.
    private var hasQuorum: Bool {
        subjects.contains { subject in
            guard subject.isLearner else { return subject.knowsLeader == true && subject.readFailure == nil }
            return views.contains { $0.member == subject.id && $0.serves }
        }
    }

    private var quorum: [Finding] {
        let voters: Int = subjects.count { !$0.isLearner }
        guard subjects.contains(where: { $0.knowsLeader != nil }) else { return [] }
        if !knowsMembers, subjects.allSatisfy({ $0.isLearner || $0.knowsLeader == nil }) {
            return [
                Finding(
                    severity: .warning, check: "endpoints", subject: "",
                    text: "only learners answer, and they do not tell the state of the cluster",
                    remedy: "Name a voter in --endpoints.")
            ]
        }
        if !hasQuorum {
            let lack: String = subjects.contains { $0.knowsLeader == true } ? "reaches a quorum" : "knows a leader"
            return [
                Finding(
                    severity: .error, check: "quorum", subject: "", text: "no member that answers \(lack)",
                    remedy: "Start the members that are down, and check the network between their peer URLs. If a "
                        + "majority is lost for good, recover from a survivor or a backup.")
            ]
        }
        guard knowsMembers, voters.isMultiple(of: 2) else { return [] }
        return [
            Finding(
                severity: .note, check: "voters", subject: "",
                text: "\(voters) voters survive no more failures than \(voters - 1)", remedy: "Add a member.")
        ]
    }

    /// The note about the members' leader priorities. It is not a warning if a member with a lower priority leads,
    /// because that is normal for a while after each restart.
    private var priorities: [Finding] {
        let known: [(subject: Subject, priority: Int)] = subjects.sorted { $0.name < $1.name }.compactMap { subject in
            subject.metrics.map { (subject, $0.leaderPriority ?? 0) }
        }
        guard known.contains(where: { $0.priority != 0 }) else { return [] }
        var text: String =
            "the leader priorities are " + known.map { "\($0.subject.name)=\($0.priority)" }.joined(separator: ", ")
        var remedy: String = "--leader-priority sets them."
        if let (leader, own) = known.first(where: { $0.subject.metrics?["etcd_server_is_leader"] == 1 }) {
            text += "; \(leader.name) leads"
            let higher = known.filter { $0.priority > own && !$0.subject.isLearner }
            if let better = higher.max(by: { $0.priority < $1.priority })?.subject {
                text += ", though \(better.name) has a higher one"
                remedy =
                    (leader.metrics?.leaderPriority == nil
                        ? "The leader's program does not know priorities"
                        : "It takes over once it has been healthy and caught up for ten election timeouts, or longer "
                            + "after earlier transfers")
                    + ". To move now: `martletctl move-leader \(String(better.id, radix: 16))`."
            }
        }
        return [Finding(severity: .note, check: "priority", subject: "", text: text, remedy: remedy)]
    }

    private func state(of subject: Subject) -> [Finding] {
        var found: [Finding] = []
        func add(_ severity: Finding.Severity, _ check: String, _ text: String, _ remedy: String) {
            found.append(Finding(severity: severity, check: check, subject: subject.name, text: text, remedy: remedy))
        }
        let id: String = String(subject.id, radix: 16)
        let replaced: String = subject.id == 0 ? "ID" : id
        // A member that is quarantined for having diverged data refuses logins, so it may give no status. Its metrics
        // may be on another port. So both the metrics and the status are checked.
        if subject.metrics?["martlet_backend_damaged"] == 1 {
            add(
                .error, "corruption", "has a damaged page in its database",
                "Replace it: `martletctl member replace \(replaced)`. If no other member is healthy, restore a backup, "
                    + "or stop it and run `martletutl salvage`.")
        } else if subject.metrics?["martlet_server_quarantined"] == 1
            || subject.status?.errors.contains(where: { $0.hasPrefix(EtcdError.quarantined.message) }) == true
        {
            add(
                .error, "corruption", "is in quarantine: its data differ from those of the other members",
                "Replace it: `martletctl member replace \(replaced)`.")
        }
        guard let status = subject.status else {
            if !subject.hasStarted {
                add(
                    .warning, "unstarted", "was added, but has not started",
                    hasQuorum ? "Start it, or `martletctl member remove \(id)`." : "Start it: it counts for the quorum."
                )
            } else if subject.knowsLeader != nil {
                add(
                    .warning, "status", "runs, but gives no status: \(subject.failure)",
                    "It needs the user root, and a log-in needs a quorum and a member that has caught up.")
            } else {
                add(
                    .error, "unreachable", "does not answer: \(subject.failure)",
                    knowsMembers
                        ? "Start it. If it runs, restart it, and check the network to it."
                            + (hasQuorum ? " If its data are lost: `martletctl member replace \(replaced)`." : "")
                        : "Start it, or check --endpoints, its scheme, --cacert, --cert and --key.")
            }
            return found
        }
        if subject.isLearner {
            add(
                .note, "learner", "is a learner, and does not vote",
                "Unless it is a standby: `martletctl member promote \(id)`.")
        }
        if status.errors.contains(EtcdError.notCaughtUp.message) {
            add(
                .warning, "start", "has not caught up since its start, and gives its clients no connection",
                "It needs a leader. If the others have one, check the network to its peers.")
        }
        if status.leader == 0, hasQuorum {
            add(.error, "leader", "knows no leader, though others do", "Check the network to its peers.")
        }
        if status.errors.contains(where: { $0.contains("CORRUPT") }) {
            add(
                .error, "corruption", "reports that the members' data differ",
                "`martletctl alarm list` and `endpoint hashkv --cluster` show which one differs; replace it.")
        }
        let behind: UInt64 = committedIndex - min(committedIndex, status.raftAppliedIndex)
        if behind > Self.laggingEntries {
            add(
                .warning, "lag", "is \(behind) entries behind",
                "Wait if it has just started. Otherwise check its disk, processor and network.")
        }
        return found
    }

    private func timing(of subject: Subject) -> [Finding] {
        var found: [Finding] = []
        // A member with a wrong clock differs from all its peers, so its smallest difference counts. If its clock is
        // far off, it rejects our certificate, and only its peers' metrics show the difference.
        let name: String = "martlet_network_peer_clock_difference_seconds"
        let seen: [Double] = subjects.compactMap { $0.metrics?["\(name){To=\"\(String(subject.id, radix: 16))\"}"] }
        let differences: [Double] = subject.metrics?.all(name) ?? seen.map { -$0 }
        if let least = differences.min(by: { abs($0) < abs($1) }), abs(least) > Self.clockSeconds {
            found.append(
                Finding(
                    severity: .warning, check: "clock", subject: subject.name,
                    text: "its clock is \(Int(abs(least))) s \(least > 0 ? "ahead of" : "behind") its peers'",
                    remedy: "Check \(differences.count > 1 ? "its NTP" : "NTP at both; either may be wrong"). "
                        + "Certificates and signed tokens go by that clock; leases do not."))
        }
        if let count = subject.metrics?["martlet_server_slow_leader_transfers_total"], count >= 1 {
            found.append(
                Finding(
                    severity: .note, check: "slow", subject: subject.name,
                    text: "was too slow to lead, and has handed over (\(Int(count)) times since its start)",
                    remedy: "Its log names the disk or the processor. Raise its limits, or move other programs away."))
        }
        return found
    }

    private func space(of subject: Subject) -> [Finding] {
        guard let status = subject.status else { return [] }
        // Martlet's quota limits the bytes in use, whereas etcd's limits the size of the file.
        let isMartlet: Bool = subject.metrics?["martlet_server_quarantined"] != nil
        let used: Double = Double(isMartlet ? status.dbSizeInUse : status.dbSize)
        let quota: Double = subject.quota
        let hasAlarm: Bool = status.errors.contains { $0.contains("NOSPACE") }
        guard hasAlarm || (quota >= 1 && used >= quota * Self.nearQuota) else { return [] }
        let share: String = quota >= 1 ? "uses \(Int(min(used / quota, 1e6) * 100)) % of its quota" : ""
        if !hasAlarm, let metrics = subject.metrics, metrics["martlet_quota_reserve_bytes"] ?? 0 > 0 {
            let filling: String = metrics.label("prefix", of: "martlet_quota_filling_prefix_bytes") ?? ""
            var text: String = share + (used >= quota ? ", and refuses writers that grow" : "")
            var remedy: String =
                "`martletctl du` shows the largest prefixes, without their history. If a runaway writes there, stop it "
                + "and delete its keys, under Kubernetes with kubectl. Otherwise raise --quota-backend-bytes."
            if !filling.isEmpty { text += "; it is filled by \(filling)" }
            if case let tenants = metrics.tenantsWithLargeHistory, !tenants.isEmpty {
                for tenant in tenants { text += "; over an eighth of it is history of the tenant \(tenant)" }
                remedy =
                    "`martletctl du` does not count history. Limit the writer with `martletctl tenant update NAME "
                    + "--write-rate=SIZE`. Then compact, shorten --auto-compaction-retention, or raise "
                    + "--quota-backend-bytes."
            }
            return [
                Finding(
                    severity: used >= quota ? .error : .warning, check: "quota", subject: subject.name, text: text,
                    remedy: remedy)
            ]
        }
        return [
            Finding(
                severity: hasAlarm ? .error : .warning, check: "quota", subject: subject.name,
                text: hasAlarm ? "refuses puts: the NOSPACE alarm is raised" : share,
                remedy: "`martletctl du` shows the largest prefixes, without their history. Delete keys, then run "
                    + "`compaction REVISION`"
                    + "\(isMartlet ? "" : ", `defrag` and `alarm disarm`"); or raise --quota-backend-bytes."
                    + (isMartlet && hasAlarm ? " An alarm from before a restore needs `alarm disarm`." : ""))
        ]
    }

    /// The finding about members that run without a reserve. One such member is enough to raise the NOSPACE alarm for
    /// the whole cluster when it reaches its quota. With tenants the reserve is the default, and their rules apply.
    private var quotaPolicy: [Finding] {
        if enforcesTenants { return [] }
        let reserves: [(name: String, bytes: Double)] = subjects.compactMap { subject in
            guard subject.metrics?["etcd_server_quota_backend_bytes"] != 0 else { return nil }
            return subject.metrics?["martlet_quota_reserve_bytes"].map { (subject.name, $0) }
        }
        let lacking: [String] = reserves.filter { $0.bytes == 0 }.map(\.name)
        guard !lacking.isEmpty, holdsKubernetes || lacking.count < reserves.count else { return [] }
        return [
            Finding(
                severity: .note, check: "quota-policy", subject: lacking.count == 1 ? lacking[0] : "",
                text: holdsKubernetes
                    ? "holds Kubernetes' data without a reserve: at the quota nodes lose their leases, and kubectl "
                        + "cannot repair it"
                    : "not all members have a reserve, so the alarm still comes at the quota",
                remedy: "Start all members with ETCD_QUOTA_POLICY=reserve.")
        ]
    }

    private func disk(of subject: Subject) -> [Finding] {
        guard subject.status != nil else { return [] }
        guard let metrics = subject.metrics else {
            return [
                Finding(
                    severity: .warning, check: "metrics", subject: subject.name,
                    text: "serves no /metrics at its client URL, so its disk and history are not checked",
                    remedy: "Name its --listen-client-http-urls or --listen-metrics-urls in --http-endpoints.")
            ]
        }
        if let degradation = degradation(of: subject.name, metrics) { return [degradation] }
        guard let syncs = metrics.observations(of: "etcd_disk_wal_fsync_duration_seconds", above: "0.016"),
            syncs.all >= 100, syncs.above > syncs.all / 100
        else { return [] }
        return [
            Finding(
                severity: .warning, check: "disk", subject: subject.name,
                text: "\(Int(syncs.above)) of \(Int(syncs.all)) syncs of its log since its start took over 16 ms",
                remedy: "Give --wal-dir or the data directory an SSD that no other program keeps busy.")
        ]
    }

    private func degradation(of name: String, _ metrics: MetricSamples) -> Finding? {
        let isFull: Bool = metrics["martlet_disk_full"] == 1
        let stall: Double = min(metrics["martlet_disk_stall_seconds"] ?? 0, 1e9)
        let refuses: Bool = metrics["martlet_disk_refusing_clients"] == 1
        guard isFull || stall >= 1 || refuses else { return nil }
        let cause: String =
            isFull ? "is full" : stall >= 1 ? "has not finished a write for \(Int(stall)) s" : "is behind"
        let isFailing: Bool = isFull || refuses || metrics["martlet_server_commit_stalled"] == 1
        return Finding(
            severity: isFailing ? .error : .warning, check: "disk", subject: name,
            text: "its disk \(cause)" + (refuses ? ", so it refuses clients" : ""),
            remedy: isFull
                ? "Free space on it, or delete keys and compact. The member recovers without a restart."
                : "Check the disk and the programs that use it. The member recovers without a restart.")
    }

    /// Warns if many old revisions are kept and never compacted. Keys that were written only once do not count as old
    /// revisions, and a compaction within the last day shows that the operator or a client compacts.
    private func compaction(at now: Int) -> [Finding] {
        let known: [MetricSamples] = subjects.compactMap(\.metrics)
        func highest(_ name: String) -> Double? { known.compactMap { $0["etcd_debugging_mvcc_" + name] }.max() }
        guard let revision = highest("current_revision"), let compacted = highest("compact_revision"),
            case let kept = revision - max(compacted, 0),
            kept >= max(Self.longHistory, 2 * (highest("keys_total") ?? 0))
        else { return [] }
        // A restart resets the metric for the time of the last compaction. So the time without a compaction counts at
        // most from the earliest start of a member's process.
        let start: Double = known.compactMap { $0["process_start_time_seconds"] }.min() ?? 0
        let last: Double = max(highest("db_compaction_last") ?? 0, start)
        guard compacted <= 0 || Double(now) - last > Double(Self.day) else { return [] }
        return [
            Finding(
                severity: .warning, check: "compaction", subject: "",
                text: "\(Int(kept)) revisions are kept, and there has been no compaction"
                    + (compacted <= 0 ? "" : " for a day"),
                remedy: "Start all members with --auto-compaction-retention, such as 24h: `undo` reaches as far back.")
        ]
    }

    /// The findings about releases that apply transactions differently. Martlet members are included, because Martlet
    /// applies entries like the etcd release that it reports.
    private var releases: [Finding] {
        let known: [(name: String, version: SemanticVersion)] = subjects.compactMap { subject in
            (subject.status.flatMap { try? SemanticVersion(parsing: $0.version) }).map { (subject.name, $0) }
        }
        return known.compactMap { name, version in
            let own: [TxnDifference] = TxnDifference.allCases.filter { $0.concerns(version) }
            let mixed: [TxnDifference] = own.filter { difference in known.contains { !difference.concerns($0.version) }
            }
            guard !own.isEmpty else { return nil }
            return Finding(
                severity: mixed.isEmpty ? .note : .warning, check: "release", subject: name,
                text: "etcd \(version) "
                    + (mixed.isEmpty ? "is unsafe to mix with Martlet or a newer etcd" : "can diverge from the others")
                    + ": " + (mixed.isEmpty ? own : mixed).map(\.rawValue).joined(separator: "; "),
                remedy: "Upgrade it, or keep the time short in which the cluster is mixed.")
        }
    }

    private var authentication: [Finding] {
        guard subjects.contains(where: { $0.metrics?["martlet_auth_missing"] == 1 }) else { return [] }
        return [
            Finding(
                severity: .warning, check: "authentication", subject: "",
                text: "clients need no login, although a member has --initial-root-password-file",
                remedy: "The flag does not undo `auth disable`, and a member that has joined the cluster leaves a "
                    + "user root with another password alone. Give root a password with `user add` or `user passwd` "
                    + "and the role root, and run `martletctl auth enable`; or remove the flag.")
        ]
    }

    private func v2API(of subject: Subject) -> Finding? {
        guard subject.servesV2 != false else { return nil }
        return Finding(
            severity: .warning, check: "v2", subject: subject.name,
            text: (subject.servesV2 == nil ? "may serve the v2 API, which could not be checked" : "serves the v2 API")
                + ": one write there, which needs no login of v3, stops all Martlet members",
            remedy: "Move its v2 data to v3, and run it with --enable-v2=false, before Martlet joins the cluster.")
    }

    private func expiry(of certificate: Certificate, at now: Int) -> Finding? {
        guard let expiry = certificate.expiry else {
            return Finding(
                severity: .warning, check: "certificate", subject: certificate.place,
                text: "its certificate could not be read from here",
                remedy:
                    "Run this where that URL can be reached, or on its machine `openssl x509 -noout -enddate -in FILE`."
            )
        }
        guard expiry - now < Self.certificateDays * Self.day else { return nil }
        return Finding(
            severity: expiry < now ? .error : .warning, check: "certificate", subject: certificate.place,
            text: "a certificate \(expiry < now ? "has expired" : "expires") at "
                + RFC3339.text(milliseconds: Int64(expiry) * 1000),
            remedy: "Issue a new one. Members read a replaced certificate and key without a restart.")
    }
}
