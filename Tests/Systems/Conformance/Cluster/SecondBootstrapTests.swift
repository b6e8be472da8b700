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

            // The survivor has taken nothing from the others.
            await cluster.stop(2)
            try cluster.launch(2) { $0.arguments.append("--force-new-cluster") }
            try await cluster.wait("the old key") { (try? await cluster.get("old", at: 2)) == "v" }
            #expect(try await cluster.get("new", at: 2) == nil)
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
