import Base
import Foundation
import HTTP2TestSupport
import HTTPTestSupport
import MartletEtcdProto
import MartletRaftProto
import NIOCore
import RaftCore
import SwiftProtobuf
import TestSupport
import Testing

/// Requests that were right before their bytes were changed at random: as protobuf in an intact call, as JSON in an
/// intact HTTP request, as the frames of a whole connection, and as what members send each other.
@Suite(.serialized, .needsOwnProcess) struct MutationTests {
    private static let environment = ProcessInfo.processInfo.environment
    private static let isSoak = environment["MARTLET_SOAK"] != nil
    private static let seed = newSeed(for: "mutated requests")
    private static let time = Duration.seconds(
        environment["MUTATION_SOAK_SECONDS"].flatMap { Int($0) } ?? (isSoak ? 300 : 20))
    /// Only the long form on a release build judges how soon calls are answered.
    private static let longestCall: Duration = isSoak && environment["MARTLET_BINARY"] != nil ? .seconds(2) : patience

    /// None that takes the member's vote, its storage or its clients' access away.
    private static let calls: [(path: String, message: [UInt8])] = {
        let key = Data("k".utf8)
        let requests: [KVRequest] = [
            .put(
                .with {
                    $0.key = key; $0.value = Data("value".utf8); $0.prevKv = true
                }),
            .range(
                .with {
                    $0.key = key; $0.rangeEnd = Data("l".utf8); $0.limit = 3; $0.sortOrder = .descend
                }),
            .deleteRange(
                .with {
                    $0.key = key; $0.rangeEnd = Data("k1".utf8)
                }),
            .txn(
                .with {
                    $0.compare = [
                        .with {
                            $0.key = key; $0.target = .value; $0.value = Data("value".utf8)
                        }
                    ]
                    $0.success = [
                        .with { $0.requestPut = .with { $0.key = key } },
                        .with {
                            $0.requestTxn = .with { $0.failure = [.with { $0.requestRange = .with { $0.key = key } }] }
                        },
                    ]
                }),
            .compact(.with { $0.revision = 5 }), .hashKV(.with { $0.revision = 3 }),
            .leaseGrant(
                .with {
                    $0.id = 7; $0.ttl = 60
                }), .leaseRevoke(.with { $0.id = 7 }),
        ]
        let services: [ServiceCall] = [
            .keepAlive(7), .timeToLive(7, keys: true), .leases, .unlock("name/7"), .leader("name"),
            .proclaim(
                .with {
                    $0.name = key; $0.key = Data("k/7".utf8); $0.rev = 3; $0.lease = 7
                }, value: "v"),
        ]
        let watch = Etcdserverpb_WatchRequest.with {
            $0.createRequest = .with {
                $0.key = key; $0.rangeEnd = Data([0]); $0.startRevision = 2; $0.filters = [.noput]
            }
        }
        let authenticate = Etcdserverpb_AuthenticateRequest.with {
            $0.name = "name"; $0.password = "password"
        }
        let others: [(String, any SwiftProtobuf.Message)] = [
            ("/etcdserverpb.Watch/Watch", watch), ("/etcdserverpb.Auth/Authenticate", authenticate),
            (
                "/etcdserverpb.KV/RangeStream",
                Etcdserverpb_RangeRequest.with {
                    $0.key = Data([0]); $0.rangeEnd = Data([0])
                }
            ),
        ]
        let all = requests.map { ($0.path, $0.message) } + services.map { ($0.path, $0.request) } + others
        return all.map { path, message in
            guard let bytes: [UInt8] = try? message.serializedBytes() else { preconditionFailure("\(path)") }
            return (path, bytes)
        }
    }()

    private static let documents = GatewayStep.script.filter { step in
        step.method == "POST" && !["alarm", "member", "transfer"].contains { step.path.contains($0) }
    }

