import Foundation
import MartletClient
import MartletEtcdProto
import MartletHTTP2
import NIOCore
import NIOPosix
import SwiftProtobuf
import TestSupport
import Testing

/// A stream at the proxy. The Swift client would hide its end.
private final class BareStream<Response: Message & Sendable>: Sendable {
    let responses: Locked<[Response]> = Locked([])
    let end: Locked<GRPCStatus?> = Locked(nil)
    private let connection: GRPCClientConnection
    private let call: GRPCClientStream

    /// It requires a leader, as the streams of etcdctl and kube-apiserver do.
    init(_ method: String, at front: Front, token: String? = nil) async throws {
        connection = try await GRPCClientConnection.connect(
            host: "127.0.0.1", port: front.port, group: .singletonMultiThreadedEventLoopGroup
        ).get()
        let metadata: [(String, String)] = [("hasleader", "true")] + (token.map { [("token", $0)] } ?? [])
        call = connection.open(path: "/etcdserverpb.\(method)", metadata: metadata) {
            [responses, end] event in
            switch event {
            case .message(let bytes): responses.change { $0.append((try? .init(serializedBytes: bytes)) ?? .init()) }
            case .ended(let status): end.change { $0 = status }
            }
        }
    }

    deinit { _ = connection.close() }

    func send(_ request: some Message) throws { call.send(try request.serializedBytes()) }

    func wait(for count: Int) async throws {
        try await eventually { responses.value.count >= count || end.value != nil }
        try #require(end.value == nil)
    }
}

extension BareStream where Response == Etcdserverpb_WatchResponse {
    func watch(_ key: String, from revision: Int64 = 0) throws {
        try send(
            Etcdserverpb_WatchRequest.with {
                ($0.createRequest.key, $0.createRequest.startRevision) = (Data(key.utf8), revision)
            })
    }
}

/// The trouble of one call, or of one member, ends no other call.
@Suite(.needsOwnProcess) struct ProxyTroubleTests {
    private typealias Watches = BareStream<Etcdserverpb_WatchResponse>
    private typealias Renewals = BareStream<Etcdserverpb_LeaseKeepAliveResponse>

    /// Leaves a lone member without a quorum.
    private func addAbsentVoter(_ client: EtcdClient) async throws {
        try await client.addMember(peerURLs: ["http://127.0.0.1:\(LoopbackPorts.next())"], asLearner: false)
    }

    /// Sends a watch and a renewal, and returns once the proxy has passed both on.
    private func pass(
        watchOf key: String, on watches: Watches, renewalOf lease: Int64, on renewals: Renewals, through relay: Relay
    ) async throws {
        let renewal: Etcdserverpb_LeaseKeepAliveRequest = .with { $0.id = lease }
        let bytes: [UInt8] = try renewal.serializedBytes()
        try watches.watch(key)
        try renewals.send(renewal)
        try await eventually { relay.hasReceived(key.utf8) && relay.hasReceived(bytes) }
    }

    @Test func aWatchAndARenewalOutlastTheDeathOfTheirMember() async throws {
        try await withCluster(.martlet) { members, direct in
            let old: TestServer = members[0]
            let lease: Int64 = try await direct.grantLease(timeToLive: .seconds(60)).id.rawValue
            let relay: Relay = try await Relay(to: old)
            defer { relay.cut() }
            try await Front.run("grpc-proxy", before: [], ["--endpoints=\(relay.endpoint)"]) { front, _ in
                let watches: Watches = try await Watches("Watch/Watch", at: front)
                let renewals: Renewals = try await Renewals("Lease/LeaseKeepAlive", at: front)
                try watches.watch("a")
                try await watches.wait(for: 1)
                try await freeze(old)
                try await pass(watchOf: "second", on: watches, renewalOf: lease, on: renewals, through: relay)
                await old.crash()
                members[0] = try await TestServer.start(old.program, old.options)
                try await renewals.wait(for: 1)
                try await watches.wait(for: 2)
                for key in ["a", "second"] as [ByteString] { try await direct.put(key, "") }
                try await watches.wait(for: 4)
                #expect(watches.responses.value.filter { !$0.events.isEmpty }.map(\.watchID).sorted() == [0, 1])
                #expect(renewals.responses.value.map(\.ttl) == [60])
            }
        }
    }

    /// etcd refuses at once whatever requires a leader, but not a further message on an open stream.
    @Test func anElectionEndsNoStream() async throws {
        try await withCluster(.etcd35, size: 3) { members, direct in
            let lease: Int64 = try await direct.grantLease(timeToLive: .seconds(60)).id.rawValue
            let members: [TestServer] = members
            let relay: Relay = try await Relay(to: members[0])
            defer { relay.cut() }
            try await Front.run("grpc-proxy", before: [], ["--endpoints=\(relay.endpoint)"]) { front, client in
                let watches: Watches = try await Watches("Watch/Watch", at: front)
                let renewals: Renewals = try await Renewals("Lease/LeaseKeepAlive", at: front)
                for member in members[1...] { member.pause() }
                try await eventually { try await client.status().leader ?? 0 == 0 }
                try await pass(watchOf: "first", on: watches, renewalOf: lease, on: renewals, through: relay)
                for member in members[1...] { member.resume() }
                try await watches.wait(for: 1)
                try await renewals.wait(for: 1)
                #expect(!watches.responses.value[0].canceled && renewals.responses.value[0].ttl == 60)
            }
        }
    }

