import Foundation
import MartletEtcdProto
import MartletHTTP2
import NIOCore
import NIOPosix
import SwiftProtobuf
import Synchronization
import TestSupport
import Testing

/// Watches of clients that ask for nonsense, for too much, or do not read: an error or a bounded buffer for them, and
/// nothing that other clients notice.
@Suite(.serialized, .needsOwnProcess) struct HostileWatchTests {
    private static let isOptimised = ProcessInfo.processInfo.environment["MARTLET_BINARY"] != nil
    private static let path = "/etcdserverpb.Watch/Watch"
    /// How long others may wait.
    private static let limit = Duration.milliseconds(isOptimised ? 500 : 2_000)

    /// What a client was sent.
    private final class Received: Sendable {
        struct Counts: Sendable {
            var responses = 0
            var created = 0
            var canceled = 0
            var fragments = 0
            var end: GRPCStatus?
        }

        private let state = Mutex(Counts())
        var counts: Counts { state.withLock { $0 } }

        func receive(_ event: GRPCClientStream.Event) {
            switch event {
            case .message(let bytes):
                guard let response = try? Etcdserverpb_WatchResponse(serializedBytes: bytes) else { return }
                state.withLock {
                    $0.responses += 1
                    $0.created += response.created ? 1 : 0
                    $0.canceled += response.canceled ? 1 : 0
                    $0.fragments += response.fragment ? 1 : 0
                }
            case .ended(let status): state.withLock { $0.end = status }
            }
        }

        func wait(_ what: String, until condition: (Counts) -> Bool) async throws {
            guard await becomesTrue({ condition(counts) }) else {
                throw ClusterUnderTest.Failed(description: "waited in vain for \(what): \(counts)")
            }
        }
    }

    /// Runs `body` beside a client that behaves, and expects that this one noticed nothing.
    private func misbehave(_ purpose: String, _ body: (TestServer, UnaryClient) async throws -> Void) async throws {
        guard let martlet = Programs.martlet(for: purpose) else { return }
        try await withServer(martlet, arguments: MemberStopwatch.arguments) { server in
            let client = try await UnaryClient.connect(to: server)
            let bystander = try await WatchBystander(server)
            let watching = Task { try await bystander.run() }
            #expect(await becomesTrue { bystander.puts > 0 || bystander.failure != nil })
            let before = try #require(server.residentBytes)
            try await body(server, client)
            await client.close()
            // A control that has hardly run would notice nothing. Two more puts show that no event is overdue.
            let least = max(20, bystander.puts + 1)
            #expect(await becomesTrue { bystander.puts > least || bystander.failure != nil })
            let (put, event) = bystander.slowest
            let grown = (server.residentBytes ?? 0) - before
            print("\(purpose): a put took \(put) at most, an event \(event); \(grown >> 20) MiB more")
            #expect(server.isRunning, "\(purpose): \(server.lastLines(20))")
            #expect(bystander.failure == nil)
            #expect(put < Self.limit && event < Self.limit, "\(purpose)")
            watching.cancel()
            try await watching.value
        }
    }

    private static func put(_ key: String, bytes: Int, _ client: UnaryClient) async throws {
        let answer = try await client.call(
            .put(
                .with {
                    $0.key = Data(key.utf8)
                    $0.value = Data(count: bytes)
                }))
        guard case .put = answer else { throw ClusterUnderTest.Failed(description: answer.text) }
    }