    @Test func memberOutlivesThem() async throws {
        guard let program = Programs.martlet(for: "mutated requests") else { return }
        let arguments = ["--auto-compaction-mode", "revision", "--auto-compaction-retention", "1000"]
        try await withServer(program, arguments: arguments) { server in
            let client = try await UnaryClient.connect(to: server)
            let put = KVRequest.put(.with { $0.key = Data("polite".utf8) })
            _ = try await client.call(put)
            let before = try #require(server.residentBytes)
            let end = ContinuousClock.now + Self.time
            async let messages = Self.atOnce { try await Self.sendMessages(server, until: end, $0) }
            async let documents = Self.atOnce { try await Self.sendDocuments(server, until: end, $0) }
            async let connections = Self.atOnce { try await Self.sendFrames(server, until: end, $0) }
            async let peers = Self.atOnce { try await Self.sendToPeerPort(server, until: end, $0) }
            var slowest = Duration.zero
            while ContinuousClock.now < end, server.isRunning {
                let start = ContinuousClock.now
                guard case .put = try await client.call(put) else {
                    Issue.record("a put was refused, seed \(Self.seed)")
                    break
                }
                slowest = max(slowest, ContinuousClock.now - start)
                try await Task.sleep(for: .milliseconds(10))
            }
            try #require(server.isRunning, "seed \(Self.seed): \(server.lastLines(20))")
            #expect(slowest < Self.longestCall, "seed \(Self.seed)")
            let sent = try await (messages, documents, connections, peers)
            let after = try #require(server.residentBytes)
            #expect(after - before < 256 << 20, "seed \(Self.seed)")
            print(
                "\(sent.0) messages, \(sent.1) documents, \(sent.2) connections, \(sent.3) peers; slowest put \(slowest)"
            )
            // The control: some were understood, and some were not.
            #expect(min(sent.0.taken, sent.0.refused, sent.1.taken, sent.1.refused, sent.2.taken) > 50)
            #expect(min(sent.3.taken, sent.3.refused) > 50)
            await client.close()
        }
    }

    private struct Tally: CustomStringConvertible {
        var taken = 0
        var refused = 0
        var description: String { "\(taken + refused) (\(refused) refused)" }

        /// On a slow machine a client goes on until it has its share of what the control needs.
        func continues(until end: ContinuousClock.Instant) -> Bool {
            ContinuousClock.now < end + (min(taken, refused) < 10 ? patience : .zero)
        }
    }

    /// - Parameter send: gets a mutator of its own.
    /// - Returns: the sum of what some clients sent at the same time.
    private static func atOnce(_ send: @escaping @Sendable (ByteMutator) async throws -> Tally) async throws -> Tally {
        try await withThrowingTaskGroup(of: Tally.self) { group in
            for client in UInt64(0)..<6 { group.addTask { try await send(ByteMutator(seed: seed << 8 | client)) } }
            return try await group.reduce(into: Tally()) {
                $0.taken += $1.taken
                $0.refused += $1.refused
            }
        }
    }

    private static func sendMessages(
        _ server: TestServer, until end: ContinuousClock.Instant, _ mutator: ByteMutator
    ) async throws -> Tally {
        var mutator = mutator
        var tally = Tally()
        let client = try await UnaryClient.connect(to: server)
        while tally.continues(until: end), server.isRunning {
            let (call, other) = (pick(calls, &mutator.random), pick(calls, &mutator.random))
            let message = mutator.mutate(call.message, with: other.message)
            // Some wait for what does not come, such as a lock.
            let (answer, time) = try await client.outcome(call.path, message, told: "100m")
            if case .message = answer { tally.taken += 1 } else { tally.refused += 1 }
            #expect(time < longestCall, "seed \(seed): \(call.path) \(message)")
        }
        await client.close()
        return tally
    }

    private static func sendDocuments(
        _ server: TestServer, until end: ContinuousClock.Instant, _ mutator: ByteMutator
    ) async throws -> Tally {
        var mutator = mutator
        var tally = Tally()
        while tally.continues(until: end), server.isRunning {
            let (step, other) = (pick(documents, &mutator.random), pick(documents, &mutator.random))
            let body = mutator.mutate(Array(step.body.utf8), with: Array(other.body.utf8))
            let context: Comment = "seed \(seed): \(step.path) \(String(decoding: body, as: UTF8.self))"
            let answer: RawHTTP.Answer?
            do {
                answer = try await RawHTTP.ask(
                    "POST", step.path, port: server.options.clientPort, headers: [("Grpc-Timeout", "100m")], body: body)
            } catch let error as RawHTTP.Hung {
                Issue.record(error, context)
                continue
            }
            guard let answer else {
                if server.isRunning { Issue.record(context) }
                continue
            }
            if answer.status == 200 { tally.taken += 1 } else { tally.refused += 1 }
            if answer.status >= 500 {
                // UNKNOWN, with which etcd's locks and elections refuse, or a deadline that has passed.
                let status = try JSON.parse(answer.body.utf8)
                // A stream wraps its status.
                let code = (status["error"]?["code"] ?? status["code"])?.unsigned
                #expect(code == 2 || code == 4, "\(context): \(answer.body)")
            }
            // So that the ports of ended connections do not run out in an hour.
            try await Task.sleep(for: .milliseconds(2))
        }
        return tally
    }

