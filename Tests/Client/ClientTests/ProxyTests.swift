import Foundation
import MartletClient
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// `martlet grpc-proxy` or `martlet gateway`, with one event loop, so that all that can be merged is.
struct Front {
    let pid: Int32
    let endpoint: String
    var logPath = ""

    var port: Int { endpoint.split(separator: ":").last.flatMap { Int($0) } ?? 0 }
    var log: String { (try? String(contentsOfFile: logPath, encoding: .utf8)) ?? "" }

    /// - Parameter hasAllLoops: they then share one processor, as on a busy machine.
    static func run(
        _ role: String, before members: [TestServer], _ arguments: [String] = [], hasAllLoops: Bool = false,
        _ body: (Front, EtcdClient) async throws -> Void
    ) async throws {
        guard let martlet = Server.martlet.program else { return }
        let endpoint = "127.0.0.1:\(LoopbackPorts.next())"
        let log = try PackageFiles.temporaryDirectory("front")
        defer { try? FileManager.default.removeItem(atPath: log) }
        let allowed = try String(contentsOfFile: "/proc/self/status", encoding: .utf8).firstMatch(
            of: /Cpus_allowed_list:\s*(\d+)/)
        let processor = String(try #require(allowed).1)
        let process = try ChildProcess(
            hasAllLoops ? "/usr/bin/env" : "/usr/bin/taskset",
            (hasAllLoops ? [] : ["-c", processor]) + [martlet.path, role, "start", "--listen-addr", endpoint]
                + members.map { "--endpoints=\($0.endpoint)" } + arguments,
            outputPath: log + "/log", errorPath: log + "/log")
        defer { process.signal(.kill) }
        try await withClient(.init(endpoints: [endpoint])) { client in
            _ = try await client.status()
            if hasAllLoops { _ = try await Subprocess.run("/usr/bin/taskset", ["-acp", processor, "\(process.pid)"]) }
            try await body(Front(pid: process.pid, endpoint: endpoint, logPath: log + "/log"), client)
        }
        #expect(process.isRunning, "\((try? String(contentsOfFile: log + "/log", encoding: .utf8)) ?? "")")
    }

    func sockets() throws -> Int {
        try FileManager.default.contentsOfDirectory(atPath: "/proc/\(pid)/fd").count {
            (try? FileManager.default.destinationOfSymbolicLink(atPath: "/proc/\(pid)/fd/\($0)"))?.hasPrefix("socket")
                == true
        }
    }

    func page(_ path: String) async throws -> String {
        try await Subprocess.run("/usr/bin/env", ["curl", "-s", endpoint + path]).text
    }

    /// The watches at the member, and the watchers beyond these.
    var watches: [Int] {
        get async throws {
            let lines = try await page("/proxy/metrics").split(separator: "\n")
            return ["martlet_grpc_proxy_upstream_watches ", "etcd_grpc_proxy_watchers_coalescing_total "].compactMap {
                name in
                lines.first { $0.hasPrefix(name) }.flatMap { Int($0.dropFirst(name.count)) }
            }
        }
    }
}

private func collect(_ changes: Responses<[WatchEvent]>) -> (task: Task<Void, any Error>, revisions: Locked<[Int64]>) {
    let revisions = Locked<[Int64]>([])
    let task = Task {
        for try await events in changes {
            for case .put(let entry) in events { revisions.change { $0.append(entry.modRevision) } }
        }
    }
    return (task, revisions)
}

@Suite(.needsOwnProcess) struct ProxyTests {
    @Test(arguments: [Server.martlet, .etcd35]) func watchersOfAnyRevisionEndUpInOneWatch(server: Server) async throws {
        try await withCluster(server) { members, direct in
            try await Front.run("grpc-proxy", before: members) { front, client in
                for _ in 0..<10 { try await direct.put("k", "") }
                let starts: [Int64] = [12, 12, 2, 7, 15, 11]
                var watchers: [(task: Task<Void, any Error>, revisions: Locked<[Int64]>)] = []
                for start in starts { watchers.append(collect(try await client.watch(.prefix("k"), from: start))) }
                for _ in 0..<10 { try await client.put("k", "") }
                try await eventually { watchers.allSatisfy { $0.revisions.value.last == 21 } }
                #expect(zip(starts, watchers).allSatisfy { $1.revisions.value == Array($0...21) })
                try await eventually { try await front.watches == [1, 5] }
                try await direct.compact(before: 10)
                #expect(
                    await code { for try await _ in try await client.watch(.prefix("k"), from: 3) {} } == .compacted)
                for watcher in watchers { watcher.task.cancel() }
                try await eventually { try await front.watches == [0, 0] }
                #expect(try await front.page("/health").contains(#""health":"true""#))
                let metrics = try await front.page("/metrics").split(separator: "\n")
                #expect(metrics.contains("etcd_server_has_leader 1"))
                #expect(metrics.contains("martlet_grpc_proxy_upstream_watches 0"))
                let families = metrics.filter { $0.hasPrefix("# TYPE") }
                #expect(Set(families).count == families.count)
                for (path, text) in [("/health", #""health":"true""#), ("/metrics", "# HELP"), ("/x", "404")] {
                    let curl = ["curl", "-s", "--noproxy", "*", "--http2-prior-knowledge", front.endpoint + path]
                    #expect(try await Subprocess.run("/usr/bin/env", curl).text.contains(text), "\(path) over HTTP/2")
                }
            }
        }
    }

