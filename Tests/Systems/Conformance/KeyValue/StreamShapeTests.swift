import Base
import Foundation
import MartletEtcdProto
import MartletHTTP2
import SwiftProtobuf
import TestSupport
import Testing

/// The single messages of a stream are part of the protocol, because clients act on one without waiting for the next.
/// Martlet's and etcd's have the same fields in the first message, in the last one, and in those between. Their sizes
/// and their number may differ. `MARTLET_SEED=N` runs a single seed.
@Suite(.serialized, .needsOwnProcess) struct StreamShapeTests {
    private static let seeds: [UInt64] =
        ProcessInfo.processInfo.environment["MARTLET_SEED"].flatMap { UInt64($0) }.map { [$0] }
        ?? [1, newSeed(for: "the messages of streams")]

    /// The names of the fields that are set in each message of a stream.
    private struct Shape: Equatable {
        /// Of the messages in their order, without immediate repetitions.
        var fields: [[String]] = []

        init(_ messages: [any Message], without ignored: [String] = []) throws {
            for message in messages {
                let object = try JSONSerialization.jsonObject(with: message.jsonUTF8Data()) as? [String: Any]
                let names = (object ?? [:]).keys.filter { !ignored.contains($0) }.sorted()
                if names != fields.last { fields.append(names) }
            }
        }
    }

    /// A server with keys that follow from the seed: values of many sizes, and long runs of deleted keys.
    private final class Trial {
        private let server: TestServer
        private let client: UnaryClient
        private var random: SeededGenerator
        private var revision: Int64 = 0
        private let count = 6000

        init(_ server: TestServer, seed: UInt64) async throws {
            self.server = server
            client = try await UnaryClient.connect(to: server)
            random = SeededGenerator(seed: seed)
            for first in stride(from: 0, to: count, by: 100) {
                let largest = [10, 1800, 6000][random.next(below: 3)]
                let puts = (first..<first + 100).map { number in
                    Etcdserverpb_RequestOp.with {
                        $0.requestPut.key = key(number)
                        $0.requestPut.value = Data(count: random.next(below: largest))
                    }
                }
                _ = try await client.call(EdgeCase.txn(puts))
            }
            for _ in 0..<4 {
                let first = random.next(below: count)
                let deletion = Etcdserverpb_DeleteRangeRequest.with {
                    ($0.key, $0.rangeEnd) = (key(first), key(first + 1 + random.next(below: 900)))
                }
                _ = try await client.call("/etcdserverpb.KV/DeleteRange", deletion.serializedBytes())
            }
            revision = try #require(try await client.call(EdgeCase.range("none")).revision)
        }

        private func key(_ number: Int) -> Data { Data("key/\(10_000 + number)".utf8) }

        /// The messages up to the stream's end, or up to the one for which `isLast` holds.
        private func messages<Response: Message>(
            _ path: String, _ requests: [any Message], until isLast: (Response) -> Bool = { _ in false },
            meanwhile: (ServerStream) async throws -> Void = { _ in }
        ) async throws -> [Response] {
            let stream = try await ServerStream(path, requests, at: server)
            try await meanwhile(stream)
            let hasEnded = try await becomesTrue {
                try stream.status != nil
                    || stream.messages.last.map { try isLast(Response(serializedBytes: $0)) } == true
            }
            #expect(hasEnded && (stream.status?.code ?? 0) == 0, "\(path): \(String(describing: stream.status))")
            let received = stream.messages
            try await stream.close()
            return try received.map { try Response(serializedBytes: $0) }
        }

        /// - Returns: the last message of each stream. All others must have keys, and nothing else.
        func ranges() async throws -> [Shape] {
            var shapes: [Shape] = []
            for _ in 0..<40 {
                let request = Etcdserverpb_RangeRequest.with {
                    ($0.key, $0.rangeEnd) = (key(random.next(below: count)), key(random.next(below: 2 * count)))
                    $0.limit = [0, 1, 500, 1000, Int64(random.next(below: 2000))][random.next(below: 5)]
                    $0.revision = random.chance(1, in: 2) ? 0 : revision - Int64(random.next(below: 30))
                    ($0.keysOnly, $0.countOnly) = (random.chance(1, in: 3), random.chance(1, in: 10))
                }
                let responses: [Etcdserverpb_RangeStreamResponse] = try await messages(
                    "/etcdserverpb.KV/RangeStream", [request])
                // One key shows that the field is set.
                let parts = responses.map { response in
                    var part = response.rangeResponse
                    part.kvs = Array(part.kvs.prefix(1))
                    return part
                }
                let fields = try Shape(parts).fields
                #expect(fields.count == 1 || fields.count == 2 && fields[0] == ["kvs"], "\(request): \(fields)")
                #expect(fields.last?.contains("header") == true, "\(request): \(fields)")
                #expect(parts.count == 1 || fields.last?.contains("kvs") == true, "\(request): \(fields)")
                shapes.append(try Shape(parts.suffix(1)))
            }
            return shapes
        }

