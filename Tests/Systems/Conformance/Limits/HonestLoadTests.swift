import Foundation
import MartletEtcdProto
import MartletHTTP2
import NIOCore
import SwiftProtobuf
import TestSupport
import Testing

/// Clients that read all they get, and together ask for several times the server's memory budget.
@Suite(.needsOwnProcess) struct HonestLoadTests {
    private static let budget = ["--client-memory-bytes=\(32 << 20)"] + MemberStopwatch.arguments

    private func put(_ key: String, bytes: Int, _ client: AuthClient) async throws {
        let request = Etcdserverpb_PutRequest.with {
            $0.key = Data(key.utf8)
            $0.value = Data(count: bytes)
        }
        try await client.expect("KV/Put", request, as: Etcdserverpb_PutResponse.self)
    }

    @Test(arguments: [1, 60]) func aLargeValueReachesEveryWatcher(connections: Int) async throws {
        guard let martlet = Programs.martlet(for: "many watchers of a large value") else { return }
        try await withServer(martlet, arguments: Self.budget) { server in
            var clients: [AuthClient] = []
            for _ in 0..<connections { clients.append(try await .connect(to: server)) }
            let (responses, continuation) = AsyncStream<Int>.makeStream()
            let create =
                try Etcdserverpb_WatchRequest.with { $0.createRequest.key = Data("k".utf8) }.serializedBytes()
                as [UInt8]
            let streams = (0..<120).map { number in
                let stream = clients[number % connections].connection.open("/etcdserverpb.Watch/Watch", metadata: []) {
                    event in
                    if case .message(let bytes) = event {
                        continuation.yield(bytes.count)
                    } else {
                        continuation.yield(-1)
                    }
                }
                stream.send(create)
                return stream
            }
            let limit = Task {
                try await Task.sleep(for: patience)
                continuation.finish()
            }
            var sizes: [Int] = []
            for await size in responses.prefix(2 * streams.count) {
                sizes.append(size)
                if sizes.count == streams.count { try await put("k", bytes: 1_000_000, clients[0]) }
            }
            limit.cancel()
            let delivered = sizes.filter { $0 > 1_000_000 }
            #expect(delivered.count == streams.count)
            for client in clients { await client.close() }
        }
    }

    @Test(arguments: ["", "l"]) func manyReadsOnOneConnection(rangeEnd: String) async throws {
        guard let martlet = Programs.martlet(for: "many large reads") else { return }
        try await withServer(martlet, arguments: Self.budget) { server in
            let client = try await AuthClient.connect(to: server)
            for key in ["k", "k1", "k2"] { try await put(key, bytes: 1_000_000, client) }
            let request = Etcdserverpb_RangeRequest.with {
                $0.key = Data("k".utf8)
                $0.rangeEnd = Data(rangeEnd.utf8)
            }
            try await withThrowingTaskGroup(of: Etcdserverpb_RangeResponse.self) { group in
                for _ in 0..<(rangeEnd.isEmpty ? 120 : 40) {
                    group.addTask { try await client.expect("KV/Range", request) }
                }
                for try await response in group { #expect(response.kvs.count == (rangeEnd.isEmpty ? 1 : 3)) }
            }
            await client.close()
        }
    }

    @Test func listsInJSONWaitForRoom() async throws {
        guard let martlet = Programs.martlet(for: "many large lists in JSON") else { return }
        let arguments = ["--client-memory-bytes=1", "--max-request-bytes=120000"] + MemberStopwatch.arguments
        try await withServer(martlet, arguments: arguments) { server in
            let client = try await AuthClient.connect(to: server)
            for number in 0..<30 { try await put("k\(number)", bytes: 100_000, client) }
            let (port, all) = (server.options.clientPort, Array(#"{"key":"aw==","range_end":"bA=="}"#.utf8))
            try await withThrowingTaskGroup(of: Int.self) { group in
                for _ in 0..<12 {
                    group.addTask {
                        try await RawHTTP.ask("POST", "/v3/kv/range", port: port, body: all)?.body.utf8.count ?? 0
                    }
                }
                for try await bytes in group { #expect(bytes > 4_000_000) }
            }
            await client.close()
        }
    }
}
