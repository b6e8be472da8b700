import Foundation
import Logging
import MartletClient
import MartletEtcdProto
import MartletHTTP2
import NIOCore
import SwiftProtobuf
import Synchronization
import TestSupport

/// A backup, and Swift clients that are direct, behind a gateway and behind a proxy. All begin at the first member.
///
/// Each client watches one key, and must see each of its versions once. The Swift client would hide the end of a
/// stream, so there are also bare streams at the proxy.
final class StateUsers: Sendable {
    private typealias Failed = ClusterUnderTest.Failed

    private struct Watched {
        var versions: [Int64] = []
        var end: String?
    }

    /// In the clients' own network namespace.
    private static let ports: (gateway: Int, proxy: Int, backup: Int) = (2479, 2579, 2390)
    /// A client that tries its endpoints in turn has met each of them twice by then.
    private static let streak: Int = 6

    /// At the other members.
    let writer: EtcdClient
    private let clients: [String: EtcdClient]
    private let network: TestNetwork
    private let programs: BackgroundPrograms
    private let others: LateEndpoints
    private let token: String?
    /// Without another member in reach, a stream that requires a leader may end.
    private let leaderRequirements: [Bool]
    private let watched: Mutex<[String: Watched]> = Mutex([:])
    private let longWaits: Mutex<[String]> = Mutex([])

    init(_ run: StateRun, _ faulty: FaultyCluster, token: String?, in directory: String) async throws {
        let members: [TestServer.Options] = faulty.cluster.members.map(\.options)
        let loop: any EventLoop = try await NetworkLoops.loop(in: faulty.network)
        func client(_ endpoints: [String]) throws -> EtcdClient {
            var settings: EtcdClient.Configuration = EtcdClient.Configuration(endpoints: endpoints)
            settings.eventLoopGroup = loop
            if run.hasUsers { settings.credentials = .password(user: "root", password: StateRun.password) }
            return try EtcdClient(settings, logger: Logger(label: "states") { _ in SwiftLogNoOpLogHandler() })
        }
        (network, self.token) = (faulty.network, token)
        leaderRequirements = run.state.followsAnOutage ? [false] : [false, true]
        programs = BackgroundPrograms(in: directory)
        others = LateEndpoints(of: Array(members.dropFirst()), martlet: run.martlet)
        let own: [String] = members.map { "\($0.host):\($0.clientPort)" }
        let endpoints: [String] = [own[0]] + others.endpoints
        writer = try client(Array(own.dropFirst()))
        clients = [
            "client": try client(endpoints), "gateway": try client(["127.0.0.1:\(Self.ports.gateway)"]),
            "grpc-proxy": try client(["127.0.0.1:\(Self.ports.proxy)"]),
        ]
        let list: String = "--endpoints=" + endpoints.joined(separator: ",")
        for (role, port) in [("gateway", Self.ports.gateway), ("grpc-proxy", Self.ports.proxy)] {
            try programs.start(
                role, network.clientWrapper + [run.martlet, role, "start", list, "--listen-addr=127.0.0.1:\(port)"])
        }
        try programs.start(
            "backup",
            network.clientWrapper + [
                URL(fileURLWithPath: run.martlet).deletingLastPathComponent().path + "/martletctl", list, "backup",
                "run",
                directory + "/backup", "--listen-metrics-url=http://127.0.0.1:\(Self.ports.backup)",
            ] + (run.hasUsers ? ["--user=root:\(StateRun.password)"] : []))
    }