    /// The proxy must neither merge such a watch into that of the current revision, nor open it again and again.
    @Test(.timeLimit(.minutes(2))) func aWatchFarAheadEndsAsCompacted() async throws {
        try await withCluster(.martlet) { members, direct in
            try await Front.run("grpc-proxy", before: members) { front, client in
                let current = collect(try await client.watch("k"))
                let waiting = collect(try await client.watch("k", from: .max - 2))
                for reader in [direct, client] {
                    #expect(
                        await code { for try await _ in try await reader.watch("k", from: 200_000) {} } == .compacted)
                }
                try await direct.put("k", "")
                try await eventually { current.revisions.value == [2] }
                #expect(try await front.watches == [2, 0])
                for watcher in [current, waiting] { watcher.task.cancel() }
            }
        }
    }

    @Test func aClientThatDoesNotReadDelaysNobodyAndLosesNothing() async throws {
        try await withCluster(.martlet) { members, direct in
            try await Front.run("grpc-proxy", before: members) { front, client in
                try await withClient(.init(endpoints: [front.endpoint])) { other in
                    var slow = try await other.watch("k").makeAsyncIterator()
                    let quick = collect(try await client.watch("k"))
                    try await direct.put("k", "")
                    _ = try await slow.next()
                    try await eventually { try await front.watches == [1, 1] }
                    for _ in 0..<60 { try await direct.put("k", ByteString(bytes: Data(count: 1 << 20))) }
                    try await eventually { quick.revisions.value == Array(2...62) }
                    #expect(try await front.watches == [1, 0])
                    for revision in 3...62 as ClosedRange<Int64> {
                        guard case .put(let entry)? = try await slow.next()?.first else { throw CancellationError() }
                        #expect(entry.modRevision == revision)
                    }
                    quick.task.cancel()
                    // More than a window, which the proxy passes on as it is taken.
                    let sizes = try await client.snapshot().reduce(0) { $0 + $1.data.count }
                    #expect(sizes > 60 << 20 && sizes % 512 == 32)
                }
            }
        }
    }

