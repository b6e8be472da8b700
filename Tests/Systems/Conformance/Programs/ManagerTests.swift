import Base
import ClusterSimulation
import Foundation
import MartletEtcdProto
import MartletPlatformLinux
import NIOCore
import TestSupport
import Testing

/// Replays what programs that manage etcd do: docs/operating/migrate.md lists them.
@Suite(.serialized, .needsOwnProcess) struct ManagerTests {
    /// etcd-manager first replaces the cluster by an empty one. It then copies the backup's keys from a lone member
    /// whose URLs are all `unixs`, and which gets its settings by variables.
    @Test func kOpsRestores() async throws {
        let directory = try PackageFiles.temporaryDirectory("kops")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        guard let martlet = Programs.martlet(for: "kOps"),
            let authority = try await TestAuthority.make(in: directory, for: "kOps")
        else { return }
        func run(_ tool: String, _ words: String...) async throws -> Subprocess.Result {
            try await Subprocess.run("/usr/bin/env", ["-C", directory, martlet.path + tool] + words)
        }
        try await withServer(martlet) { server in
            let tool = EtcdCtl(path: martlet.path + "ctl", endpoint: server.endpoint)
            for words in [["put", "k", "saved"], ["snapshot", "save", directory + "/backup"]] {
                try #require(try await tool.run(words).status == 0)
            }
        }
        let (client, peer) = ("unixs://127.0.0.1:8002", "unixs://127.0.0.1:8003")
        let restored = try await run(
            "utl", "snapshot", "restore", "backup", "--name=restore", "--data-dir=data",
            "--initial-cluster=restore=\(peer)", "--initial-advertise-peer-urls=\(peer)")
        try #require(restored.status == 0, "\(restored.errorText)")
        let pair = try await authority.issue("member", commonName: "member")
        let tls = [
            "CERT_FILE=\(pair.certificate)", "KEY_FILE=\(pair.key)", "TRUSTED_CA_FILE=\(authority.certificate)",
            "CLIENT_CERT_AUTH=true",
        ]
        let settings = [
            "NAME=restore", "DATA_DIR=data", "FORCE_NEW_CLUSTER=true", "INITIAL_CLUSTER=restore=\(peer)",
            "LISTEN_PEER_URLS=\(peer)", "INITIAL_ADVERTISE_PEER_URLS=\(peer)", "LISTEN_CLIENT_URLS=\(client)",
            "ADVERTISE_CLIENT_URLS=\(client)",
        ]
        let variables = (settings + tls).map { "ETCD_" + $0 } + tls.map { "ETCD_PEER_" + $0 }
        let reader = try ChildProcess(
            "/usr/bin/env", ["-C", directory] + variables + [martlet.path], outputPath: directory + "/log",
            errorPath: directory + "/log")
        defer { reader.signal(.kill) }
        let hasKey = try await becomesTrue {
            try #require(
                reader.isRunning, "\((try? String(contentsOfFile: directory + "/log", encoding: .utf8)) ?? "")")
            return try await run(
                "ctl", "--endpoints=\(client)", "--cacert=\(authority.certificate)", "--cert=\(pair.certificate)",
                "--key=\(pair.key)", "get", "k"
            ).text == "k\nsaved\n"
        }
        #expect(hasKey)
    }

    /// The role counts the lines of `endpoint health`. Without a healthy majority it wipes the first member; with one,
    /// it replaces the broken member.
    @Test func kubesprayReplacesOnlyTheBrokenMember() async throws {
        guard let martlet = Programs.martlet(for: "kubespray"), let etcdctl = Programs.etcdctl("3.5", for: "kubespray")
        else { return }
        try await ClusterUnderTest.with([martlet, martlet, martlet]) { cluster in
            try await cluster.put("k", "right", at: 2)
            await cluster.stop(2)
            try AlteredStore.changeNewestValue(
                in: cluster.members[2].options.dataDirectory + "/member/snap/db", on: LinuxDisk())
            try await cluster.restart(2)
            try await cluster.wait("the quarantine") {
                try await cluster.status(of: 2).errors.contains { $0.contains("quarantine") }
            }
            let all = cluster.members.compactMap(\.server?.endpoint).joined(separator: ",")
            // Both tools try the broken member again until their timeout.
            try await cluster.wait("the diagnosis") {
                try await EtcdCtl(path: martlet.path + "ctl", endpoint: all).run(["--command-timeout=2s", "doctor"])
                    .text.contains("error: m3: is in quarantine")
            }
            try await cluster.wait("two healthy members of three") {
                let health = try await EtcdCtl(path: etcdctl, endpoint: all).run([
                    "--command-timeout=2s", "endpoint", "health",
                ])
                let lines = health.text + health.errorText
                return lines.ranges(of: "is healthy").count == 2 && lines.ranges(of: "is unhealthy").count == 1
            }
            try await cluster.remove(2)
            #expect(try await cluster.get("k", at: try await cluster.join(martlet)) == "right")
        }
    }

    @Test func aForgottenForceNewClusterDoesNotSplitAClusterThatHasGrown() async throws {
        guard let martlet = Programs.martlet(for: "a repeated forced start") else { return }
        try await ClusterUnderTest.with([martlet]) { cluster in
            await cluster.stop(0)
            try cluster.launch(0) { $0.arguments += ["--force-new-cluster"] }
            try await cluster.wait("the forced start") { (try? await cluster.put("k", "v", at: 0)) != nil }
            let joined = try await cluster.join(martlet)
            // After a kill only the log knows the new member.
            await cluster.crash(0)
            for _ in 0..<2 {
                let refusal = await #expect(throws: TestServer.NotReady.self) { try await cluster.restart(0) }
                #expect(refusal?.end?.status == 1 && refusal?.log.contains("take the flag out of the settings") == true)
                #expect(refusal?.log.contains(cluster.members[joined].options.peerURL) == true)
            }
            await cluster.crash(joined)
            try await cluster.restart(0)
            #expect(try await cluster.get("k", at: 0) == "v")
        }
    }

    /// After a power cut the member with the flag may start first, so the others' silence proves nothing.
    @Test func aForgottenForceNewClusterDoesNotRemoveAQuorumThatIsDown() async throws {
        guard let martlet = Programs.martlet(for: "a repeated forced start") else { return }
        try await ClusterUnderTest.with([martlet]) { cluster in
            await cluster.stop(0)
            let usual: [String] = cluster.members[0].options.arguments
            try cluster.launch(0) { $0.arguments += ["--force-new-cluster"] }
            try await cluster.wait("the forced start") { (try? await cluster.put("k", "v", at: 0)) != nil }
            for _ in 1...2 { try await cluster.join(martlet) }
            await cluster.stop(0)
            try await cluster.wait("a put") {
                (try? await cluster.put("paid", "v", at: 1, timeout: .seconds(2))) != nil
            }
            for i in 1...2 { await cluster.crash(i) }
            let refusal = await #expect(throws: TestServer.NotReady.self) { try await cluster.restart(0) }
            let command: String = "martletutl recover \(cluster.members[0].options.dataDirectory)"
            try #require(refusal?.end?.status == 1 && refusal?.log.contains(command) == true)
            try cluster.launch(0) { $0.arguments = usual }
            try await cluster.restart(1)
            try await cluster.wait("the put") { (try? await cluster.get("paid", at: 0)) == "v" }
        }
    }

    @Test func scriptsFindEtcdsFieldsInTheLog() async throws {
        guard let martlet = Programs.martlet(for: "the log of maintenance") else { return }
        try await withServer(martlet) { server in
            let tool = EtcdCtl(path: martlet.path + "ctl", endpoint: server.endpoint)
            for words in [["put", "k", "1"], ["put", "k", "2"], ["compaction", "3", "--physical"], ["defrag"]] {
                #expect(try await tool.run(words).status == 0)
            }
            func line(_ message: String) async throws -> JSON {
                try #require(await becomesTrue { server.log.contains(message) })
                return try JSON.parse(
                    try #require(server.log.split(separator: "\n").first { $0.contains(message) }).utf8)
            }
            let compaction = try await line("finished scheduled compaction")
            #expect(compaction["compact-revision"] == .number("3"))
            #expect(compaction["number-of-keys-compacted"] == .number("1") && compaction["hash"] != nil)
            for line in [compaction, try await line("finished defragmenting directory")] {
                #expect(line["took"]?.string.flatMap(GoDuration.parse) != nil)
                for name in ["current-db-size", "current-db-size-in-use"] {
                    #expect(line[name]?.string?.hasSuffix(" kB") == true)
                    #expect(line[name + "-bytes"] != nil && line[name + "-bytes"]?.string == nil)
                }
            }
        }
    }

    /// Such a member gives gRPC clients no connection. Its probes and its operator still get answers.
    @Test func toolsExplainAMemberThatCannotReturn() async throws {
        guard let martlet = Programs.martlet(for: "a returning member") else { return }
        try await ClusterUnderTest.with([martlet, martlet]) { cluster in
            for i in [1, 0] { await cluster.stop(i) }
            try cluster.launch(0) { _ in }
            let endpoint = try #require(cluster.members[0].server).endpoint
            try await cluster.wait("a probe over HTTP/2") {
                let curl = ["curl", "-s", "--noproxy", "*", "--http2-prior-knowledge", endpoint + "/livez"]
                return try await Subprocess.run("/usr/bin/env", curl).text.hasPrefix("ok")
            }
            let tool = EtcdCtl(path: martlet.path + "ctl", endpoint: endpoint)
            try await cluster.wait("its status") {
                let result = try await tool.run(["--command-timeout=1s", "endpoint", "status", "-w", "json"])
                // An agent of two nodes forces a new cluster when a status shows no leader.
                #expect(result.status == 1 && !(result.text + result.errorText).contains("no leader"))
                #expect(!result.text.contains("Status"))
                return result.errorText.contains("has not caught up")
            }
            try await cluster.wait("the diagnosis") {
                try await tool.run(["--command-timeout=1s", "doctor"]).text.contains(
                    "no member that answers knows a leader")
            }
            async let waiting = tool.run(["put", "k", "v"])
            try await cluster.restart(1)
            let result = try await waiting
            #expect(result.text == "OK\n", "\(result.errorText)")
        }
    }

    /// Without `publishNotReadyAddresses` a pod of a StatefulSet has no name in DNS until it is ready.
    @Test func aMemberJoinsBeforeTheOthersCanDialIt() async throws {
        guard let martlet = Programs.martlet(for: "a pod that joins") else { return }
        try await ClusterUnderTest.with([martlet]) { cluster in
            try await cluster.put("k", "v", at: 0)
            let elsewhere = "--listen-peer-urls=http://127.0.0.1:\(LoopbackPorts.next())"
            let joined = try await cluster.join(martlet, arguments: [elsewhere])
            #expect(try await cluster.get("k", at: joined) == "v")
        }
    }

    @Test func kubeBenchFindsTheProcess() async throws {
        guard let martlet = Programs.martlet(for: "kube-bench") else { return }
        let directory = try PackageFiles.temporaryDirectory("link")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        try FileManager.default.createSymbolicLink(atPath: directory + "/etcd", withDestinationPath: martlet.path)
        let name = try await withServer(ServerProgram(name: "link", path: directory + "/etcd")) {
            try String(contentsOfFile: "/proc/\($0.pid)/comm", encoding: .utf8)
        }
        #expect(name == "etcd\n")
    }
}
