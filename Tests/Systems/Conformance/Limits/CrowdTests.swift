import Foundation
import HTTP2TestSupport
import MartletEtcdProto
import NIOCore
import NIOPosix
import SwiftProtobuf
import TestSupport
import Testing

/// Many clients at once that take nothing of what they ask for, or that all send much, beside one that behaves: what
/// they cost the member together is bounded, and the other one hardly notices.
@Suite(.serialized, .needsOwnProcess) struct CrowdTests {
    private static let environment = ProcessInfo.processInfo.environment
    private static let isSoak = environment["MARTLET_SOAK"] != nil
    /// Without optimisation everything takes longer; `make soak` has a release build.
    private static let isOptimised = environment["MARTLET_BINARY"] != nil
    private static let clients = isSoak ? 1000 : 50
    /// What the member may have in memory, its store included.
    private static let memoryLimit = 1 << 30
    private static let latencyLimit = Duration.milliseconds(isOptimised ? 100 : 10_000)
    private static let duration = Duration.seconds(isSoak ? 20 : 5)

    struct Crowd: Sendable, CustomTestStringConvertible {
        var name: String
        /// Of every `readers` clients one takes what the member sends; 0 for none.
        var readers = 0
        /// What the client with this number says.
        var request: @Sendable (Int) throws -> [UInt8]
        /// What is put again and again meanwhile.
        var change: Etcdserverpb_PutRequest?
        /// Whether each client goes on sending zeros, one byte at a time.
        var trickles = false
        var testDescription: String { name }
    }

    private static let range = "/etcdserverpb.KV/Range"
    /// Under one prefix, of 1 MB each.
    private static let largeKeys = isSoak ? 60 : 20

    static let crowds = [
        Crowd(
            name: "answers that nobody takes",
            request: { client in
                if client % 25 == 0 {
                    let all = Etcdserverpb_RangeRequest.with {
                        $0.key = Data("large/".utf8)
                        $0.rangeEnd = Data("large0".utf8)
                    }
                    return Call.unary(1, range, try all.serializedBytes())
                }
                let one = Etcdserverpb_RangeRequest.with { $0.key = Data("small".utf8) }
                let message: [UInt8] = try one.serializedBytes()
                return (0..<100).flatMap { Call.unary(2 * $0 + 1, range, message) }
            }),
        Crowd(
            name: "watches of which half are not read", readers: 2,
            request: { _ in
                let watch = Etcdserverpb_WatchRequest.with { $0.createRequest.key = Data("watched".utf8) }
                let message = Call.message(try watch.serializedBytes())
                return Frame.headers(1, Call.fields("/etcdserverpb.Watch/Watch"))
                    + Frame.data(1, (0..<10).flatMap { _ in message })
            },
            change: .with {
                $0.key = Data("watched".utf8)
                $0.value = Data(count: 1000)
            }),
        Crowd(
            name: "large puts", readers: 1,
            request: { client in
                let put = Etcdserverpb_PutRequest.with {
                    $0.key = Data("put/\(client)".utf8)
                    $0.value = Data(count: 1_000_000)
                }
                let message = Call.message(try put.serializedBytes())
                let frames = stride(from: 0, to: message.count, by: 16_384).map { start in
                    let end = min(start + 16_384, message.count)
                    return Frame.data(1, Array(message[start..<end]), end: end == message.count)
                }
                return Frame.headers(1, Call.fields("/etcdserverpb.KV/Put")) + frames.flatMap { $0 }
            }),
        Crowd(
            name: "requests without an end", readers: 1,
            request: { _ in
                Frame.headers(1, Call.fields("/etcdserverpb.KV/Put"))
                    + Frame.data(1, Call.message([UInt8](repeating: 0, count: 10_000), length: 1_000_000))
            }),
        Crowd(
            name: "requests of a byte at a time", readers: 1,
            request: { _ in
                Frame.headers(1, Call.fields("/etcdserverpb.KV/Put"))
                    + Frame.raw(type: 0, flags: 0, stream: 1, Call.message([], length: 16_000), length: 16_005)
            }, trickles: true),
    ]

    @Test(arguments: crowds) func memoryAndOthersAreSpared(crowd: Crowd) async throws {
        guard let program = Programs.martlet(for: "crowds of clients") else { return }
        try await withServer(program, arguments: MemberStopwatch.arguments) { server in
            let client = try await UnaryClient.connect(to: server)
            try await put(client, "small", bytes: 60)
            for i in 0..<Self.largeKeys { try await put(client, "large/\(i)", bytes: 1_000_000) }

            // All windows as large as they may be, so that only the sockets hold anything up.
            let hello =
                Frame.preface + Frame.settings([(4, 0x7fff_ffff)]) + Frame.settingsAck
                + Frame.windowUpdate(0, 0x7fff_ffff - 65_535)
            var channels: [any Channel] = []
            for i in 0..<Self.clients {
                let channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
                    .channelOption(.autoRead, value: crowd.readers > 0 && i % crowd.readers == 0)
                    .connect(host: "127.0.0.1", port: server.options.clientPort).get()
                channels.append(channel)
            }
            for (i, channel) in channels.enumerated() {
                channel.writeAndFlush(ByteBuffer(bytes: hello + (try crowd.request(i))), promise: nil)
            }

            var latencies: [Duration] = []
            var most = 0
            let start = ContinuousClock.now
            while ContinuousClock.now - start < Self.duration || latencies.isEmpty {
                if let change = crowd.change, latencies.count % 10 == 0 { _ = try await client.call(.put(change)) }
                let stopwatch = MemberStopwatch(server)
                try await put(client, "polite", bytes: 100)
                latencies.append(stopwatch.elapsed)
                if crowd.trickles, latencies.count % 10 == 0 {
                    for channel in channels { channel.writeAndFlush(ByteBuffer(integer: UInt8(0)), promise: nil) }
                }
                most = max(most, server.residentBytes ?? 0)
                try await Task.sleep(for: .milliseconds(2))
            }
            latencies.sort()
            let slow = latencies[latencies.count * 99 / 100]
            print("\(Self.clients) clients, \(crowd.name): \(most >> 20) MiB, 99 % of puts within \(slow)")
            #expect(most <= Self.memoryLimit)
            #expect(slow <= Self.latencyLimit)
            for channel in channels { try? await channel.close() }
            await client.close()
        }
    }

    private func put(_ client: UnaryClient, _ key: String, bytes: Int) async throws {
        let request = KVRequest.put(
            .with {
                $0.key = Data(key.utf8)
                $0.value = Data(count: bytes)
            })
        guard case .put = try await client.call(request) else {
            throw ClusterUnderTest.Failed(description: "a put of \(key) has failed")
        }
    }
}
