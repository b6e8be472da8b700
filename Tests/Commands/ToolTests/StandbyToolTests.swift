import Foundation
import MartletClient
import TestSupport
import Testing

/// `martletctl` beside a learner.
@Suite(.needsOwnProcess) struct StandbyToolTests {
    /// Adds a learner, and returns its ID and the options to start it with.
    private func addLearner(to member: RunningMember) async throws -> (id: String, options: TestServer.Options) {
        let voter: TestServer.Options = member.server.options
        var options = TestServer.Options(dataDirectory: voter.dataDirectory + "-standby")
        options.name = "standby"
        options.initialCluster = "\(voter.name)=\(voter.peerURL),standby=\(options.peerURL)"
        options.joins = true
        options.arguments = ["--bcrypt-cost=4", "--unsafe-no-fsync"]
        let added: Member = try await member.client.addMember(peerURLs: [options.peerURL])
        return (String(added.id, radix: 16), options)
    }

    @Test func promoteWaitsUntilTheLearnerHasCaughtUp() async throws {
        try await RunningMember.with { member in
            let (id, options) = try await addLearner(to: member)
            #expect(try await member.ctl("member promote 1 --wait").errorText.contains("has no member 1"))
            let early = try await member.ctl("member promote \(id) --wait-timeout 1ms")
            #expect(early.status == 1 && early.errorText.contains("has not started"), "\(early.errorText)")

            let log: String = member.server.options.dataDirectory + "-promote.log"
            func output() -> String { (try? String(contentsOfFile: log, encoding: .utf8)) ?? "" }
            let waiting: ChildProcess = try member.start("member promote --wait \(id)", log: log)
            try await eventually { output().contains("Waiting: the new member has not started") }
            let learner: TestServer = try await TestServer.start(member.server.program, options)
            try await eventually { output().contains("\(id) promoted in cluster") }
            withExtendedLifetime(waiting) {}
            #expect(try await member.client.members().map(\.isLearner) == [false, false])

            try await member.ctl("member promote \(id) --wait").succeeded()
            #expect(try await member.ctl("member promote \(id)").errorText.contains("can only promote a learner"))
            await learner.crash()
        }
    }

    @Test func theToolsLogInAtAStandby() async throws {
        try await RunningMember.with { member in
            let (id, options) = try await addLearner(to: member)
            let learner: TestServer = try await TestServer.start(member.server.program, options)
            for line in ["user add root:p", "auth enable", "--user root:p tenant add shop:p --prefix=/shop/"] {
                try await member.ctl(line).succeeded()
            }
            for line in ["endpoint health --cluster", "endpoint hashkv --cluster", "defrag --cluster"] {
                try await member.ctl("--user root:p " + line).succeeded()
            }
            let tenants = try await member.ctl("--user root:p tenant list")
            #expect(tenants.status == 0 && tenants.errorText.isEmpty, "\(tenants.errorText)")
            let findings: String = try await member.ctl("--user root:p doctor").text
            #expect(findings.contains("standby: is a learner") && !findings.contains("could not be"), "\(findings)")

            // The learner passes even its own promotion on to the leader.
            try await RunningMember(server: learner, client: member.client)
                .ctl("--user root:p member promote \(id) --wait").succeeded()
            #expect(try await !member.ctl("--user root:p member list").text.contains("true"))
            await learner.crash()
        }
    }

    @Test func doctorAcceptsALearnerOfEtcdThatRefusesReads() async throws {
        try await RunningMember.with("etcd 3.7") { member in
            let learner: TestServer = try await TestServer.start(member.server.program, addLearner(to: member).options)
            try await eventually { try await member.client.members().allSatisfy { !$0.clientURLs.isEmpty } }
            // The client repeats each refused call until its timeout.
            let findings: String = try await member.ctl("doctor --command-timeout=4s").text
            #expect(findings.contains("standby: is a learner"), "\(findings)")
            #expect(!findings.contains("linearizable") && !findings.contains("could not be"), "\(findings)")
            await learner.crash()
        }
    }
}
