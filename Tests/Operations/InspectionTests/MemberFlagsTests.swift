import MartletAdministration
import MartletClient
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct MemberFlagsTests {
    /// Member 1 leads. Nil stands for etcd.
    private func pages(_ priorities: [Int?]) -> [MetricSamples] {
        priorities.enumerated().map { place, priority in
            let own = priority.map { "martlet_server_leader_priority \($0)\nmartlet_server_max_learners \(2 + place)" }
            return MetricSamples(
                """
                etcd_server_id{server_id="\(place + 1)"} 1
                etcd_server_is_leader \(place == 0 ? 1 : 0)
                \(own ?? "")
                """)
        }
    }

    @Test func onlyAHigherVoterUndoesAMoveToAMartlet() {
        func preferred(_ priorities: [Int?], voters: [UInt64] = [1, 2, 3]) -> UInt64? {
            MemberFlags(pages(priorities)).preferred(to: 1, among: voters)
        }
        #expect(preferred([0, 1, 2]) == 3 && preferred([0, 1, 2], voters: [1, 2]) == 2 && preferred([-1, nil]) == 2)
        #expect(preferred([1, 1, 0]) == nil && preferred([nil, 1, 2]) == nil && preferred([0, nil]) == nil)
    }

    @Test func theLowestLimitOnLearnersCounts() {
        let flags = MemberFlags(pages([nil, 0, 0]))
        #expect(flags.learnerLimit(of: [2, 3], given: nil) == 3 && flags.learnerLimit(of: [2, 3], given: 1) == 1)
        // Member 1 is etcd, and member 4 does not answer.
        #expect(
            flags.learnerLimit(of: [1, 2], given: nil) == nil && flags.learnerLimit(of: [2, 4], given: nil) == nil)
        #expect(flags.learnerLimit(of: [1, 2], given: 9) == 3)
    }

    @Test func aReplacementNeedsRoomBesideAStandby() async throws {
        let members = (1...4).map {
            Member(id: $0, name: "m\($0)", peerURLs: ["http://m\($0):2380"], isLearner: $0 == 4)
        }
        let plan = try MemberReplacement(of: 3, name: nil, peerURLs: nil, among: members)
        #expect(plan.voters.map(\.id) == [1, 2] && plan.initialCluster.contains("m4="))
        try await plan.checkLearnerCapacity { 2 }
        await #expect(throws: AdministrationError.self) { try await plan.checkLearnerCapacity { 1 } }
        await #expect(throws: AdministrationError.self) { try await plan.checkLearnerCapacity { nil } }
        try await MemberReplacement(of: 3, name: nil, peerURLs: nil, among: members.dropLast()).checkLearnerCapacity {
            nil
        }
        let second = try MemberReplacement(of: 3, name: nil, peerURLs: nil, among: members.suffix(3))
        await #expect(throws: AdministrationError.self) { try await second.checkLearnerCapacity { 2 } }
        #expect(throws: AdministrationError.self) {
            try MemberReplacement(of: 3, name: nil, peerURLs: nil, among: members.suffix(2))
        }
    }

    @Test func theDoctorShowsPriorities() {
        func notes(_ priorities: [Int?]) -> [Finding] {
            var examination = Examination()
            examination.subjects = pages(priorities).enumerated().map { place, page in
                var subject = Examination.Subject(name: "m\(place + 1)")
                (subject.id, subject.status, subject.metrics) = (UInt64(place + 1), .with { $0.leader = 1 }, page)
                return subject
            }
            return examination.findings(at: 0).filter { $0.check == "priority" && $0.severity == .note }
        }
        #expect(notes([0, nil, 0]).isEmpty)
        #expect(notes([0, nil, -1]).map(\.text) == ["the leader priorities are m1=0, m2=0, m3=-1; m1 leads"])
        #expect(notes([-1, -1, nil]).first?.text.hasSuffix("m1 leads, though m3 has a higher one") == true)
        #expect(notes([0, 1, 0]).first?.remedy.hasPrefix("It takes over") == true)
        #expect(notes([nil, 1, 0]).first?.remedy.contains("does not know priorities") == true)
    }
}
