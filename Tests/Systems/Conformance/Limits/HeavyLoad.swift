import Foundation
import MartletEtcdProto
import MartletHTTP2
import NIOCore
import SwiftProtobuf
import TestSupport
import Testing

/// What an honest client may bring to one of the server's limits. Every call of a load must succeed.
struct HeavyLoad: Sendable, CustomTestStringConvertible {
    var name: String
    /// Takes the megabytes that the load is to have in flight.
    var run: @Sendable (AuthClient, Int) async throws -> Void

    var testDescription: String { name }

    static let all = [
        HeavyLoad(name: "large puts") { client, megabytes in
            try await client.put(keys: megabytes, bytes: 1_000_000, atOnce: megabytes)
        },
        HeavyLoad(name: "small puts") { client, megabytes in
            try await client.put(keys: 100 * megabytes, bytes: 100, atOnce: 100 * megabytes)
        },
        HeavyLoad(name: "a deletion below a watch with fragments") {
            try await $0.watchDeletion($1, inFragments: true)
        },
        HeavyLoad(name: "a deletion below a watch") { try await $0.watchDeletion($1, inFragments: false) },
        HeavyLoad(name: "a deletion with previous values") { client, megabytes in
            try await client.fill(megabytes)
            let request = Etcdserverpb_DeleteRangeRequest.with {
                ($0.key, $0.rangeEnd, $0.prevKv) = (Data([0]), Data([0]), true)
            }
            let response: Etcdserverpb_DeleteRangeResponse = try await client.expect("KV/DeleteRange", request)
            #expect(response.prevKvs.count == 10 * megabytes)
        },
        HeavyLoad(name: "sorted lists") { client, megabytes in
            try await client.fill(megabytes)
            let request = Etcdserverpb_RangeRequest.with {
                ($0.key, $0.rangeEnd, $0.sortTarget, $0.sortOrder) = (Data([0]), Data([0]), .mod, .descend)
            }
            try await times(2) { _ in
                let response: Etcdserverpb_RangeResponse = try await client.expect("KV/Range", request)
                #expect(response.kvs.count == 10 * megabytes)
            }
        },
        HeavyLoad(name: "renewals") { client, megabytes in
            let lease: Etcdserverpb_LeaseGrantResponse = try await client.expect(
                "Lease/LeaseGrant", Etcdserverpb_LeaseGrantRequest.with { $0.ttl = 600 })
            let renewal = Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = lease.id }
            try await times(10) { _ in
                var left = 50 * megabytes
                for try await _ in try client.stream("Lease/LeaseKeepAlive", renewal, times: left) {
                    left -= 1
                    if left == 0 { break }
                }
            }
        },
        HeavyLoad(name: "streams") { client, megabytes in
            let create = Etcdserverpb_WatchRequest.with { $0.createRequest.key = Data("k".utf8) }
            let streams = try (0..<25 * megabytes).map { _ in try client.stream("Watch/Watch", create) }
            for stream in streams { _ = try await stream.first { _ in true } }
        },
        HeavyLoad(name: "maintenance") { client, _ in
            try await client.fill(1)
            try await times(32) { number in
                let method = number < 4 ? "Hash" : number < 8 ? "Defragment" : "HashKV"
                try await client.expect(
                    "Maintenance/\(method)", Google_Protobuf_Empty(), as: Google_Protobuf_Empty.self)
            }
        },
    ]

    func run(on server: TestServer, megabytes: Int) async throws {
        var client = try await AuthClient.connect(to: server)
        client.timeout = TimeAmount(patience)
        try await run(client, megabytes)
        await client.close()
    }
}

private func times(_ count: Int, _ body: @escaping @Sendable (Int) async throws -> Void) async throws {
    try await withThrowingTaskGroup(of: Void.self) { group in
        for number in 0..<count { group.addTask { try await body(number) } }
        try await group.waitForAll()
    }
}

extension AuthClient {
    fileprivate func put(keys: Int, bytes: Int, atOnce: Int) async throws {
        try await times(atOnce) { first in
            for number in stride(from: first, to: keys, by: atOnce) {
                let request = Etcdserverpb_PutRequest.with {
                    ($0.key, $0.value) = (Data("k\(number)".utf8), Data(count: bytes))
                }
                try await expect("KV/Put", request, as: Etcdserverpb_PutResponse.self)
            }
        }
    }

    fileprivate func fill(_ megabytes: Int) async throws {
        try await put(keys: 10 * megabytes, bytes: 100_000, atOnce: 10)
    }

    /// The responses of a streaming call. They end only with an error.
    fileprivate func stream(
        _ path: String, _ request: any Message, times: Int = 1
    ) throws -> AsyncThrowingStream<[UInt8], any Error> {
        let (responses, continuation) = AsyncThrowingStream<[UInt8], any Error>.makeStream()
        let call = connection.open("/etcdserverpb.\(path)", metadata: []) { event in
            switch event {
            case .message(let bytes): continuation.yield(bytes)
            case .ended(let status):
                let code = GRPCCode(rawValue: status.code) ?? .unknown
                continuation.finish(throwing: Refused(path: path, code: code, text: status.message))
            }
        }
        let message: [UInt8] = try request.serializedBytes()
        for _ in 0..<times { call.send(message) }
        return responses
    }

    fileprivate func watchDeletion(_ megabytes: Int, inFragments: Bool) async throws {
        try await fill(megabytes)
        let create = Etcdserverpb_WatchRequest.with {
            $0.createRequest = .with {
                ($0.key, $0.rangeEnd, $0.prevKv, $0.fragment) = (Data([0]), Data([0]), true, inFragments)
            }
        }
        var events = 0
        for try await bytes in try stream("Watch/Watch", create) {
            let response = try Etcdserverpb_WatchResponse(serializedBytes: bytes)
            if response.created {
                let all = Etcdserverpb_DeleteRangeRequest.with { ($0.key, $0.rangeEnd) = (Data([0]), Data([0])) }
                try await expect("KV/DeleteRange", all, as: Etcdserverpb_DeleteRangeResponse.self)
                continue
            }
            events += response.events.count { $0.prevKv.value.count == 100_000 }
            if !response.fragment { break }
        }
        #expect(events == 10 * megabytes)
    }
}
