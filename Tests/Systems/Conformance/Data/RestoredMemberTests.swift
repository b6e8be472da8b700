import Foundation
import TestSupport
import Testing

/// The log of a restored member never held the restored keys.
@Suite(.serialized, .needsOwnProcess) struct RestoredMemberTests {
    /// Runs `body` with a stopped member that was restored with the key `old` and has got the key `new` since.
    private func withRestored(_ body: (ClusterUnderTest, ServerProgram) async throws -> Void) async throws {
        let purpose = "a restored member"
        guard let martlet = Programs.martlet(for: purpose), let etcdctl = Programs.etcdctl("3.5", for: purpose),
            let etcdutl = Programs.etcdutl(for: purpose)
        else { return }
        try await ClusterUnderTest.with([martlet]) { cluster in
            let options = cluster.members[0].options
            let backup = options.dataDirectory + ".db"
            try await cluster.put("old", "v", at: 0)
            let client = EtcdCtl(path: etcdctl, endpoint: "127.0.0.1:\(options.clientPort)")
            try #require(try await client.run(["snapshot", "save", backup]).status == 0)
            await cluster.stop(0)
            try FileManager.default.removeItem(atPath: options.dataDirectory)
            let restore = try await Subprocess.run(
                etcdutl,
                [
                    "snapshot", "restore", backup, "--name", options.name, "--data-dir", options.dataDirectory,
                    "--initial-cluster", "\(options.name)=\(options.peerURL)", "--initial-advertise-peer-urls",
                    options.peerURL,
                ])
            try #require(restore.status == 0, "\(restore.errorText)")
            try await cluster.restart(0)
            try await cluster.put("new", "v", at: 0)
            await cluster.stop(0)
            try await body(cluster, martlet)
        }
    }

    @Test func doesNotStartWithAnEmptyDatabase() async throws {
        try await withRestored { cluster, _ in
            try Data().write(to: URL(fileURLWithPath: cluster.members[0].options.dataDirectory + "/member/snap/db"))
            let refusal = await #expect(throws: TestServer.NotReady.self) { try await cluster.restart(0) }
            #expect(refusal?.log.contains("restore the backup again") == true, "\(refusal?.log ?? "")")
        }
    }

    @Test func givesANewMemberAllKeysWithoutItsSnapshotFile() async throws {
        try await withRestored { cluster, martlet in
            let folder = cluster.members[0].options.dataDirectory + "/member/snap"
            for name in try FileManager.default.contentsOfDirectory(atPath: folder) where name.hasSuffix(".snap") {
                try FileManager.default.removeItem(atPath: "\(folder)/\(name)")
            }
            try await cluster.restart(0)
            let added = try await cluster.join(martlet)
            #expect(try await cluster.get("old", at: added) == "v")
        }
    }
}