    @Test func anEventThatIsTooLargeCancelsOnlyItsWatch() async throws {
        try await withCluster(.martlet) { members, direct in
            try await Front.run("grpc-proxy", before: members, ["--max-recv-bytes=1000"]) { front, _ in
                let watches: Watches = try await Watches("Watch/Watch", at: front)
                // The third one shares the first one's watch at the member, and begins behind the event.
                for (key, revision) in [("large", 2), ("small", 2), ("large", 3)] as [(String, Int64)] {
                    try watches.watch(key, from: revision)
                }
                try await watches.wait(for: 3)
                try await direct.put("large", ByteString(bytes: Data(count: 5_000)))
                try await watches.wait(for: 4)
                let cancelled: Etcdserverpb_WatchResponse = watches.responses.value[3]
                #expect(cancelled.canceled && cancelled.watchID == 0 && cancelled.cancelReason.contains("larger than"))
                for key in ["large", "small"] as [ByteString] { try await direct.put(key, "") }
                try await watches.wait(for: 6)
                #expect(watches.responses.value.filter { !$0.events.isEmpty }.map(\.watchID).sorted() == [1, 2])
            }
        }
    }

    /// That etcd refuses the transaction by which the proxy checks a watch.
    @Test func aWatchIsCreatedAtAnOldEtcdOverItsQuota() async throws {
        try await withCluster(.etcd35, arguments: ["--quota-backend-bytes=1"]) { members, _ in
            try await Front.run("grpc-proxy", before: members) { front, _ in
                let watches: Watches = try await Watches("Watch/Watch", at: front)
                try watches.watch("k")
                try await watches.wait(for: 1)
                #expect(watches.responses.value[0].created && !watches.responses.value[0].canceled)
            }
        }
    }

    @Test func itConnectsToAMemberThatTakesSecondsToAnswer() async throws {
        try await withCluster(.martlet) { members, _ in
            let relay: Relay = try await Relay(to: members[0])
            defer { relay.cut() }
            relay.state.change { $0.delay = .milliseconds(1200) }
            try await Front.run("grpc-proxy", before: [], ["--endpoints=\(relay.endpoint)"]) { _, client in
                let revision: Int64 = try await client.put("k", "")
                #expect(revision == 2)
            }
        }
    }

    /// Two clusters of one stand for members with and without space.
    @Test func changesGoToAMemberThatTakesThem() async throws {
        try await withCluster(.martlet, arguments: ["--quota-backend-bytes=1"]) { full, _ in
            let full: [TestServer] = full
            try await withCluster(.martlet) { spare, _ in
                let old: TestServer = spare[0]
                await old.stop()
                try await Front.run("grpc-proxy", before: full + spare) { front, client in
                    #expect(await code { try await client.put("k", "") } == .noSpace)
                    spare[0] = try await TestServer.start(old.program, old.options)
                    var revision: Int64?
                    try await eventually {
                        revision = try? await client.put("k", "")
                        return revision != nil
                    }
                    // The trial has changed nothing, and open calls stay.
                    #expect(revision == 2 && !front.log.contains("leaving an endpoint"))
                }
            }
        }
    }

    /// Only a caller who can read all keys learns which prefix fills the store.
    @Test func neitherTheProxyNorAMetricsPortNamesAKey() async throws {
        guard let martlet = Programs.martlet(for: "a nearly full store") else { return }
        let pages: String = "http://127.0.0.1:\(LoopbackPorts.next())"
        let flags = ["--quota-policy=reserve", "--quota-backend-bytes=4000000", "--listen-metrics-urls=\(pages)"]
        try await withServer(martlet, arguments: flags) { member in
            try await withClient(EtcdClient.Configuration(endpoints: [member.endpoint])) { client in
                let value: String = String(repeating: "v", count: 500_000)
                for number in 0..<7 { try await client.put("/sessions/ann/\(number)", value) }
            }
            func page(_ url: String, host: String = "localhost") async throws -> String {
                let curl: [String] = ["curl", "-s", "--noproxy", "*", "-H", "Host: \(host)", url + "/metrics"]
                return try await Subprocess.run("/usr/bin/env", curl).text
            }
            try await eventually { try await page(member.endpoint).contains("/sessions/ann/") }
            try await Front.run("grpc-proxy", before: [member]) { front, _ in
                let others = try await [page(front.endpoint), page(pages), page(member.endpoint, host: "rebound.test")]
                for text in others {
                    #expect(text.contains(#"filling_prefix_bytes{prefix=""} "#) && !text.contains("/sessions/"))
                }
            }
        }
    }

