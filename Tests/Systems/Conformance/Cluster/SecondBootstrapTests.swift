import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// Members that lose their data directories, and start with the flags of their first start.
@Suite(.serialized, .needsOwnProcess) struct SecondBootstrapTests {
    private func wipe(_ i: Int, _ cluster: ClusterUnderTest) async throws {
        await cluster.crash(i)
        try FileManager.default.removeItem(atPath: cluster.members[i].options.dataDirectory)
    }

    @Test func theSurvivorJoinsNoClusterThatWasBootstrappedAgain() async throws {
        guard let martlet = Programs.martlet(for: "a second bootstrap") else { return }
        try await ClusterUnderTest.with([martlet, martlet, martlet]) { cluster in
            try await cluster.put("old", "v", at: 2)
            await cluster.stop(2)
            for i in 0..<2 { try await wipe(i, cluster) }
            for i in 0..<2 { try cluster.launch(i) { _ in } }
            try await cluster.wait("the new cluster") { (try? await cluster.put("new", "v", at: 0)) != nil }
            try cluster.launch(2) { _ in }
            try await cluster.wait("each member to see the other cluster") {
                cluster.members.allSatisfy { $0.server?.log.contains("another cluster with the same ID") == true }
            }
            try await cluster.put("new", "w", at: 1)
            let server = try #require(cluster.members[0].server)
            #expect(try await MetricsScrape(of: server).families["martlet_cluster_foreign_members"] != nil)

            // The survivor has taken nothing from the others.
            await cluster.stop(2)
            try cluster.launch(2) { $0.arguments.append("--force-new-cluster") }
            try await cluster.wait("the old key") { (try? await cluster.get("old", at: 2)) == "v" }
            #expect(try await cluster.get("new", at: 2) == nil)
        }
    }

    /// With an explicit bump, the restored members have the IDs of the one that still runs.
    @Test func restoredMembersAreNotLedByOneThatWasNotRestored() async throws {
        guard let martlet = Programs.martlet(for: "a second bootstrap") else { return }
        try await ClusterUnderTest.with([martlet, martlet, martlet]) { cluster in
            try await cluster.put("saved", "v", at: 0)
            await cluster.stop(0)
            try await cluster.put("later", "v", at: 2)
            let copy = cluster.members[0].options.dataDirectory + ".db"
            try FileManager.default.copyItem(
                atPath: cluster.members[0].options.dataDirectory + "/member/snap/db", toPath: copy)
            for i in 0..<2 {
                try await wipe(i, cluster)
                let options = cluster.members[i].options
                let restore = try await Subprocess.run(
                    martlet.path + "utl",
                    [
                        "snapshot", "restore", copy, "--skip-hash-check", "--bump-revision=1000", "--mark-compacted",
                        "--name", options.name, "--data-dir", options.dataDirectory, "--initial-cluster",
                        options.initialCluster ?? "", "--initial-advertise-peer-urls", options.peerURL,
                    ])
                try #require(restore.status == 0)
            }
            try await cluster.startAll()
            #expect(try await cluster.get("saved", at: 0) == "v")
            #expect(try await cluster.get("later", at: 0) == nil)
            try await cluster.wait("the old member to see the other cluster") {
                cluster.members[2].server?.log.contains("another cluster with the same ID") == true
            }
        }
    }

    @Test func aMistakenAdditionDoesNotStopAMemberThatIsInUse() async throws {
        guard let martlet = Programs.martlet(for: "a second bootstrap") else { return }
        try await ClusterUnderTest.with([martlet]) { used in
            try await used.put("k", "v", at: 0)
            try await ClusterUnderTest.with([martlet]) { other in
                let request = Etcdserverpb_MemberAddRequest.with {
                    $0.peerUrls = [used.members[0].options.peerURL]
                    $0.isLearner = true
                }
                let _: Etcdserverpb_MemberAddResponse = try await other.ask(0, "Cluster/MemberAdd", request)
                try await used.wait("the member to judge the call") {
                    used.members[0].server?.log.contains("another cluster has added this member's URL") == true
                }
                try await used.put("k", "w", at: 0)
            }
        }
    }

    @Test(arguments: ["etcd-cluster", "another"]) func anEmptiedFirstMemberStaysDown(token: String) async throws {
        guard let martlet = Programs.martlet(for: "a second bootstrap") else { return }
        try await ClusterUnderTest.with([martlet]) { cluster in
            try await cluster.join(martlet)
            try await wipe(0, cluster)
            for finding in ["calls this member as one of its own", "in an earlier run"] {
                try cluster.launch(0) { $0.arguments = ["--initial-cluster-token=\(token)"] }
                let server = try #require(cluster.members[0].server)
                #expect(await server.waitForEnd()?.status == 1)
                #expect(server.log.contains(finding))
            }
        }
    }
}