        /// Each watch reads the history up to a final put. Most revisions have no event for it.
        func watches() async throws -> [Shape] {
            var shapes: [Shape] = []
            for round in 0..<4 {
                let first = random.next(below: count)
                let (marker, text) = (key(first), "end \(round)")
                let request = Etcdserverpb_WatchRequest.with {
                    $0.createRequest = .with {
                        ($0.key, $0.rangeEnd) = (marker, key(first + 1 + random.next(below: 150)))
                        $0.startRevision = random.chance(1, in: 4) ? 0 : Int64(1 + random.next(below: 60))
                        $0.watchID = Int64(random.next(below: 2))
                        $0.filters = random.chance(1, in: 2) ? [.nodelete] : []
                    }
                }
                let responses: [Etcdserverpb_WatchResponse] = try await messages("/etcdserverpb.Watch/Watch", [request])
                {
                    $0.events.last?.kv.value == Data(text.utf8)
                } meanwhile: { stream in
                    try await stream.wait(for: 1)
                    _ = try await client.call(EdgeCase.put(String(decoding: marker, as: UTF8.self), value: text))
                }
                shapes.append(try Shape(responses))
            }
            return shapes
        }

        func snapshot() async throws -> Shape {
            var parts: [Etcdserverpb_SnapshotResponse] = try await messages(
                "/etcdserverpb.Maintenance/Snapshot", [Etcdserverpb_SnapshotRequest()])
            #expect(parts.last?.blob.count == 32, "the checksum has a message of its own")
            for index in parts.indices { parts[index].blob = parts[index].blob.prefix(1) }
            // etcd 3.5 names no version.
            return try Shape(parts, without: ["version"])
        }

        /// Renewals of a lease that exists and of one that does not, and then an election with that lease.
        func leasesAndLeaders() async throws -> [Shape] {
            let grant = Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (1, 600) }
            _ = try await client.call("/etcdserverpb.Lease/LeaseGrant", grant.serializedBytes())
            let requests = (0..<6).map { _ in
                Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = Int64(1 + random.next(below: 2)) }
            }
            let renewals: [Etcdserverpb_LeaseKeepAliveResponse] = try await messages(
                "/etcdserverpb.Lease/LeaseKeepAlive", requests)
            #expect(renewals.map(\.id) == requests.map(\.id))
            let observation = V3electionpb_LeaderRequest.with { $0.name = Data("e".utf8) }
            let leaders: [V3electionpb_LeaderResponse] = try await messages(
                "/v3electionpb.Election/Observe", [observation]
            ) {
                $0.kv.value == Data("last".utf8)
            } meanwhile: { stream in
                for (number, value) in ["first", "", "last"].enumerated() {
                    let call = ServiceCall.campaign("e", lease: 1, value: value)
                    _ = try await client.call(call.path, call.request.serializedBytes())
                    try await stream.wait(for: number + 1)
                }
            }
            #expect(leaders.count == 3)
            return [try Shape(renewals), try Shape(leaders)]
        }
    }

    private func shapes(of program: ServerProgram, seed: UInt64, withRanges: Bool) async throws -> [Shape] {
        try await withServer(program, arguments: ["--unsafe-no-fsync"]) { server in
            let trial = try await Trial(server, seed: seed)
            var shapes = try await trial.watches() + trial.leasesAndLeaders() + [trial.snapshot()]
            if withRanges { shapes += try await trial.ranges() }
            return shapes
        }
    }

    /// etcd 3.5 streams no ranges, so only the rules in `ranges()` judge Martlet's there.
    @Test(arguments: ["3.5", "3.7"], seeds) func agreesWithEtcd(version: String, seed: UInt64) async throws {
        let purpose = "the messages of streams"
        guard let martlet = Programs.martlet(for: purpose),
            let etcd = version == "3.5" ? Programs.etcd35(for: purpose) : Programs.etcd37(for: purpose)
        else { return }
        let expected = try await shapes(of: etcd, seed: seed, withRanges: version == "3.7")
        let found = try await shapes(of: martlet, seed: seed, withRanges: true)
        for (ours, theirs) in zip(found, expected) { #expect(ours == theirs, "seed \(seed)") }
    }
}
