import Base
import MartletClient
import NIOCore
import NIOHPACK
import TestSupport
import Testing

/// Tokens that do not fit one HEADERS frame.
@Suite(.needsOwnProcess) struct LargeHeaderTests {
    private func configuration(_ endpoint: String, token: String) -> EtcdClient.Configuration {
        var configuration: EtcdClient.Configuration = withoutKeepalive([endpoint])
        configuration.credentials = .token(token)
        return configuration
    }

    /// Returns the fields of each request on a connection, which share one HPACK table.
    private func requests(in frames: [Frame]) throws -> [HPACKHeaders] {
        var decoder: HPACKDecoder = HPACKDecoder(
            allocator: ByteBufferAllocator(), maxDynamicTableSize: 4096, maxHeaderListSize: 1 << 20)
        var requests: [HPACKHeaders] = []
        var block: ByteBuffer = ByteBuffer()
        for frame in frames {
            // No other frame may come between those of one block.
            #expect((frame.kind == .continuation) == (block.readableBytes > 0) && frame.payload.count <= 16_384)
            guard frame.kind == .headers || frame.kind == .continuation else { continue }
            block.writeBytes(frame.payload)
            if frame.flags & 4 != 0 { requests.append(try decoder.decodeHeaders(from: &block)) }
        }
        return requests
    }

    /// The Huffman code has 8 bits for `X`, so 16,376 of them fill a CONTINUATION frame exactly. It has 19 for `\`.
    @Test(arguments: [("\\", 4_095), ("\\", 4_096), ("X", 16_375), ("X", 16_376), ("X", 16_377), ("aZ9._-", 60_000)])
    func aTokenArrivesWholeInEachCall(letters: String, count: Int) async throws {
        var random: SeededGenerator = SeededGenerator(seed: UInt64(count))
        let token: String = String((0..<count).compactMap { _ in letters.randomElement(using: &random) })
        let frames: Locked<[Frame]> = Locked([])
        let server = try await ScriptedServer { frame, client in
            frames.change { $0.append(frame) }
            if frame.endsRequest { client.send(Frame.success(frame.stream)) }
        }
        defer { server.close() }
        try await withClient(configuration(server.endpoint, token: token)) { client in
            try await withThrowingTaskGroup(of: Void.self) { group in
                for _ in 0..<4 { group.addTask { _ = try await client.put("k", "v") } }
                try await group.waitForAll()
            }
        }
        let received: [HPACKHeaders] = try requests(in: frames.value)
        #expect(received.count == 4 && server.connections.count == 1)
        for fields in received {
            #expect(fields["token"] == [token] && fields["hasleader"] == ["true"])
            #expect(fields[":path"] == ["/etcdserverpb.KV/Put"])
        }
    }

    /// A member ignores tokens while authentication is off.
    @Test func aMemberTakesALargeTokenOnCallsAndStreams() async throws {
        try await withCluster(.martlet) { members, _ in
            let large: String = String(repeating: "X", count: 60_000)
            try await withClient(configuration(members[0].endpoint, token: large)) { client in
                let revision: Int64 = try await client.put("k", "v")
                let watch: Reading<[WatchEvent]> = Reading(try await client.watch("k", from: revision))
                try await eventually { watch.all.count == 1 }
                try await client.renew(client.grantLease(timeToLive: patience).id)
            }
            try await withClient(configuration(members[0].endpoint, token: large + large)) { client in
                let error: ClientError? = await failure { try await client.put("k", "v") }
                #expect(error?.code == .refused && error?.isOutcomeUnknown == false)
                #expect(error?.message.hasSuffix("the server takes 65536") == true)
            }
        }
    }
}
