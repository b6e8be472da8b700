internal import MartletEtcdProto
internal import MartletMemberCore
internal import NIOCore

/// Serves `/livez` and `/readyz`. Each of these paths runs all its named checks, and a subpath such as
/// `/readyz/non_learner` runs a single check.
struct HealthChecks {
    enum Check: String, Sendable {
        case serializableRead = "serializable_read"
        case linearizableRead = "linearizable_read"
        case dataCorruption = "data_corruption"
        /// A learner fails this check although it serves clients. A rolling restart waits for `/readyz` before it stops
        /// the next voter, and must not take a learner for a member that votes.
        case nonLearner = "non_learner"
        case diskSpace = "disk_space"
        case commitProgress = "commit_progress"
        case revocationList = "revocation_list"
        /// This check runs only if it is requested by its own path or with `include`, because a member that fails it
        /// can still serve.
        case peerConnections = "peer_connections"

        /// Whether etcd has this check too. Martlet's own checks are listed only when they fail.
        var isOfEtcd: Bool { [.serializableRead, .linearizableRead, .dataCorruption, .nonLearner].contains(self) }
    }

    let probe: any MemberProbe
    let tlsFiles: TLSFileReports
    let fetchPeerReports: Console.PeerReportFetcher

    /// The checks that `/livez` and `/readyz` run.
    static let kinds: [(path: String, checks: [Check])] = [
        ("/livez", [.serializableRead]),
        (
            "/readyz",
            [
                .dataCorruption, .serializableRead, .linearizableRead, .nonLearner, .diskSpace, .commitProgress,
                .revocationList, .peerConnections,
            ]
        ),
    ]

    /// The checks that a path names; nil for an unknown path.
    static func checks(of path: Substring) -> (kind: String, checks: [Check])? {
        for (root, checks) in kinds {
            let kind = String(root.dropFirst())
            if path == root { return (kind, checks) }
            guard path.hasPrefix(root + "/") else { continue }
            let name = path.dropFirst(root.count + 1)
            return checks.first { $0.rawValue == name }.map { (kind, [$0]) }
        }
        return nil
    }

    func run(
        _ checks: [Check], kind: String, _ request: HTTPRequest, _ record: HealthRecord
    ) -> EventLoopFuture<HTTPResponse> {
        var excluded = Set(request.values(of: "exclude"))
        if !request.values(of: "include").contains(Check.peerConnections.rawValue) {
            excluded.insert(Check.peerConnections.rawValue)
        }
        let isVerbose = request.query.contains { $0.key == "verbose" }
        let wanted = checks.filter { checks.count == 1 || !excluded.contains($0.rawValue) }
        return EventLoopFuture.whenAllSucceed(wanted.map { run($0) }, on: probe.eventLoop).map { failures in
            var lines = ""
            var passed = true
            for (check, failure) in zip(wanted, failures) where check.isOfEtcd || failure != nil {
                record.check(kind, check.rawValue, passed: failure == nil)
                if let failure {
                    passed = false
                    lines += "[-]\(check.rawValue) failed: \(failure)\n"
                } else {
                    lines += "[+]\(check.rawValue) ok\n"
                }
            }
            if !passed { return .text(503, lines) }
            return .text(200, isVerbose ? lines + "ok" : "ok")
        }
    }

    /// Runs one check. The future holds the reason for a failure, or nil if the check passed.
    private func run(_ check: Check) -> EventLoopFuture<String?> {
        switch check {
        case .serializableRead: probe.probe(linearizable: false).map { $0?.message }
        case .linearizableRead: probe.probe(linearizable: true).map { $0?.message }
        case .dataCorruption:
            probe.statistics().map { statistics in
                guard let statistics else { return EtcdError.timeout.message }
                if statistics.alarms.contains(where: { $0.kind == .corrupt }) { return "alarm activated: CORRUPT" }
                return statistics.quarantine.map { _ in "alarm activated: CORRUPT; \(EtcdError.quarantined.message)" }
            }
        case .diskSpace: probe.statistics().map { $0?.isDiskFull == true ? "the disk is full" : nil }
        case .commitProgress:
            probe.statistics().map { $0?.isCommitStalled == true ? "no quorum stores the leader's entries" : nil }
        case .revocationList:
            probe.eventLoop.makeSucceededFuture(tlsFiles.refusesClients ? "--client-crl-file cannot be read" : nil)
        case .peerConnections:
            PeerConnectionCheck(loop: probe.eventLoop, fetchPeerReports: fetchPeerReports).run(probe.statistics())
        case .nonLearner:
            probe.statistics().map { statistics in
                guard let statistics else { return EtcdError.timeout.message }
                return statistics.isLearner ? "not supported for learner" : nil
            }
        }
    }
}