    /// The member refuses a read without a user whether it has a quorum or not.
    @Test func withoutAQuorumItIsUnhealthyAndSaysSoToStreams() async throws {
        guard let etcdctl = Programs.etcdctl("3.5", for: "users") else { return }
        let directory: String = try PackageFiles.temporaryDirectory("proxy")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        try await withCluster(.martlet, arguments: ["--audit-log-path=\(directory)/audit"]) { members, _ in
            let endpoint: String = members[0].endpoint
            try await Front.run("grpc-proxy", before: members) { front, _ in
                let anonymous: Watches = try await Watches("Watch/Watch", at: front)
                try anonymous.watch("k")
                try await eventually { try await watchers(at: members[0]) == 1 }
                for line in ["user add root:r", "auth enable"] {
                    let words: [String] = line.split(separator: " ").map(String.init)
                    try #require(try await EtcdCtl(path: etcdctl, endpoint: endpoint).run(words).status == 0)
                }
                #expect(try await front.page("/health").contains(#""health":"true""#))
                var root: EtcdClient.Configuration = EtcdClient.Configuration(endpoints: [endpoint])
                root.credentials = .password(user: "root", password: "r")
                try await eventually { anonymous.end.value != nil }
                #expect(anonymous.end.value?.message == EtcdError.accessChanged.message)
                let login: Etcdserverpb_AuthenticateRequest = .with { ($0.name, $0.password) = ("root", "r") }
                var token: String = ""
                try await withClient(root) { client in
                    let response: Etcdserverpb_AuthenticateResponse = try await client.call(
                        "Auth/Authenticate", login, as: .retryable)
                    token = response.token
                }
                let watches: Watches = try await Watches("Watch/Watch", at: front, token: token)
                try watches.watch("k")
                try await eventually { try await watchers(at: members[0]) == 1 }
                try await withClient(root) { try await addAbsentVoter($0) }
                try await eventually { try await front.page("/health").contains(#""health":"false""#) }
                try await eventually { watches.end.value != nil }
                #expect(watches.end.value?.message == "etcdserver: no leader")
                let audit: String = try String(contentsOfFile: directory + "/audit", encoding: .utf8)
                #expect(audit.contains("MemberAdd") && !audit.contains(#""Range""#) && !audit.contains("AuthStatus"))
            }
        }
    }

    @Test(.enabled(if: ProcessInfo.processInfo.environment["MARTLET_SOAK"] != nil, "long form only"))
    func aWatchHearsOfAMemberThatHangsForLong() async throws {
        try await withCluster(.martlet) { members, _ in
            let member: TestServer = members[0]
            try await Front.run("grpc-proxy", before: members) { front, _ in
                let watches: Watches = try await Watches("Watch/Watch", at: front)
                try watches.watch("a")
                try await watches.wait(for: 1)
                let start: ContinuousClock.Instant = .now
                member.pause()
                try watches.watch("b")
                try await eventually { watches.end.value != nil }
                #expect(.now - start >= .seconds(15))
                // Go's client opens its watches again after it.
                #expect(watches.end.value?.code == GRPCStatus.unavailable)
                #expect(watches.end.value?.message.hasPrefix("grpc-proxy: no member serves") == true)
            }
        }
    }

    /// The first client has just begun the probes. `GatewayHealthTests` has the orders in which they may end.
    @Test func aGatewayLeavesALeaderThatHangsJustAfterItsProbe() async throws {
        try await withCluster(.martlet, size: 3) { members, direct in
            let members: [TestServer] = members
            var leader: Int = 0
            try await eventually {
                leader = (leader + 1) % 3
                let status = try await direct.eachEndpoint[leader].client.status()
                return status.leader == status.id
            }
            try await Front.run("gateway", before: members) { front, _ in
                try await freeze(members[leader])
                // The connection of the first client keeps the probes going.
                try await eventually {
                    front.log.split(separator: "\n").contains {
                        $0.contains("does not serve") && $0.contains(members[leader].endpoint)
                    }
                }
                for _ in 0..<6 { #expect(try await front.page("/version").contains("etcdserver")) }
            }
        }
    }

    /// TLS ends at the member, so that is all that the gateway can see.
    @Test func aGatewayAvoidsAMemberThatAnswersNoHandshake() async throws {
        try await withCluster(.martlet, size: 2) { members, _ in
            let members: [TestServer] = members
            try await Front.run("gateway", before: members) { front, _ in
                members[0].pause()
                try await eventually {
                    _ = try await Subprocess.run(
                        "/usr/bin/env", ["curl", "-s", "--noproxy", "*", "-m", "3", "https://" + front.endpoint])
                    return front.log.contains("it does not answer a TLS handshake")
                }
                for _ in 0..<4 { #expect(try await front.page("/version").contains("etcdserver")) }
            }
        }
    }
}