    @Test func noEventPassesToAUserWithoutTheRight() async throws {
        guard let etcdctl = Programs.etcdctl("3.5", for: "users") else { return }
        try await withCluster(.martlet) { members, _ in
            let members = members
            try await Front.run("grpc-proxy", before: members) { front, anonymous in
                func ctl(_ lines: String...) async throws {
                    for line in lines {
                        let words = ["--user=root:r"] + line.split(separator: " ").map(String.init)
                        try #require(try await EtcdCtl(path: etcdctl, endpoint: front.endpoint).run(words).status == 0)
                    }
                }
                func configuration(_ user: String) -> EtcdClient.Configuration {
                    var configuration = EtcdClient.Configuration(endpoints: [front.endpoint])
                    configuration.credentials = .password(user: user, password: "p")
                    return configuration
                }
                func refusal(_ client: EtcdClient) async -> ClientError.Code? {
                    await code { for try await _ in try await client.watch("k", from: 100) {} }
                }
                let early = collect(try await anonymous.watch("k"))
                try await eventually { try await front.watches == [1, 0] }
                try await ctl(
                    "user add root:r", "user add reader:p", "user add other:p", "role add r",
                    "role grant-permission r read k",
                    "user grant-role reader r", "auth enable")
                #expect(await refusal(anonymous) == .unauthenticated)
                #expect(try await front.page("/health").contains(#""health":"true""#))
                early.task.cancel()
                try await withClient(configuration("reader")) { reader in
                    let watcher = collect(try await reader.watch("k"))
                    try await ctl("put k 1")
                    try await eventually { watcher.revisions.value == [2] }
                    try await withClient(configuration("other")) { other in
                        let code = await refusal(other)
                        #expect(code == .permissionDenied)
                    }
                    // Its token and its first watch stay.
                    try await ctl("user revoke-role reader r")
                    #expect(await refusal(reader) == .permissionDenied)
                    watcher.task.cancel()
                }
            }
        }
    }

    @Test func aNamespaceHoldsAllKeys() async throws {
        try await withCluster(.martlet) { members, direct in
            try await Front.run("grpc-proxy", before: members, ["--namespace", "app/"]) { _, client in
                for key in ["ap", "app0", "app/a"] as [ByteString] { try await direct.put(key, "outside") }
                var states = client.mirror(.all).makeAsyncIterator()
                #expect(try await states.next()?.entries.keys.sorted() == ["a"])
                try await client.commit(
                    Transaction().when(.exists("a"), .isMissing("ap")).then(.put("b", "1"), .delete("a")))
                #expect(try await states.next()?.entries.keys.sorted() == ["b"])
                try await client.withLock("lock", timeToLive: patience) { lock in
                    try await client.renew(lock.lease.id)
                    try await direct.put("secret", "", lease: lock.lease.id)
                    let lease: Etcdserverpb_LeaseTimeToLiveResponse = try await client.call(
                        "Lease/LeaseTimeToLive",
                        Etcdserverpb_LeaseTimeToLiveRequest.with { ($0.id, $0.keys) = (lock.lease.id.rawValue, true) },
                        as: .local)
                    #expect(lease.keys == [lock.key.data])
                }
                // A comparison from the empty key on, in a nested transaction.
                let probe = Etcdserverpb_Compare.with {
                    ($0.rangeEnd, $0.target, $0.result, $0.value) = (Data([0]), .value, .equal, Data("1".utf8))
                }
                let txn: Etcdserverpb_TxnResponse = try await client.call(
                    "KV/Txn", Etcdserverpb_TxnRequest.with { $0.success = [.with { $0.requestTxn.compare = [probe] }] },
                    as: .change)
                #expect(txn.responses[0].responseTxn.succeeded)
                #expect(try await client.delete(.all) == 1)
                #expect(try await direct.page(.all, limit: 10).entries.map(\.key) == ["ap", "app0"])
            }
        }
    }

