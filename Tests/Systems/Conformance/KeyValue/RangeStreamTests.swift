import Foundation
import MartletEtcdProto
import MartletHTTP2
import SwiftProtobuf
import TestSupport
import Testing

/// `KV.RangeStream` of a running member.
@Suite(.serialized, .needsOwnProcess) struct RangeStreamTests {
    private static let everything = Etcdserverpb_RangeRequest.with {
        $0.key = Data([0])
        $0.rangeEnd = Data([0])
    }

    /// Keys with values of 1 KiB.
    private func fill(_ client: UnaryClient, keys: Int) async throws {
        for start in stride(from: 0, to: keys, by: 100) {
            let puts = (start..<start + 100).map { i in
                Etcdserverpb_RequestOp.with {
                    $0.requestPut = .with {
                        $0.key = Data("key/\(i)".utf8)
                        $0.value = Data(repeating: UInt8(i % 251), count: 1024)
                    }
                }
            }
            let answer = try await client.call(
                "/etcdserverpb.KV/Txn", Etcdserverpb_TxnRequest.with { $0.success = puts }.serializedBytes())
            guard case .message = answer else { throw Failure(answer: answer) }
        }
    }

    private struct Failure: Error { var answer: Answer }

    private func range(_ client: UnaryClient) async throws -> Etcdserverpb_RangeResponse {
        let answer = try await client.call("/etcdserverpb.KV/Range", Self.everything.serializedBytes())
        guard case .message(let bytes) = answer else { throw Failure(answer: answer) }
        return try Etcdserverpb_RangeResponse(serializedBytes: bytes)
    }

    private func merged(_ stream: ServerStream) throws -> Etcdserverpb_RangeResponse {
        var whole = Etcdserverpb_RangeResponse()
        for message in stream.messages {
            let part = try Etcdserverpb_RangeStreamResponse(serializedBytes: message).rangeResponse
            try whole.merge(serializedBytes: part.serializedBytes() as [UInt8])
        }
        return whole
    }

    /// A client that stops reading holds up nobody, costs no memory, and gets the revision at which it began.
    @Test func slowClients() async throws {
        guard let martlet = Programs.martlet(for: "streamed ranges") else { return }
        try await withServer(martlet) { server in
            let client = try await UnaryClient.connect(to: server)
            try await fill(client, keys: 30_000)
            let expected = try await range(client)
            let before = try #require(server.residentBytes)

            let slow = try await ServerStream(
                "/etcdserverpb.KV/RangeStream", [Self.everything], at: server, stopsAfter: 2)
            try await slow.wait(for: 2)
            for i in 0..<100 { _ = try await client.call(EdgeCase.put("key/\(i * 299)", value: "new")) }
            let added = try #require(server.residentBytes) - before
            #expect(added < 12 << 20, "\(added >> 20) MiB for a client that does not read")
            #expect(slow.messages.count == 2)
            slow.resume()
            try await slow.wait()
            #expect(slow.status?.code == 0, "\(String(describing: slow.status))")
            let found = try merged(slow)
            #expect(found.kvs == expected.kvs && found.header == expected.header && found.count == expected.count)
            #expect(slow.messages.count > 20)
            try await slow.close()

            // A compaction does not wait for it either.
            let late = try await ServerStream(
                "/etcdserverpb.KV/RangeStream", [Self.everything], at: server, stopsAfter: 2)
            try await late.wait(for: 2)
            _ = try await client.call(EdgeCase.put("key/0", value: "newer"))
            _ = try await client.call(EdgeCase.compact(expected.header.revision + 101))
            late.resume()
            try await late.wait()
            #expect(late.status?.message == EtcdError.compacted.message)
            try await late.close()
            await client.close()
        }
    }

    @Test func refusals() async throws {
        guard let martlet = Programs.martlet(for: "refused streams") else { return }
        try await withServer(martlet) { server in
            for (change, error) in [
                ({ $0.revision = 1000 }, EtcdError.futureRevision), ({ $0.key = Data() }, .emptyKey),
                ({ $0.sortOrder = .descend }, .streamCannotSort), ({ $0.minModRevision = 1 }, .streamCannotFilter),
            ] as [((inout Etcdserverpb_RangeRequest) -> Void, EtcdError)] {
                var request = Self.everything
                change(&request)
                let stream = try await ServerStream("/etcdserverpb.KV/RangeStream", [request], at: server)
                try await stream.wait()
                #expect(stream.messages.isEmpty)
                #expect(stream.status?.code == error.code.rawValue && stream.status?.message == error.message)
                try await stream.close()
            }
        }
    }
}
