import MartletEtcdProto
import NIOCore
import TestSupport
import Testing

/// The directory of a member whose forced start has bumped the revision.
@Suite(.serialized, .needsOwnProcess) struct ForcedMemberTests {
    @Test func etcdContinuesItAndGivesANewMemberTheSameData() async throws {
        let purpose: String = "a forced start with a bump"
        guard let martlet = Programs.martlet(for: purpose), let etcd = Programs.etcd35(for: purpose) else { return }
        // The cluster keeps the version of the etcd that has bootstrapped it.
        try await ClusterUnderTest.with([etcd, etcd, etcd]) { cluster in
            try await cluster.put("old", "v", at: 0)
            for i in [1, 2] { await cluster.crash(i) }
            await cluster.stop(0)
            var forced: TestServer.Options = cluster.members[0].options
            forced.arguments += ["--force-new-cluster"]
            await (try await TestServer.start(martlet, forced)).crash()
            await cluster.adopt([(cluster.members[0].id, forced.peerPort)])
            try await cluster.restart(0)
            #expect(try await cluster.status(of: 0).header.revision > 1_000_000_000)
            try await cluster.put("new", "v", at: 0)
            let joined: Int = try await cluster.join(martlet)
            #expect(try await cluster.get("old", at: joined) == "v")
            try await cluster.expectEqualHashes()
        }
    }
}