    /// Of frames that are wrong nobody knows whether an answer comes: each connection counts as taken.
    private static func sendFrames(
        _ server: TestServer, until end: ContinuousClock.Instant, _ mutator: ByteMutator
    ) async throws -> Tally {
        var mutator = mutator
        var connections = Tally()
        func conversation() -> [UInt8] {
            (0..<8).reduce(into: Frame.hello) { bytes, place in
                let call = pick(calls, &mutator.random)
                bytes += Call.unary(UInt32(2 * place + 1), call.path, call.message)
            }
        }
        while ContinuousClock.now < end || connections.taken < 10, server.isRunning {
            let (bytes, other) = (conversation(), conversation())
            // The preface remains, without which there is nothing to read.
            let frames = mutator.mutate(Array(bytes[Frame.preface.count...]), with: other)
            let socket = try await HTTPSocket(port: server.options.clientPort)
            try await socket.send(Frame.preface + frames)
            // No more at a time than the server takes; it begins with its settings.
            _ = try await socket.wait { !$0.isEmpty }
            await socket.close()
            connections.taken += 1
        }
        return connections
    }

    /// Mutates whole HTTP requests in the name of a member that does not exist.
    private static func sendToPeerPort(
        _ server: TestServer, until end: ContinuousClock.Instant, _ mutator: ByteMutator
    ) async throws -> Tally {
        let port = server.options.peerPort
        let members = try #require(try await RawHTTP.ask("GET", "/members", port: port))
        let cluster = try #require(members.headers["x-etcd-cluster-id"])
        let entry = Entry(term: Term(2), index: LogIndex(9), data: calls[0].message)
        let messages = [MessageType.append, .heartbeat, .vote, .propose, .readIndex, .snapshot].map { type in
            var bytes: [UInt8] = []
            var message = RaftCore.Message(
                type: type, to: MemberID(1), from: MemberID(2), term: Term(2), entries: [entry])
            if type == .snapshot {
                message.snapshot = Snapshot(data: [1], metadata: SnapshotMetadata(index: LogIndex(9), term: Term(2)))
            }
            message.encode(to: &bytes)
            return bytes
        }
        func request(_ path: String, _ message: [UInt8]) -> [UInt8] {
            let isPost = path.hasPrefix("/raft") && !path.contains("stream")
            let head = """
                \(isPost ? "POST" : "GET") \(path) HTTP/1.1\r
                Host: a\r
                X-Etcd-Cluster-Id: \(cluster)\r
                X-Server-From: 2\r
                X-Server-Version: 3.5.1\r
                X-Min-Cluster-Version: 3.0.0\r
                X-Raft-To: 1\r
                Connection: close\r
                Content-Length: \(isPost ? message.count : 0)\r
                \r

                """
            return Array(head.utf8) + (isPost ? message : [])
        }
        var mutator = mutator
        var tally = Tally()
        while tally.continues(until: end), server.isRunning {
            let (path, message) = (pick(peerPaths, &mutator.random), pick(messages, &mutator.random))
            let other = pick(messages, &mutator.random)
            // An intact head leads to the message behind it.
            let isHeadIntact = mutator.random.chance(1, in: 2)
            let bytes =
                isHeadIntact
                ? request(path, mutator.mutate(message, with: other))
                : mutator.mutate(request(path, message), with: request(pick(peerPaths, &mutator.random), other))
            let socket = try await HTTPSocket(port: port)
            // The server may end the connection before it has everything.
            try? await socket.send(bytes)
            // A mutated head may announce a longer body, and gets no answer.
            let answer = (try? await socket.wait(.milliseconds(isHeadIntact ? 1_000 : 50)) { !$0.isEmpty }) ?? ""
            await socket.close()
            if answer.contains(" 200 ") || answer.contains(" 204 ") { tally.taken += 1 } else { tally.refused += 1 }
        }
        return tally
    }

    private static let peerPaths = [
        "/raft", "/raft", "/raft/snapshot", "/raft/probing", "/raft/stream/message/2", "/raft/stream/msgapp/2",
        "/members", "/version", "/leases", "/leases/internal", "/members/hashkv",
        "/members/promote/7",
        "/downgrade/enabled",
    ]

    private static func pick<Element>(_ elements: [Element], _ random: inout SeededGenerator) -> Element {
        elements[random.next(below: elements.count)]
    }
}