    @Test func progressFollowsTheEvents() async throws {
        try await withCluster(.martlet) { members, direct in
            try await Front.run("grpc-proxy", before: members) { _, client in
                try await direct.put("k", "")
                let last = try await direct.put("other", "")
                let seen = Locked<[Int64]>([])
                let watch = Task {
                    try await client.watch(.with { ($0.key, $0.startRevision) = (Data("k".utf8), 1) }) {
                        try await Task.sleep(for: .milliseconds(20))
                    } receive: { response in
                        seen.change { $0.append(response.events.first?.kv.modRevision ?? -response.header.revision) }
                    }
                }
                try await eventually { seen.value.count >= 2 }
                watch.cancel()
                #expect(seen.value.prefix(2) == [last - 1, -last])
            }
        }
    }

    /// It knows one member at first. That one hangs, and the next is killed.
    @Test func followsTheMembershipAroundFailures() async throws {
        try await withCluster(.martlet, size: 5) { members, direct in
            let members = members
            let flags = [
                "--endpoints-auto-sync-interval=50ms", "--resolver-prefix=proxies", "--resolver-ttl=60",
                "--advertise-client-url=here:1",
            ]
            try await Front.run("grpc-proxy", before: [members[0]], flags) { front, client in
                let watcher = collect(try await client.watch("k"))
                try await eventually { try await direct.get("proxies/here:1") != nil }
                #expect(try await client.members().map(\.clientURLs) == [["here:1"]])
                try await eventually {
                    front.log.split(separator: "\n").contains { line in
                        line.contains("the endpoints have changed") && members.allSatisfy { line.contains($0.endpoint) }
                    }
                }
                members[0].pause()
                await members[1].crash()
                try await eventually { (try? await client.withTimeout(.seconds(1)).put("k", "")) != nil }
                // A put that has timed out may still be applied.
                try await eventually { try await client.get("k")?.version == Int64(watcher.revisions.value.count) }
                watcher.task.cancel()
            }
        }
    }

    /// A watch that moved would find its revision compacted. The proxy knows the members by other names than theirs.
    @Test func aQuietWatchOutlastsALossOfQuorum() async throws {
        try await withCluster(.martlet, size: 3) { members, direct in
            let members = members
            let flags = [
                "--endpoints-auto-sync-interval=50ms", "--endpoints=localhost:\(members[0].options.clientPort)",
            ]
            try await Front.run("grpc-proxy", before: [], flags) { _, client in
                let seen = Locked<[Etcdserverpb_WatchResponse]>([])
                let request = Etcdserverpb_WatchRequest.with { $0.createRequest.key = Data("quiet".utf8) }
                let watch = Task {
                    try await client.call("Watch/Watch", request, as: .local) { response in
                        seen.change { $0.append(response) }
                    }
                }
                defer { watch.cancel() }
                try await eventually { seen.value.count == 1 }
                try await direct.advanceAndCompact()
                for member in members[1...] { member.pause() }
                try await Task.sleep(for: .seconds(6))
                for member in members[1...] { member.resume() }
                try await eventually { (try? await direct.put("quiet", "")) != nil }
                try await eventually { seen.value.count > 1 }
                #expect(!seen.value[1].events.isEmpty)
            }
        }
    }

    /// Two clusters of one stand for the sides of a partition.
    @Test func leavesAMemberWithoutALeader() async throws {
        try await withCluster(.martlet) { first, one in
            let first = first
            try await withCluster(.martlet) { second, other in
                try await Front.run("grpc-proxy", before: first + second) { _, client in
                    try await client.put("k", "")
                    let (used, spare) = try await one.get("k") != nil ? (one, other) : (other, one)
                    let absent = Etcdserverpb_MemberAddRequest.with {
                        $0.peerUrls = ["http://127.0.0.1:\(LoopbackPorts.next())"]
                    }
                    let _: Etcdserverpb_MemberAddResponse = try await used.call(
                        "Cluster/MemberAdd", absent, as: .change)
                    try await eventually { (try? await client.withTimeout(.seconds(1)).put("k", "")) != nil }
                    #expect(try await spare.get("k") != nil)
                }
            }
        }
    }

