import Base
import Foundation
import MartletAdministration
import MartletCommandSupport
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct DiagnosisTests {
    private let now = 1_000_000_000

    /// The findings for three sound members, after a change of the first.
    private func checks(
        _ metrics: [String: Double] = [:], _ change: (inout Etcdserverpb_StatusResponse) -> Void = { _ in }
    ) -> [String] {
        var examination = Examination()
        examination.committedIndex = 10_000
        examination.subjects = (1...3).map { number in
            var subject = Examination.Subject(name: "m\(number)")
            var status = Etcdserverpb_StatusResponse.with {
                ($0.leader, $0.version, $0.raftAppliedIndex, $0.dbSizeQuota) = (1, "3.7.1", 10_000, 1000)
            }
            if number == 1 { change(&status) }
            subject.status = status
            subject.metrics = MetricSamples(number > 1 ? "" : metrics.map { "\($0) \($1)\n" }.joined())
            return subject
        }
        return examination.findings(at: now).map { "\($0.severity) \($0.check)" }
    }

    @Test func aLearnerAloneSaysNothingAboutTheQuorum() {
        var (examination, learner) = (Examination(), Examination.Subject(name: "m"))
        (learner.isLearner, learner.status) = (true, .with { $0.leader = 1 })
        learner.metrics = MetricSamples("")
        (examination.knowsMembers, examination.subjects) = (false, [learner])
        #expect(examination.findings(at: now).map(\.check) == ["endpoints", "learner"])
    }

    @Test func peersTellTheIdentityOfAMemberThatDoesNotAnswer() {
        var examination = Examination()
        examination.subjects = ["m1", "m2", "m3"].map { .init(name: $0) }
        for i in 0..<3 { examination.subjects[i].id = UInt64(0xa1 + i) }
        let own = "martlet_cluster_identity{identity=\"2027-b\"} 1\netcd_debugging_mvcc_current_revision 11\n"
        for i in 0..<2 { examination.subjects[i].metrics = MetricSamples(own) }
        func texts() -> [String] { examination.findings(at: now).filter { $0.check == "identity" }.map(\.text) }
        #expect(texts().isEmpty)
        examination.subjects[0].metrics = MetricSamples(
            own + #"martlet_cluster_foreign_members{identity="2026-a",member="a3"} 1"#)
        #expect(
            texts() == [
                "members with one cluster ID hold the data of different clusters: 2026-a at m3; "
                    + "2027-b at m1 (revision 11), m2 (revision 11)"
            ])
    }

    @Test func aLearnerThatServesIsJudgedLikeAFollower() {
        var examination = Examination()
        examination.subjects = [1, 2].map { (id: UInt64) in
            var subject = Examination.Subject(name: "m\(id)")
            subject.id = id
            subject.isLearner = id == 2
            subject.status = .with { $0.leader = 1 }
            subject.metrics = MetricSamples("")
            return subject
        }
        func problems(_ examination: Examination) -> [String] {
            examination.findings(at: now).filter { $0.severity != .note }.map(\.check)
        }
        examination.views = views { _ in }
        #expect(problems(examination) == [])
        examination.views = views { $0.access?.users[[1]] = [] }
        #expect(problems(examination) == ["users"])

        examination.views = views { ($0.revisions, $0.hash, $0.readFailure) = ([], nil, "timed out") }
        examination.subjects[1].readFailure = "timed out"
        #expect(problems(examination) == ["reads"])

        // The voter's client URL cannot be reached from the standby's site, but the learner's read shows the quorum.
        examination.views = [views { _ in }[1]]
        examination.subjects[1].readFailure = nil
        examination.subjects[0].status = nil
        examination.subjects[0].metrics = nil
        #expect(problems(examination) == ["unreachable"])
    }

    @Test func aRootPasswordWithoutAuthenticationIsAWarning() {
        #expect(checks(["martlet_auth_missing": 1]) == ["warning authentication"])
        #expect(checks(["martlet_auth_missing": 0]).isEmpty)
    }

    @Test func aV2APIThatCouldNotBeCheckedIsAWarning() {
        var examination = Examination()
        examination.subjects = ["off", "unknown", "on"].map { .init(name: $0) }
        (examination.subjects[1].servesV2, examination.subjects[2].servesV2) = (nil, true)
        let found = examination.findings(at: now).filter { $0.check == "v2" }
        #expect(found.map { "\($0.severity) \($0.subject)" } == ["warning unknown", "warning on"])
    }

    @Test func peersTellTheClockOfAMemberThatDoesNotAnswer() {
        var examination = Examination()
        examination.subjects = ["off", "up"].map { .init(name: $0) }
        examination.subjects[0].id = 0xab
        examination.subjects[1].metrics = MetricSamples(#"martlet_network_peer_clock_difference_seconds{To="ab"} 3600"#)
        let found = examination.findings(at: now).first { $0.check == "clock" && $0.subject == "off" }
        #expect(found?.text == "its clock is 3600 s behind its peers'")
    }

    @Test func aReserveIsRecommendedForKubernetesAndNamesThePrefix() {
        func findings(reserves: [Int], used: Int64 = 0, kubernetes: Bool) -> [Finding] {
            var examination = Examination()
            examination.holdsKubernetes = kubernetes
            examination.subjects = reserves.enumerated().map { number, reserve in
                var subject = Examination.Subject(name: "m\(number)")
                subject.status = .with {
                    ($0.leader, $0.version, $0.dbSizeQuota, $0.dbSizeInUse) = (1, "3.7.1", 100, used)
                }
                subject.metrics = MetricSamples(
                    """
                    martlet_server_quarantined 0
                    martlet_quota_reserve_bytes \(reserve)
                    martlet_quota_filling_prefix_bytes{prefix="/registry/pods/"} 70
                    """)
                return subject
            }
            return examination.findings(at: now)
        }
        #expect(findings(reserves: [0], kubernetes: false).isEmpty && findings(reserves: [9], kubernetes: true).isEmpty)
        #expect(findings(reserves: [0], kubernetes: true).map(\.check) == ["quota-policy"])
        #expect(findings(reserves: [9, 0, 9], kubernetes: false).map(\.subject) == ["m1"])
        let (near, above) = (
            findings(reserves: [9], used: 99, kubernetes: true), findings(reserves: [9], used: 100, kubernetes: true)
        )
        #expect((near + above).map(\.severity) == [.warning, .error])
        #expect((near + above).allSatisfy { $0.text.hasSuffix("it is filled by /registry/pods/") })
    }

    @Test func eachRuleHasTwoSides() {
        #expect(checks() == [])
        #expect(checks { $0.raftAppliedIndex = 5000 } == [] && checks { $0.raftAppliedIndex = 4999 } == ["warning lag"])
        #expect(checks { $0.dbSize = 799 } == [] && checks { $0.dbSize = 800 } == ["warning quota"])
        let martlet = ["martlet_server_quarantined": 0.0]
        #expect(checks(martlet) { $0.dbSize = 900 } == [] && checks(martlet) { $0.dbSizeInUse = 900 } != [])
        #expect(checks { $0.errors = ["memberID:1 alarm:NOSPACE "] } == ["error quota"])
        #expect(checks(["martlet_server_quarantined": 1]) == ["error corruption"])
        #expect(checks(["martlet_backend_damaged": 1]) == ["error corruption"])
        #expect(checks { $0.leader = 0 } == ["error leader"])
        #expect(checks { $0.version = "3.6.14" } == ["warning release"] && checks { $0.version = "3.7.2" } == [])
        #expect(checks(["martlet_disk_stall_seconds": 0.9]) == [] && checks(["martlet_disk_full": 1]) == ["error disk"])
        #expect(checks(["martlet_disk_stall_seconds": 9]) == ["warning disk"])
        #expect(checks(["martlet_disk_stall_seconds": 9, "martlet_disk_refusing_clients": 1]) == ["error disk"])
        func syncs(_ all: Double, fast: Double) -> [String] {
            let name = "etcd_disk_wal_fsync_duration_seconds"
            return checks([name + "_count": all, name + #"_bucket{le="0.016"}"#: fast])
        }
        #expect(syncs(1000, fast: 990) == [] && syncs(99, fast: 0) == [] && syncs(1000, fast: 989) == ["warning disk"])
    }

    /// As with authentication and without a quorum.
    @Test func aMemberWithoutAStatusIsJudgedByItsMetrics() {
        var examination = Examination()
        examination.subjects = ["up", "down", "down"].map { .init(name: $0) }
        #expect(examination.findings(at: now).allSatisfy { $0.check == "unreachable" })
        examination.subjects[0].metrics = MetricSamples("etcd_server_has_leader 0")
        #expect(examination.findings(at: now).map(\.check) == ["quorum", "unreachable", "unreachable", "status"])
    }

    @Test func nobodyIsReplacedWithoutAQuorum() {
        var examination = Examination()
        examination.subjects = ["up", "down", "down"].map { .init(name: $0) }
        examination.subjects[0].status = .with { $0.leader = 1 }
        func advisesIt() -> Bool { examination.findings(at: now).contains { $0.remedy.contains("member replace") } }
        #expect(advisesIt())
        // It still remembers its leader.
        examination.subjects[0].readFailure = "timed out"
        #expect(!advisesIt() && examination.findings(at: now).first?.check == "quorum")
        examination.subjects[1].status = .with { $0.leader = 1 }
        #expect(advisesIt() && examination.findings(at: now).map(\.check).contains("reads"))
    }

    @Test func theClockThatDiffersFromAllIsNamed() {
        func clocks(_ a: Double, _ b: Double) -> [String] {
            let name = "martlet_network_peer_clock_difference_seconds"
            return checks([name + #"{To="a"}"#: a, name + #"{To="b"}"#: b])
        }
        #expect(clocks(-60, -61) == ["warning clock"] && clocks(60, 0.1) == [] && clocks(0.9, 0.9) == [])
    }

    /// The findings for two members that agree, after a change of the second.
    private func agreement(_ change: (inout Examination.View) -> Void) -> [Finding] {
        var examination = Examination()
        examination.views = views(change)
        return examination.findings(at: now)
    }

    private func views(_ change: (inout Examination.View) -> Void) -> [Examination.View] {
        [1, 2].map { (id: UInt64) in
            var view = Examination.View(endpoint: "e\(id)")
            view.list = .with {
                ($0.header.clusterID, $0.header.memberID) = (7, id)
                $0.members = [1, 2].map { (id: UInt64) in .with { ($0.id, $0.clientUrls) = (id, ["e\(id)"]) } }
            }
            (view.revisions, view.hash, view.access) = ([10, 12], .with { $0.hash = 5 }, AccessRules())
            if id == 2 { change(&view) }
            return view
        }
    }

    @Test func aComparisonThatCouldNotRunIsAWarningUnlessTheReleasesDiffer() {
        #expect(agreement { ($0.revisions, $0.hash) = ([], nil) }.map(\.severity) == [.warning])
        #expect(agreement { $0.hash = nil }.map(\.severity) == [.warning])
        #expect(agreement { $0.access = nil }.map(\.severity) == [.warning])
        #expect(agreement { $0.version = "3.5.1" }.map(\.severity) == [.note])
    }

    @Test func usersAndRolesMustMeanTheSame() {
        func checks(_ change: (inout Examination.View) -> Void) -> [String] {
            agreement(change).filter { $0.severity == .error }.map(\.check)
        }
        #expect(checks { $0.access?.users[[1]] = [] } == ["users"])
        #expect(checks { $0.access?.roles[[1]] = [[2]] } == ["users"])
        #expect(checks { $0.access?.revision = 9 } == ["users"], "another password")
        #expect(checks { ($0.access, $0.version) = (revised, "3.5.1") } == [], "releases count differently")
    }

    private var revised: AccessRules {
        var rules = AccessRules()
        rules.revision = 9
        return rules
    }

    @Test func endpointsMustBeOneClusterWithOneState() {
        func checks(_ change: (inout Examination.View) -> Void) -> [String] { agreement(change).map(\.check) }
        #expect(checks { _ in } == [] && checks { $0.revisions = [12, 13] } == [])
        #expect(checks { $0.revisions = [13, 13] } == ["corruption"] && checks { $0.hash?.hash = 6 } == ["corruption"])
        #expect(checks { $0.hash = .with { ($0.hash, $0.compactRevision) = (6, 3) } } == ["hashes"])
        #expect(checks { ($0.hash, $0.version) = (.with { $0.hash = 6 }, "3.5.1") } == ["hashes"])
        #expect(checks { ($0.revisions, $0.hash) = ([], nil) } == ["hashes"], "a user who may not read")
        #expect(checks { $0.list?.header.clusterID = 8 } == ["clusters"])
        // One member at two endpoints, and two with one ID.
        #expect(checks { $0.list?.header.memberID = 1 } == [])
        let twins = checks {
            $0.list?.header.memberID = 1
            $0.list?.members[0].clientUrls = ["e2"]
        }
        #expect(twins == ["clusters"])
    }

    @Test func aLongHistoryNeedsACompaction() {
        func history(_ revision: Double, compacted: Double = -1, keys: Double = 10, hoursAgo: Double = 0) -> Bool {
            let values = [
                "current_revision": revision, "compact_revision": compacted, "keys_total": keys,
                "db_compaction_last": Double(now) - hoursAgo * 3600,
            ]
            let named = Dictionary(uniqueKeysWithValues: values.map { ("etcd_debugging_mvcc_" + $0, $1) })
            return checks(named) == ["warning compaction"]
        }
        #expect(!history(9999) && history(10_000) && !history(100_000, keys: 90_000))
        #expect(!history(1e6, compacted: 5, hoursAgo: 23) && history(1e6, compacted: 5, hoursAgo: 25))
    }

    @Test func certificatesWarnAMonthAhead() {
        var examination = Examination()
        examination.certificates = [31, 29, -1].map { .init(place: "\($0)", expiry: now + $0 * 86_400) }
        let found = examination.findings(at: now).filter { $0.check == "certificate" }
        #expect(found.map { "\($0.severity) \($0.subject)" } == ["error -1", "warning 29"])
    }

    @Test func anyPageOfMetricsIsHarmless() {
        var random = SeededGenerator(seed: 1)
        let names = [
            "etcd_server_quota_backend_bytes", "etcd_disk_wal_fsync_duration_seconds_count",
            #"etcd_disk_wal_fsync_duration_seconds_bucket{le="0.016"}"#, "etcd_debugging_mvcc_current_revision",
            "etcd_debugging_mvcc_compact_revision", "martlet_disk_stall_seconds",
        ]
        let values: [Double] = [.nan, .infinity, -.infinity, 1e300, -9e17, 9e17, 1e-300, 0, 1]
        var kinds: Set<String> = []
        for _ in 0..<500 {
            let page = Dictionary(uniqueKeysWithValues: names.map { ($0, values[random.next(below: values.count)]) })
            kinds.formUnion(checks(page) { $0.dbSize = .max })
        }
        #expect(kinds == ["warning quota", "warning disk", "warning compaction"])
    }

    @Test func printedWordsReachAShellUnchanged() async throws {
        var random = SeededGenerator(seed: 1)
        let pieces = ["a", " ", "'", "\"", "$(id)", "`", "\\", "\n", "\u{1B}", "é", "*", ";", "~", "!", "\u{301}"]
        let words = (0..<200).map { _ in
            (0..<random.next(below: 5)).map { _ in pieces[random.next(below: 15)] }.joined()
        }
        let line = words.map(ShellWord.quote).joined(separator: " ")
        #expect(line.utf8.allSatisfy { (0x20..<0x7F).contains($0) })
        let result = try await Subprocess.run("/bin/bash", ["-c", #"printf '%s\0' "# + line])
        #expect(result.output == words.flatMap { $0.utf8 + [0] })
        for word in words {
            #expect(!(SafeText.word(word.utf8) + SafeText.line(word)).utf8.contains { $0 < 0x20 })
        }
    }
}