    func whileRunning(_ body: () async throws -> Void) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { await self.writer.run() }
            for (name, client) in clients {
                watched.withLock { $0[name] = Watched() }
                group.addTask { await client.run() }
                group.addTask { await self.watch(with: client, as: name) }
            }
            defer { group.cancelAll() }
            try await body()
        }
    }

    func openOtherMembers() throws { try others.open(programs) }

    func begin() async throws {
        try await wait("the proxy") { programs.log(of: "grpc-proxy").contains("started gRPC proxy") }
        let connection: UnaryClient = try await .connect(port: Self.ports.proxy, security: nil, network: network)
        for requiresLeader in leaderRequirements { try watch(on: connection, requiresLeader: requiresLeader) }
        try await expectAllToFollow()
    }

    /// - Returns: the figures.
    func expectToGoOn() async throws -> [String] {
        longWaits.withLock { $0 = [] }
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask { try await self.expectAllToFollow() }
            for (name, client) in clients { group.addTask { try await self.expectCalls(of: client, as: name) } }
        }
        try await expectAllToFollow()
        return longWaits.withLock { $0 }
    }

    private func expectCalls(of client: EtcdClient, as name: String) async throws {
        var (streak, failure): (Int, String) = (0, "")
        try await wait("the calls of \(name) (\(failure))") {
            do {
                try await client.withTimeout(.seconds(2)).put("tick", "v")
                _ = try await client.withTimeout(.seconds(2)).get("tick")
                streak += 1
            } catch {
                (streak, failure) = (0, "\(error)")
            }
            return streak == Self.streak
        }
    }

    /// A new change reaches all watches, and the backup.
    private func expectAllToFollow() async throws {
        var found: KeyValue?
        try await wait("a put at the other members") {
            guard (try? await writer.withTimeout(.seconds(2)).put("tick", "v")) != nil else { return false }
            found = try? await writer.get("tick")
            return found != nil
        }
        let (version, revision): (Int64, Int64) = (found?.version ?? .max, found?.modRevision ?? .max)
        for name in watched.withLock({ $0.keys.sorted() }) {
            try await wait("the watch of \(name)") {
                let seen: Watched = watched.withLock { $0[name] } ?? Watched()
                guard seen.end == nil, seen.versions.elementsEqual(1..<Int64(seen.versions.count) + 1) else {
                    throw Failed(description: "the watch of \(name): \(seen)\n\(logs)")
                }
                return seen.versions.count >= version
            }
        }
        let scrape: [String] =
            network.clientWrapper + [
                "curl", "-s", "--noproxy", "*", "127.0.0.1:\(Self.ports.backup)/metrics",
            ]
        try await wait("the backup") {
            let page: String = try await Subprocess.run(scrape[0], Array(scrape.dropFirst())).text
            return page.firstMatch(of: /\nmartlet_backup_revision (\S+)/).flatMap { Int64($0.1) } ?? 0 >= revision
        }
    }

    private func watch(with client: EtcdClient, as name: String) async {
        do {
            for try await events in try await client.watch("tick", from: 1) {
                for case .put(let entry) in events { watched.withLock { $0[name]?.versions.append(entry.version) } }
            }
        } catch {
            watched.withLock { $0[name]?.end = "\(error)" }
        }
    }

    private func watch(on connection: UnaryClient, requiresLeader: Bool) throws {
        let name: String = "a stream at the proxy" + (requiresLeader ? " that requires a leader" : "")
        watched.withLock { $0[name] = Watched() }
        let metadata: [(name: String, value: String)] =
            (token.map { [("token", $0)] } ?? []) + (requiresLeader ? [("hasleader", "true")] : [])
        let request: Etcdserverpb_WatchRequest = .with {
            ($0.createRequest.key, $0.createRequest.startRevision) = (Data("tick".utf8), 1)
        }
        connection.open("/etcdserverpb.Watch/Watch", metadata: metadata) { [weak self] event in
            self?.watched.withLock { watched in
                guard case .message(let bytes) = event,
                    let response = try? Etcdserverpb_WatchResponse(serializedBytes: bytes)
                else {
                    watched[name]?.end = "\(event)"
                    return
                }
                if response.canceled { watched[name]?.end = "\(response)" }
                watched[name]?.versions += response.events.map(\.kv.version)
            }
        }.send(try request.serializedBytes())
    }

    private var logs: String {
        ["gateway", "grpc-proxy", "backup"].map { "\($0):\n\(programs.log(of: $0).suffix(1200))" }.joined()
    }

    private func wait(_ what: @autoclosure () -> String, until condition: () async throws -> Bool) async throws {
        let start: ContinuousClock.Instant = .now
        // A member gives up a held call after 60 s, which would move a client that fails to leave by itself.
        guard try await becomesTrue(within: .seconds(45), condition) else {
            throw Failed(description: "waited in vain for \(what())\n\(logs)")
        }
        let seconds: Int64 = (.now - start).components.seconds
        if seconds >= 3 { longWaits.withLock { $0.append("\(seconds) s for \(what())") } }
    }
}
