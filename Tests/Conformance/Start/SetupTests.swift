import Foundation
import TestSupport
import Testing

/// Directories, addresses and values as operators have them.
@Suite(.serialized) struct SetupTests {
    @Test(arguments: [false, true]) func aFollowerThatHasLostEntriesEndsWithTheRemedy(isWiped: Bool) async throws {
        guard let martlet = Programs.martlet(for: "a lost log") else { return }
        try await ClusterUnderTest.with([martlet, martlet, martlet]) { cluster in
            try await cluster.moveLeadership(to: 0)
            let directory = cluster.members[2].options.dataDirectory
            await cluster.stop(2)
            try FileManager.default.copyItem(atPath: directory, toPath: directory + ".old")
            try await cluster.restart(2)
            for i in 0..<10 { try await cluster.put("k\(i)", "v", at: 2) }
            await cluster.stop(2)
            try FileManager.default.removeItem(atPath: directory)
            if !isWiped { try FileManager.default.moveItem(atPath: directory + ".old", toPath: directory) }
            try cluster.launch(2) { $0.arguments.append("--initial-cluster-state=existing") }
            let server = try #require(cluster.members[2].server)
            #expect(await server.waitForEnd(timeout: .seconds(20))?.status == 1)
            #expect(server.log.contains("etcdctl member remove \(String(cluster.members[2].id, radix: 16))"))
            try await cluster.put("after", "v", at: 0)
        }
    }

    @Test func limitsMayBeAsLargeAsTheirTypes() async throws {
        guard let martlet = Programs.martlet(for: "very large limits") else { return }
        let unsigned = [
            "max-txn-ops", "max-request-bytes", "max-snapshots", "max-wals", "auth-token-ttl", "snapshot-count",
            "snapshot-catchup-entries",
        ]
        let signed = ["compaction-batch-limit", "backend-batch-limit"]
        let arguments = unsigned.map { "--\($0)=\(UInt64.max)" } + signed.map { "--\($0)=\(Int64.max)" }
        try await ClusterUnderTest.with([martlet], arguments: arguments) { cluster in
            try await cluster.put("k", "v", at: 0)
            await cluster.stop(0)
            try await cluster.restart(0)
            #expect(try await cluster.get("k", at: 0) == "v")
        }
    }

    @Test func theWildcardAddressServesBothFamilies() async throws {
        let purpose = "listening on 0.0.0.0"
        guard let martlet = Programs.martlet(for: purpose),
            let network = try await TestNetwork.make(members: 1, for: purpose)
        else { return }
        let directory = try PackageFiles.temporaryDirectory("wildcard")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let (ip, inside) = (network.wrapper(0)[0], Array(network.wrapper(0).dropFirst()))
        let server = try ChildProcess(
            ip,
            inside + [
                martlet.path, "--data-dir=\(directory)/data", "--advertise-client-urls=http://127.0.0.1:2379",
                "--listen-client-urls=http://0.0.0.0:2379", "--listen-peer-urls=http://0.0.0.0:2380",
                "--listen-metrics-urls=http://0.0.0.0:2381",
            ], outputPath: directory + "/log", errorPath: directory + "/log")
        let curl = ["curl", "-gfsS", "--noproxy", "*", "--retry", "5", "--retry-connrefused"]
        for host in ["127.0.0.1", "[::1]"] {
            for place in ["2379/version", "2380/version", "2381/metrics"] {
                let result = try await Subprocess.run(
                    ip, inside + curl + ["http://\(host):\(place)"], timeout: .seconds(60))
                #expect(result.status == 0, "\(host):\(place): \(result.errorText)")
            }
        }
        server.signal(.kill)
        await network.remove()
    }
}
