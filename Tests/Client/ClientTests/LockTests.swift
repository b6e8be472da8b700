import Logging
import MartletClient
import MartletEtcdProto
import NIOCore
import ServiceLifecycle
import SwiftProtobuf
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct LockTests {
    enum Way: CaseIterable { case scoped, besideTheLock, serviceGroup, clientAlone }

    private struct Holder: Service {
        let hold: @Sendable () async throws -> Void

        func run() async throws { try await hold() }
    }

    @Test(arguments: Way.allCases) func aClientOutlivesItsHolders(way: Way) async throws {
        try await withCluster(.martlet) { members, other in
            let (log, settings) = (Locked<[String]>([]), EtcdClient.Configuration(endpoints: [members[0].endpoint]))
            @Sendable func hold(_ client: EtcdClient) async throws {
                try await client.withLock("name", timeToLive: .seconds(2)) { _ in
                    log.change { $0.append("first") }
                    try? await awaitCancellation()
                    // For longer than the lease would last.
                    try await Task {
                        try await Task.sleep(for: .seconds(3))
                        try await client.put("clean", "")
                    }.value
                    log.change { $0.append("clean") }
                }
            }
            let client = try EtcdClient(settings)
            let first = Task {
                switch way {
                case .scoped: try await EtcdClient.withClient(settings, hold)
                case .besideTheLock:
                    async let _ = client.run()
                    try await hold(client)
                case .serviceGroup:
                    let holder = Holder { try await hold(client) }
                    try await ServiceGroup(services: [client, holder], logger: Logger(label: "group")).run()
                case .clientAlone:
                    let holder = Task { try await hold(client) }
                    await client.run()
                    #expect(await code { try await holder.value } == .stopped)
                }
            }
            try await eventually { log.value == ["first"] }
            let lease = try #require(try await other.page(.prefix("name/"), limit: 1).entries.first?.lease)
            first.cancel()
            async let second: Void = other.withLock("name") { _ in log.change { $0.append("second") } }
            try await first.value
            #expect(try await other.status(of: lease) == nil, "it is revoked, and not left to expire")
            try await second
            #expect(log.value == ["first", "clean", "second"])
        }
    }

    @Test(arguments: Server.allCases) func tryLockDoesNotWait(server: Server) async throws {
        try await withCluster(server) { _, client in
            let inner = try await client.tryLock("name") { _ in try await client.tryLock("name") { _ in 1 } }
            #expect(inner == .some(nil))
            #expect(try await client.tryLock("name") { _ in 2 } == 2)
            #expect(try await client.page(.all, limit: 0).count == 0)
        }
    }

    /// The opening of a watch would count as a read, too.
    @Test func aFreeLockReadsNothingAndWatchesOnlyIfItLasts() async throws {
        try await withCluster(.martlet, arguments: ["--unsafe-no-fsync"]) { members, client in
            let member: TestServer = members[0]
            // A busy machine can make any lock last, so the test waits for a series of quick ones.
            try await eventually {
                let before: Int = try await calls("Range", at: member)
                for _ in 0..<5 { try await client.withLock("name") { _ in } }
                return try await calls("Range", at: member) == before
            }
            try await client.withLock("name") { _ in try await eventually { try await watchers(at: member) == 1 } }
        }
    }

    @Test(arguments: Server.allCases) func aDeletionAtTheStartCancelsTheHolder(server: Server) async throws {
        try await withCluster(server, arguments: ["--unsafe-no-fsync"]) { _, client in
            for compacts in [false, true] {
                let ended: ClientError.Code? = await code {
                    try await client.withLock("name", timeToLive: patience) { lock in
                        try await client.delete(.key(lock.key))
                        if compacts { try await client.compact(before: client.put("other", "")) }
                        try await awaitCancellation()
                    }
                }
                #expect(ended == .lost)
            }
        }
    }

    /// The server answers as if an earlier attempt had created the key, and then shows a queue without that key.
    @Test func aRepeatedEntryReadsTheQueue() async throws {
        let grant: Etcdserverpb_LeaseGrantResponse = .with { ($0.id, $0.ttl) = (1, 3_600) }
        let entry: Etcdserverpb_TxnResponse = .with { $0.responses = [.with { $0.responseRange = .init() }] }
        let answers: [UInt32: [UInt8]] = try [1: grant.serializedBytes(), 3: entry.serializedBytes()]
        let server = try await ScriptedServer { frame, client in
            guard frame.endsRequest else { return }
            let message: [UInt8] = Frame.prefixed(answers[frame.stream] ?? [])
            client.send([.head(frame.stream), .data(frame.stream, message), .trailers(frame.stream)])
        }
        defer { server.close() }
        try await withClient(withoutKeepalive([server.endpoint])) { client in
            let ended: ClientError.Code? = await code {
                try await client.withLock("name") { _ in _ = Issue.record("the body has begun") }
            }
            #expect(ended == .lost)
        }
    }

    @Test func aStopDuringTheGrantEndsTheHolder() async throws {
        let server = try await ScriptedServer { frame, client in
            if frame.endsRequest, frame.stream > 1 { client.send(Frame.success(frame.stream)) }
        }
        defer { server.close() }
        let client: EtcdClient = try EtcdClient(withoutKeepalive([server.endpoint])).withTimeout(patience)
        let run: Task<Void, Never> = Task { await client.run() }
        let holder: Task<Void, any Error> = Task { try await client.withLease { _ in try await awaitCancellation() } }
        try await eventually { server.received(.data).count == 1 }
        run.cancel()
        try await eventually { await code { try await client.withTimeout(.zero).withLease { _ in } } == .stopped }
        let grant: Etcdserverpb_LeaseGrantResponse = .with { ($0.id, $0.ttl) = (1, 3_600) }
        server.connections[0].send([.head(1), .data(1, Frame.prefixed(try grant.serializedBytes())), .trailers(1)])
        #expect(await code { try await holder.value } == .stopped)
        await run.value
        #expect(server.received(.headers).last?.fields[":path"] == "/etcdserverpb.Lease/LeaseRevoke")
    }

    /// Candidates that enter in a given order, and hold until they are cancelled.
    private final class Candidates {
        let client: EtcdClient
        let inside = Locked<Set<String>>([])
        var tasks: [String: Task<Void, any Error>] = [:]

        init(_ client: EtcdClient) { self.client = client }

        func enter(
            _ name: String,
            _ lock: @escaping @Sendable (@escaping @Sendable (Ownership) async -> Void) async throws -> Void
        ) async throws {
            tasks[name] = Task { [inside] in
                try await lock { _ in
                    inside.change { $0.insert(name) }
                    try? await awaitCancellation()
                    inside.change { $0.remove(name) }
                }
            }
            try await eventually { try await client.page(.all, limit: 0).count == tasks.count }
        }

        func leave(_ name: String) async {
            tasks[name]?.cancel()
            _ = await tasks.removeValue(forKey: name)?.result
        }

        func expect(_ names: Set<String>, sourceLocation: SourceLocation = #_sourceLocation) async throws {
            try await eventually({ inside.value.isSuperset(of: names) }, sourceLocation: sourceLocation)
            try await Task.sleep(for: .milliseconds(150))
            #expect(inside.value == names, sourceLocation: sourceLocation)
        }
    }

    @Test(arguments: Server.allCases) func readersShareAndWritersDoNot(server: Server) async throws {
        try await withCluster(server) { _, client in
            let all = Candidates(client)
            for name in ["r1", "r2", "w1", "r3", "w2"] {
                try await all.enter(name) { body in
                    try await name.hasPrefix("r") ? client.withReadLock("rw", body) : client.withWriteLock("rw", body)
                }
            }
            try await all.expect(["r1", "r2"])
            for (leaving, inside) in [("r2", ["r1"]), ("r1", ["w1"]), ("w1", ["r3"]), ("r3", ["w2"]), ("w2", [])] {
                await all.leave(leaving)
                try await all.expect(Set(inside))
            }
        }
    }

    @Test(arguments: Server.allCases) func aSemaphoreAdmitsItsPermits(server: Server) async throws {
        try await withCluster(server) { _, client in
            let all = Candidates(client)
            for name in ["a", "b", "c", "d", "e"] {
                try await all.enter(name) { try await client.withSemaphore("s", permits: 2, $0) }
            }
            try await all.expect(["a", "b"])
            for (leaving, inside) in [
                ("c", ["a", "b"]), ("a", ["b", "d"]), ("d", ["b", "e"]), ("b", ["e"]), ("e", []),
            ] {
                await all.leave(leaving)
                try await all.expect(Set(inside))
            }
            #expect(await code { try await client.withSemaphore("s", permits: 0) { _ in } } == .configuration)
        }
    }

    /// Its member hangs, so it has to be told in time.
    @Test func aHolderThatKeepsAllThreadsBusyIsCancelled() async throws {
        try await withCluster(.martlet) { members, client in
            let (seen, end, member) = (Locked(0), ContinuousClock.now + patience, members[0])
            let ended = await code {
                try await client.withLock("name", timeToLive: .seconds(2)) { _ in
                    member.pause()
                    await withDiscardingTaskGroup { group in
                        for _ in 0..<200 {
                            group.addTask {
                                while !Task.isCancelled, ContinuousClock.now < end {}
                                if ContinuousClock.now < end { seen.change { $0 += 1 } }
                            }
                        }
                    }
                }
            }
            #expect(ended == .lost && seen.value == 200)
        }
    }

    @Test func aLockLastsBehindEtcdsProxy() async throws {
        guard let etcd = Server.etcd35.program else { return }
        try await withCluster(.etcd35) { members, _ in
            let endpoint = "127.0.0.1:\(LoopbackPorts.next())"
            let proxy = try ChildProcess(
                etcd.path,
                [
                    "grpc-proxy", "start", "--listen-addr", endpoint, "--endpoints", members[0].endpoint, "--data-dir",
                    members[0].options.dataDirectory + ".proxy",
                ], outputPath: "/dev/null", errorPath: "/dev/null")
            defer { proxy.signal(.kill) }
            try await withClient(.init(endpoints: [endpoint])) { client in
                try await client.withLock("name", timeToLive: .seconds(3)) { lock in
                    try await Task.sleep(for: .seconds(4))
                    #expect(try await client.commit(Transaction().when(lock.isHeld)).succeeded)
                }
            }
        }
    }

    @Test func aLockOutlastsAnotherWatchsFailure() async throws {
        try await withCluster(.martlet) { members, direct in
            var configuration = EtcdClient.Configuration(endpoints: [members[0].endpoint])
            configuration.maxResponseBytes = 10_000
            try await withClient(configuration) { client in
                try await client.withLock("name") { _ in
                    let large = Reading(try await client.watch("large"))
                    try await direct.put("large", String(repeating: "v", count: 20_000))
                    #expect(await code { try await large.task.value } == .refused)
                    try await Task.sleep(for: .milliseconds(200))
                }
            }
        }
    }

    private actor Tally {
        var count = 0

        func add(under name: String, _ client: EtcdClient) async throws {
            try await client.withLock(name) { _ in count += 1 }
            try await client.withLease { _ in count += 1 }
            try await client.update("n", as: Int.self) { _ in count }
            try await client.transact { keys in count += try await keys.get("none") == nil ? 1 : 0 }
        }
    }

    @Test func bodiesRunOnTheCallersActor() async throws {
        try await withCluster(.martlet) { _, client in
            let tally = Tally()
            try await tally.add(under: "name", client)
            #expect(await tally.count == 3)
        }
    }
}
