import Foundation
import MartletEtcdProto
import MartletHTTP2
import SwiftProtobuf
import TestSupport
import Testing

/// Clients that take a megabyte of their responses and then pause, at a member with the least memory for clients.
@Suite(.serialized, .needsOwnProcess) struct SlowReaderTests {
    private static let list = Etcdserverpb_RangeRequest.with {
        ($0.key, $0.rangeEnd) = (Data("k".utf8), Data("l".utf8))
    }
    private static let keys = 190

    /// A call whose client does not read until it is asked for the response.
    private struct PausedCall {
        private let stream: GRPCClientStream
        private let events: AsyncStream<GRPCClientStream.Event>

        init(_ path: String, _ request: [UInt8], at client: UnaryClient) {
            let (events, continuation) = AsyncStream.makeStream(of: GRPCClientStream.Event.self)
            (stream, self.events) = (client.open(path) { continuation.yield($0) }, events)
            stream.setPaused(true)
            stream.send(request)
            stream.halfClose()
        }

        /// - Parameter isEnough: ends a call that the server leaves open.
        func messages(until isEnough: ([UInt8]) throws -> Bool = { _ in false }) async throws -> [[UInt8]] {
            stream.setPaused(false)
            defer { stream.cancel() }
            var messages: [[UInt8]] = []
            for await event in events {
                switch event {
                case .message(let bytes):
                    messages.append(bytes)
                    if try isEnough(bytes) { return messages }
                case .ended(let status):
                    if status.code != 0 { throw status }
                    return messages
                }
            }
            return messages
        }
    }

    private func withKeys(_ body: (TestServer, UnaryClient) async throws -> Void) async throws {
        guard let martlet = Programs.martlet(for: "slow readers") else { return }
        try await withServer(martlet, arguments: ["--client-memory-bytes=1", "--unsafe-no-fsync"]) { server in
            let client = try await UnaryClient.connect(to: server)
            for i in 0..<Self.keys {
                _ = try await client.call(EdgeCase.put("k\(i)", value: String(repeating: "\(i % 10)", count: 10_000)))
            }
            try await body(server, client)
            await client.close()
        }
    }

    private func reads() throws -> [(path: String, request: [UInt8])] {
        var sorted = Self.list
        (sorted.sortTarget, sorted.sortOrder) = (.mod, .descend)
        let txn = Etcdserverpb_TxnRequest.with { $0.success = [.with { $0.requestRange = Self.list }] }
        return try [("Range", Self.list as any Message), ("Range", sorted), ("Txn", txn)].map {
            ("/etcdserverpb.KV/\($0.0)", try $0.1.serializedBytes())
        }
    }

    private func message(_ path: String, _ request: [UInt8], at client: UnaryClient) async throws -> [UInt8] {
        let answer = try await client.call(path, request)
        guard case .message(let bytes) = answer else { throw ClusterUnderTest.Failed(description: "\(answer)") }
        return bytes
    }