    @Test func readsFromALearner() async throws {
        try await withCluster(.martlet) { members, direct in
            var options = TestServer.Options(dataDirectory: members[0].options.dataDirectory + "-learner")
            options.initialCluster = "m0=\(members[0].options.peerURL),m1=\(options.peerURL)"
            options.joins = true
            let request = Etcdserverpb_MemberAddRequest.with { ($0.peerUrls, $0.isLearner) = ([options.peerURL], true) }
            let _: Etcdserverpb_MemberAddResponse = try await direct.call("Cluster/MemberAdd", request, as: .change)
            try await direct.put("k", "")
            let learner = try await TestServer.start(members[0].program, options)
            members.append(learner)
            try await Front.run("grpc-proxy", before: [learner]) { _, client in
                let range = Etcdserverpb_RangeRequest.with { ($0.key, $0.serializable) = (Data("k".utf8), true) }
                let response: Etcdserverpb_RangeResponse = try await client.call("KV/Range", range, as: .local)
                #expect(response.count == 1)
            }
        }
    }

    @Test func aResponseThatIsTooLargeLeavesTheOutcomeOpen() async throws {
        try await withCluster(.martlet) { members, direct in
            try await direct.put("k", ByteString(String(repeating: "v", count: 5_000)))
            try await Front.run("grpc-proxy", before: members, ["--max-recv-bytes=1000"]) { _, client in
                let put = Etcdserverpb_PutRequest.with { ($0.key, $0.prevKv) = (Data("k".utf8), true) }
                let error = await failure {
                    let _: Etcdserverpb_PutResponse = try await client.call("KV/Put", put, as: .change)
                }
                let version = try await direct.get("k")?.version
                #expect(version == 2 && error?.isOutcomeUnknown == true)
            }
        }
    }

    @Test func aWriteWaitsForAMemberThatRestarts() async throws {
        try await withCluster(.martlet) { members, _ in
            let old = members[0]
            try await Front.run("grpc-proxy", before: members) { front, client in
                await old.crash()
                // The proxy has noticed it when only its listener and the client's connection remain.
                try await eventually { try front.sockets() <= 2 }
                async let revision = client.put("k", "")
                try await eventually { front.log.contains("no endpoint answers") }
                members[0] = try TestServer(old.program, old.options)
                let written = try await revision
                #expect(written == 2)
            }
        }
    }

    @Test func aGatewayPassesBytesAndAvoidsADeadMember() async throws {
        try await withCluster(.martlet, size: 3) { members, _ in
            let members = members
            try await Front.run("gateway", before: members) { front, client in
                try await client.putAtLeastOnce("large", ByteString(bytes: Data(count: 1 << 20)))
                var ids: Set<UInt64> = []
                for round in 0..<9 {
                    if round == 3 { await members[0].crash() }
                    try await withClient(.init(endpoints: [front.endpoint])) { each in
                        ids.insert(try await each.status().id)
                        #expect(try await each.get("large")?.value.data.count == 1 << 20)
                    }
                }
                #expect(ids.count == 3)
                #expect(try await front.page("/version").contains("etcdserver"))
                // Both sockets of a connection are closed when its client has left. There remain the listener, the
                // first client's connection, and a probe of each member that runs.
                try await eventually { try front.sockets() <= 1 + 2 + 2 }
            }
        }
    }

