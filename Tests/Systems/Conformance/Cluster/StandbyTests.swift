import Foundation
import MartletEtcdProto
import NIOCore
import SwiftProtobuf
import TestSupport
import Testing

/// A learner of Martlet serves clients under a leader of either program. `MemberStateTests` calls every method there.
@Suite(.serialized, .needsOwnProcess) struct StandbyTests {
    @Test(arguments: ["martlet", "etcd 3.5", "etcd 3.7"]) func aLearnerServes(under kind: String) async throws {
        let purpose: String = "a learner that serves"
        guard let martlet = Programs.martlet(for: purpose) else { return }
        let voter: ServerProgram? =
            kind == "martlet"
            ? martlet : kind == "etcd 3.5" ? Programs.etcd35(for: purpose) : Programs.etcd37(for: purpose)
        guard let voter else { return }
        try await ClusterUnderTest.with([voter, voter], arguments: ["--strict-reconfig-check=false"]) { cluster in
            let standby: Int = try await cluster.addLearner(martlet)
            let leader: Int = try await cluster.leader()
            for (writer, reader) in [(standby, leader), (leader, standby)] {
                try await cluster.put("k", "from \(writer)", at: writer)
                #expect(try await cluster.get("k", at: reader) == "from \(writer)")
            }
            try await useLease(at: cluster.members[standby].options.clientPort)
            try await checkHealth(of: standby, cluster)

            // The leader and the learner are two of three members, but no quorum.
            try #require(cluster.members[1 - leader].server).pause()
            await #expect(throws: ClusterUnderTest.Failed.self) {
                try await cluster.get("k", at: standby, timeout: .milliseconds(300))
            }
            await cluster.crash(1 - leader)
            try await cluster.wait("the loss of the leader") { try await cluster.status(of: standby).leader == 0 }
        }
    }

    /// Uses a lease through the JSON gateway, as Patroni does.
    private func useLease(at port: Int) async throws {
        for (call, body, expected) in [
            ("grant", #"{"ID":7,"TTL":60}"#, #""TTL":"60""#), ("keepalive", #"{"ID":7}"#, #""TTL":"60""#),
            ("timetolive", #"{"ID":7}"#, #""grantedTTL":"60""#),
        ] {
            let answer = try await RawHTTP.ask("POST", "/v3/lease/\(call)", port: port, body: Array(body.utf8))
            #expect(answer?.body.contains(expected) == true, "\(call): \(answer?.body ?? "")")
        }
    }

    private func checkHealth(of standby: Int, _ cluster: ClusterUnderTest) async throws {
        let member = cluster.members[standby]
        for (path, status) in [("/health", 200), ("/readyz", 503), ("/readyz?exclude=non_learner", 200)] {
            #expect(try await RawHTTP.ask("GET", path, port: member.options.clientPort)?.status == status, "\(path)")
        }
        let lag: String = #"martlet_server_learner_lag_seconds{learner="\#(String(member.id, radix: 16))"}"#
        for i in [standby, try await cluster.leader()] where cluster.members[i].program.name == "martlet" {
            let server = try #require(cluster.members[i].server)
            try await cluster.wait("a lag of zero") { try await MetricsScrape(of: server).samples[lag] == 0 }
        }
    }
}