    /// Their responses together are larger than the memory, so a server that held them whole would make the quick
    /// client wait until it has cut some of them off.
    @Test func aCrowdDelaysNobodyAndIsServed() async throws {
        try await withKeys { server, quick in
            let reads = try reads()
            let watch = Etcdserverpb_WatchRequest.with {
                $0.createRequest = .with {
                    ($0.key, $0.rangeEnd, $0.startRevision) = (Self.list.key, Self.list.rangeEnd, 1)
                }
            }
            func watcher(at client: UnaryClient) throws -> PausedCall {
                PausedCall("/etcdserverpb.Watch/Watch", try watch.serializedBytes(), at: client)
            }
            func expectEvents(_ call: PausedCall) async throws {
                var revisions: [Int64] = []
                _ = try await call.messages { bytes in
                    revisions += try Etcdserverpb_WatchResponse(serializedBytes: bytes).events.map(\.kv.modRevision)
                    return revisions.count >= Self.keys
                }
                #expect(revisions == Array(2...Int64(Self.keys + 1)))
            }
            var crowd: [(client: UnaryClient, list: PausedCall, watch: PausedCall)] = []
            for place in 0..<36 {
                let (client, read) = (try await UnaryClient.connect(to: server), reads[place % 3])
                crowd.append((client, PausedCall(read.path, read.request, at: client), try watcher(at: client)))
            }
            var expected: [[UInt8]] = []
            for read in reads { expected.append(try await message(read.path, read.request, at: quick)) }
            #expect(try Etcdserverpb_RangeResponse(serializedBytes: expected[0]).kvs.count == Self.keys)
            try await expectEvents(watcher(at: quick))
            let json = try await RawHTTP.ask(
                "POST", "/v3/kv/txn", port: server.options.clientPort,
                body: Array(#"{"success":[{"request_range":{"key":"aw==","range_end":"bA=="}}]}"#.utf8))
            // Each chunk follows a line with its length.
            let chunks = try #require(json).body.components(separatedBy: "\r\n").enumerated().filter {
                $0.offset % 2 == 1
            }
            #expect(
                try Etcdserverpb_TxnResponse(jsonString: chunks.map(\.element).joined())
                    == Etcdserverpb_TxnResponse(serializedBytes: expected[2]))
            for (place, slow) in crowd.enumerated() {
                let isRight = try await slow.list.messages() == [expected[place % 3]]
                #expect(isRight, "reader \(place)")
                try await expectEvents(slow.watch)
                await slow.client.close()
            }
        }
    }

    /// A copy of the revision for each watcher would take twice the memory.
    @Test func watchersOfALargeRevisionDelayNobody() async throws {
        try await withKeys { server, quick in
            let delete = Etcdserverpb_DeleteRangeRequest.with {
                ($0.key, $0.rangeEnd) = (Self.list.key, Self.list.rangeEnd)
            }
            _ = try await message("/etcdserverpb.KV/DeleteRange", delete.serializedBytes(), at: quick)
            let watch = Etcdserverpb_WatchRequest.with {
                $0.createRequest = .with {
                    ($0.key, $0.rangeEnd, $0.prevKv) = (Self.list.key, Self.list.rangeEnd, true)
                    $0.startRevision = Int64(Self.keys + 2)
                }
            }
            var crowd: [(client: UnaryClient, watch: PausedCall)] = []
            for _ in 0..<64 {
                let client = try await UnaryClient.connect(to: server)
                crowd.append((client, PausedCall("/etcdserverpb.Watch/Watch", try watch.serializedBytes(), at: client)))
            }
            // The last to come reads first.
            for (client, call) in crowd.reversed() {
                let messages = try await call.messages { $0.count > 1000 }
                let events = try messages.flatMap { try Etcdserverpb_WatchResponse(serializedBytes: $0).events }
                #expect(events.count == Self.keys && events.allSatisfy { $0.prevKv.value.count == 10_000 })
                await client.close()
            }
        }
    }

    @Test func listsOutlastAPhysicalCompactionAndADefragmentation() async throws {
        try await withKeys { _, client in
            let slow = try reads().map { PausedCall($0.path, $0.request, at: client) }
            // The calls of a connection take their revisions in order.
            var expected: [[UInt8]] = []
            for read in try reads() { expected.append(try await message(read.path, read.request, at: client)) }
            let delete = Etcdserverpb_DeleteRangeRequest.with {
                ($0.key, $0.rangeEnd, $0.prevKv) = (Self.list.key, Self.list.rangeEnd, true)
            }
            let deleted = try await Etcdserverpb_DeleteRangeResponse(
                serializedBytes: message("/etcdserverpb.KV/DeleteRange", delete.serializedBytes(), at: client))
            #expect(deleted.prevKvs.count == Self.keys)
            let compaction = Etcdserverpb_CompactionRequest.with {
                ($0.revision, $0.physical) = (deleted.header.revision, true)
            }
            _ = try await message("/etcdserverpb.KV/Compact", compaction.serializedBytes(), at: client)
            _ = try await message("/etcdserverpb.Maintenance/Defragment", [], at: client)
            for (call, response) in zip(slow, expected) {
                let isRight = try await call.messages() == [response]
                #expect(isRight)
            }
        }
    }
}