    @Test func isNotHealthyWhileItsRevocationListIsUnusable() async throws {
        let directory = try PackageFiles.temporaryDirectory("proxy")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        guard let martlet = Server.martlet.program,
            let authority = try await TestAuthority.make(in: directory, for: "proxy")
        else { return }
        let pair = try await authority.issue("proxy", commonName: "proxy")
        let list = try await authority.revoke([], file: "list")
        try await withCluster(.martlet) { members, _ in
            let pages = "http://127.0.0.1:\(LoopbackPorts.next())"
            let process = try ChildProcess(
                martlet.path,
                [
                    "grpc-proxy", "start", "--listen-addr=127.0.0.1:\(LoopbackPorts.next())", "--metrics-addr=\(pages)",
                    "--endpoints=\(members[0].endpoint)", "--cert-file=\(pair.certificate)", "--key-file=\(pair.key)",
                    "--trusted-ca-file=\(authority.certificate)", "--client-crl-file=\(list)",
                ], outputPath: directory + "/log", errorPath: directory + "/log")
            defer { process.signal(.kill) }
            let front = Front(pid: process.pid, endpoint: pages)
            try await eventually { try await front.page("/health").contains(#""health":"true""#) }
            try "no list".write(toFile: list, atomically: true, encoding: .utf8)
            try await eventually { try await front.page("/health").contains("--client-crl-file cannot be read") }
            #expect(try await front.page("/metrics").contains("\nmartlet_tls_reloads_failing 1\n"))
            _ = try await authority.revoke([], file: "list")
            try await eventually { try await front.page("/health").contains(#""health":"true""#) }
        }
    }

    /// A member's refusal of the proxy's read counts as health. The same words from a failed connection must not.
    @Test(arguments: ["permission denied", "user name is empty"])
    func isNotHealthyWithoutAConnection(words: String) async throws {
        let directory = try PackageFiles.temporaryDirectory("proxy")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        guard let martlet = Server.martlet.program,
            let authority = try await TestAuthority.make(in: directory, for: "proxy")
        else { return }
        let pair = try await authority.issue("member", commonName: words, names: ["DNS:elsewhere"])
        var options = TestServer.Options(dataDirectory: directory + "/member")
        options.security = TestSecurity(authority: authority.certificate, server: pair, client: pair)
        let member = try await TestServer.start(martlet, options)
        let pages = "http://127.0.0.1:\(LoopbackPorts.next())"
        let process = try ChildProcess(
            martlet.path,
            [
                "grpc-proxy", "start", "--listen-addr=127.0.0.1:\(LoopbackPorts.next())", "--metrics-addr=\(pages)",
                "--endpoints=https://127.0.0.1:\(options.clientPort)", "--cacert=\(authority.certificate)",
            ], outputPath: directory + "/log", errorPath: directory + "/log")
        defer { process.signal(.kill) }
        let front = Front(pid: process.pid, endpoint: pages)
        try await eventually { try await !front.page("/health").isEmpty }
        let page = try await front.page("/health")
        #expect(page.contains(#""health":"false""#) && page.contains(words), "\(page)")
        #expect(try await front.page("/metrics").hasPrefix("no member serves its metrics"))
        await member.stop()
    }

    @Test func refusesWhatWouldBeWrong() async throws {
        let directory = try PackageFiles.temporaryDirectory("proxy")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        guard let martlet = Server.martlet.program,
            let authority = try await TestAuthority.make(in: directory, for: "proxy")
        else { return }
        let root = try await authority.issue("root", commonName: "root")
        let withList =
            "grpc-proxy start --listen-addr 127.0.0.1:\(LoopbackPorts.next()) "
            + "--endpoints 127.0.0.1:\(LoopbackPorts.next()) --client-crl-file list"
        let cases = [
            ("grpc-proxy start --cert \(root.certificate) --key \(root.key)", "Common Name"),
            ("grpc-proxy start --experimental-leasing-prefix=a", "not supported"),
            ("grpc-proxy start --resolver-ttl 5", "go together"),
            (withList, "--client-crl-file has no effect"),
            (withList + " --cert-file \(root.certificate) --key-file \(root.key)", "--client-crl-file has no effect"),
            ("grpc-proxy start --max-send-bytes x", "invalid argument"),
            ("gateway start --namespace a", "unknown flag"),
            ("gateway start --listen-addr 127.0.0.1:1 --endpoints localhost:1", "listen address"),
            ("gateway stop", "unknown command"),
        ]
        for (line, text) in cases {
            let result = try await Subprocess.run(martlet.path, line.split(separator: " ").map(String.init))
            #expect(result.status == 1 && result.errorText.contains(text), "\(line): \(result.errorText)")
        }
    }
}