    @Test func manyCreatesOnOneStream() async throws {
        let count = Self.isOptimised ? 100_000 : 2_000
        try await misbehave("\(count) watches on one stream") { server, client in
            for i in 0..<500 { try await Self.put("k/\(i % 50)", bytes: 100, client) }
            let received = Received()
            let stream = client.open(Self.path, received.receive)
            for i in 0..<count {
                // New changes, old ones, future ones, one key each or all, a range that is none, and an ID twice.
                let request = Etcdserverpb_WatchRequest.with {
                    $0.createRequest.key = Data("k/\(i % 5 == 0 ? i : 1)".utf8)
                    $0.createRequest.rangeEnd = Data((i % 100 == 99 ? "a" : i % 7 == 0 ? "l" : "").utf8)
                    $0.createRequest.startRevision = [0, 0, 400, Int64(i) + 10_000][i % 4]
                    $0.createRequest.watchID = i % 1_000 == 1 ? 5 : 0
                }
                stream.send(try request.serializedBytes())
            }
            try await received.wait("all answers") { $0.created == count }
            #expect(received.counts.canceled >= count / 100)
            for i in 0..<50 { try await Self.put("k/\(i)", bytes: 100, client) }
            for id in 0..<count / 10 {
                let request = Etcdserverpb_WatchRequest.with { $0.cancelRequest.watchID = Int64(id) }
                stream.send(try request.serializedBytes())
            }
            stream.cancel()
            try await received.wait("the end") { $0.end != nil }
        }
    }

    @Test func neverReads() async throws {
        try await misbehave("a watch that never reads") { server, client in
            // A loop of its own, which is held up by the first answer until the test ends.
            let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
            let gate = DispatchSemaphore(value: 0)
            let deaf = try await UnaryClient.connect(to: server.options, on: group.any())
            let streams = (0..<20).map { _ in deaf.open(Self.path) { _ in gate.wait() } }
            for stream in streams {
                let request = Etcdserverpb_WatchRequest.with {
                    $0.createRequest.key = Data([0])
                    $0.createRequest.rangeEnd = Data([0])
                    $0.createRequest.prevKv = true
                }
                stream.send(try request.serializedBytes())
            }
            let before = server.residentBytes ?? 0
            var most = before
            for i in 0..<1_000 {
                try await Self.put("k/\(i % 10)", bytes: 50_000, client)
                most = max(most, server.residentBytes ?? 0)
            }
            // 20 streams with 100 MB each would be 2 GB. The store itself has 50 MB more.
            #expect(most - before < 300 << 20)
            for _ in 0..<100_000 { gate.signal() }
            await deaf.close()
            try await group.shutdownGracefully()
        }
    }

    @Test func resetsBetweenFragments() async throws {
        try await misbehave("streams that are reset between fragments") { server, client in
            for _ in 0..<6 {
                for i in 0..<4 { try await Self.put("k/\(i)", bytes: 1_000_000, client) }
            }
            for round in 0..<20 {
                let received = Received()
                let stream = client.open(Self.path, received.receive)
                let request = Etcdserverpb_WatchRequest.with {
                    $0.createRequest.key = Data("k/".utf8)
                    $0.createRequest.rangeEnd = Data("k0".utf8)
                    $0.createRequest.startRevision = 2
                    $0.createRequest.prevKv = true
                    $0.createRequest.fragment = true
                }
                stream.send(try request.serializedBytes())
                try await received.wait("a fragment") { $0.responses > 1 + round % 3 }
                stream.cancel()
            }
        }
    }

    @Test func nonsense() async throws {
        try await misbehave("requests that make no sense") { _, client in
            let received = Received()
            let stream = client.open(Self.path, received.receive)
            for id in [Int64.min, -1, 0, 7, .max] {
                stream.send(try Etcdserverpb_WatchRequest.with { $0.cancelRequest.watchID = id }.serializedBytes())
            }
            stream.send([])
            for start in [Int64.min, -1, .max] {
                for id in [Int64.min, .max] {
                    let request = Etcdserverpb_WatchRequest.with {
                        $0.createRequest.key = Data("k".utf8)
                        $0.createRequest.startRevision = start
                        $0.createRequest.watchID = id
                    }
                    stream.send(try request.serializedBytes())
                }
            }
            try await received.wait("answers") { $0.created == 6 }
            #expect(received.counts.canceled == 4 && received.counts.end == nil)
            stream.send([0xff, 0xff, 0xff])
            try await received.wait("the end") { $0.end != nil }
            #expect(received.counts.end?.code == GRPCStatus.internal)
        }
    }
}
