import Foundation
import TestSupport
import Testing

/// Directories, addresses and values as operators have them.
@Suite(.serialized, .needsOwnProcess) struct SetupTests {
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
            #expect(await server.waitForEnd()?.status == 1)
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
        // As in a container with IPv4 alone.
        try #require(
            try await Subprocess.run(ip, inside + [ip, "-6", "address", "flush", "scope", "link"]).status == 0)
        let flags = [
            "--listen-client-urls=http://0.0.0.0:2379", "--listen-peer-urls=http://0.0.0.0:2380",
            "--listen-metrics-urls=http://0.0.0.0:2381",
        ]
        let options = TestServer.Options(
            dataDirectory: directory + "/data", clientPort: 2379, peerPort: 2380, arguments: flags,
            wrapper: network.wrapper(0))
        let server = try await TestServer.start(martlet, options)
        for host in ["127.0.0.1", "[::1]"] {
            for place in ["2379/version", "2380/version", "2381/metrics"] {
                let curl = inside + ["curl", "-gfs", "--noproxy", "*", "http://\(host):\(place)"]
                #expect(try await becomesTrue { try await Subprocess.run(ip, curl).status == 0 }, "\(host):\(place)")
            }
        }
        await server.crash()
        await network.remove()
    }

    @Test func formsThatEtcdTakes() async throws {
        guard let martlet = Programs.martlet(for: "forms of flags") else { return }
        let directory = try PackageFiles.temporaryDirectory("forms")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let log = directory + "/new/logs/etcd.log"
        let flags = ["--config-file=", "--socket-reuse-port", "--enable-log-rotation", "--log-outputs=stderr,\(log)"]
        try await withServer(martlet, arguments: flags) { first in
            var options = TestServer.Options(dataDirectory: directory + "/data", arguments: ["--socket-reuse-port"])
            options.peerPort = first.options.peerPort
            try await TestServer.start(martlet, options).stop()
        }
        #expect(try String(contentsOfFile: log, encoding: .utf8).contains("ready to serve"))
    }

    @Test(arguments: [false, true]) func metricsHaveTheClientsTLSOrTheirOwn(hasOwn: Bool) async throws {
        let directory = try PackageFiles.temporaryDirectory("metrics")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        guard let martlet = Programs.martlet(for: "TLS"),
            let clients = try await TestAuthority.make(in: directory, for: "TLS"),
            let scrapers = try await TestAuthority.make(in: directory, name: "scrapers", for: "TLS")
        else { return }
        let (member, own) = (
            try await clients.issue("m", commonName: "m"), try await scrapers.issue("o", commonName: "o")
        )
        let url = "https://127.0.0.1:\(LoopbackPorts.next())"
        var flags = [
            "--listen-metrics-urls", url, "--cert-file", member.certificate, "--key-file", member.key,
            "--trusted-ca-file", clients.certificate,
        ]
        if hasOwn {
            flags += ["--metrics-cert-file", own.certificate, "--metrics-key-file", own.key]
            flags += ["--metrics-trusted-ca-file", scrapers.certificate]
        }
        try await withServer(martlet, arguments: flags) { _ in
            var served: [Bool] = []
            for (authority, address) in [(clients, 1), (clients, 9), (scrapers, 9)] {
                let pair = try await authority.issue("client", commonName: "c", names: ["IP:127.0.0.\(address)"])
                let curl = [
                    "curl", "-fs", "--noproxy", "*", "--retry", "3", "--retry-connrefused", "--cert", pair.certificate,
                    "--key", pair.key, "--cacert", (hasOwn ? scrapers : clients).certificate, url + "/metrics",
                ]
                served.append(try await Subprocess.run("/usr/bin/env", curl).status == 0)
            }
            #expect(served == [!hasOwn, false, hasOwn])
        }
    }
}
