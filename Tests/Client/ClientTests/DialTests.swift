import Logging
import LoggingTestSupport
import MartletClient
import NIOCore
import NIOHPACK
import NIOPosix
import TestSupport
import Testing

/// Speaks just enough HTTP/2 to get a call, and then follows its script.
private final class ScriptedServer: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    /// Gets the stream of the first call, and returns the frames to send before the connection closes.
    typealias Script = @Sendable (_ stream: UInt32, _ headers: HPACKHeaders) -> [ByteBuffer]

    private let script: Script
    private var bytes = ByteBuffer()
    private var (offset, hasCall) = (24, false)

    /// It allows one call at a time.
    static func listen(at host: String, port: Int, _ script: @escaping Script) async throws -> any Channel {
        try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton).childChannelInitializer { channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.addHandler(ScriptedServer(script))
            }
        }.bind(host: host, port: port).get()
    }

    static func frame(_ kind: UInt8, stream: UInt32, _ words: UInt32...) -> ByteBuffer {
        var frame = ByteBuffer()
        frame.writeMultipleIntegers(UInt32(words.count * 4) << 8 | UInt32(kind), UInt8(0), stream)
        for word in words { frame.writeInteger(word) }
        return frame
    }

    private init(_ script: @escaping Script) { self.script = script }

    func channelActive(context: ChannelHandlerContext) {
        let settings = ByteBuffer(bytes: [0, 0, 6, 4, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 1])
        context.writeAndFlush(NIOAny(settings), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        bytes.writeImmutableBuffer(Self.unwrapInboundIn(data))
        while !hasCall, let head = bytes.getInteger(at: offset, as: UInt32.self),
            let stream = bytes.getInteger(at: offset + 5, as: UInt32.self),
            var payload = bytes.getSlice(at: offset + 9, length: Int(head >> 8))
        {
            offset += 9 + payload.readableBytes
            guard head & 0xFF == 1 else { continue }
            hasCall = true
            var decoder = HPACKDecoder(allocator: ByteBufferAllocator())
            for frame in script(stream, (try? decoder.decodeHeaders(from: &payload)) ?? [:]) {
                context.writeAndFlush(NIOAny(frame), promise: nil)
            }
            // Only its own half, so that no reset overtakes the frames.
            context.close(mode: .output, promise: nil)
        }
    }
}

/// Which address a name leads to, and which calls are repeated when a connection ends.
@Suite(.needsOwnProcess) struct DialTests {
    private struct Unknown: Error {}

    /// The addresses of `member.test`.
    private let record = Locked<[String]>([])
    private let log = RecordedLog()

    private func withNamedClient(port: Int, _ body: (EtcdClient) async throws -> Void) async throws {
        var configuration = withoutKeepalive(["member.test:\(port)"])
        configuration.timeout = patience
        configuration.resolver = { [record] name in
            guard name == "member.test", case let found = record.value, !found.isEmpty else { throw Unknown() }
            return found
        }
        try await EtcdClient.withClient(configuration, logger: Logger(label: "client") { [log] _ in log }, body)
    }

    /// Accepts connections, and says nothing.
    private func listenSilently(at host: String, port: Int, accepted: Locked<Int>) async throws -> any Channel {
        try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton).childChannelInitializer { channel in
            accepted.change { $0 += 1 }
            return channel.eventLoop.makeSucceededVoidFuture()
        }.bind(host: host, port: port).get()
    }

    enum Ending: CaseIterable { case goAwayBelow, refusal, goAwayAbove, cancellation, close }

    @Test func onlyAChangeThatTheServerHasNotTakenIsRepeated() async throws {
        try await withCluster(.martlet) { members, direct in
            let port = members[0].options.clientPort
            let (current, calls) = (Locked(Ending.close), Locked<[String?]>([]))
            let server = try await ScriptedServer.listen(at: "127.0.0.2", port: port) { [record] stream, headers in
                record.change { $0 = ["127.0.0.1"] }
                calls.change { $0.append(headers.first(name: ":authority")) }
                return switch current.value {
                case .goAwayBelow: [ScriptedServer.frame(7, stream: 0, 0, 0)]
                case .refusal:
                    [ScriptedServer.frame(3, stream: stream, 7), ScriptedServer.frame(7, stream: 0, stream, 0)]
                case .goAwayAbove: [ScriptedServer.frame(7, stream: 0, stream, 0)]
                case .cancellation: [ScriptedServer.frame(3, stream: stream, 8)]
                case .close: []
                }
            }
            defer { server.close(promise: nil) }
            for ending in Ending.allCases {
                current.change { $0 = ending }
                record.change { $0 = ["127.0.0.2"] }
                let key = ByteString("\(ending)")
                try await withNamedClient(port: port) { client in
                    if [.goAwayBelow, .refusal].contains(ending) {
                        try await client.put(key, "")
                        #expect(try await direct.get(key)?.version == 1)
                    } else {
                        #expect(await failure { try await client.put(key, "") }?.isOutcomeUnknown == true, "\(ending)")
                        #expect(try await client.get(key) == nil)
                    }
                }
            }
            #expect(calls.value == Ending.allCases.map { _ in "member.test:\(port)" })
        }
    }

    /// All but the first wait for a free stream when the connection closes, or the server declines them all.
    @Test(arguments: [false, true]) func changesThatHaveNotLeftAreRepeated(goesAway: Bool) async throws {
        try await withCluster(.martlet) { members, direct in
            let port = members[0].options.clientPort
            let server = try await ScriptedServer.listen(at: "127.0.0.2", port: port) { [record] _, _ in
                record.change { $0 = ["127.0.0.1"] }
                return goesAway ? [ScriptedServer.frame(7, stream: 0, 0, 0)] : []
            }
            defer { server.close(promise: nil) }
            record.change { $0 = ["127.0.0.2"] }
            try await withNamedClient(port: port) { client in
                await withDiscardingTaskGroup { group in
                    for _ in 0..<20 { group.addTask { _ = try? await client.put("k", "") } }
                }
            }
            #expect(try await direct.get("k")?.version == (goesAway ? 20 : 19))
        }
    }

    @Test func addressesThatRefuseOrSayNothingArePassedOver() async throws {
        try await withCluster(.martlet) { members, _ in
            let (port, accepted) = (members[0].options.clientPort, Locked(0))
            let silent = try await listenSilently(at: "127.0.0.2", port: port, accepted: accepted)
            defer { silent.close(promise: nil) }
            record.change { $0 = ["127.0.0.3", "127.0.0.2", "127.0.0.1"] }
            try await withNamedClient(port: port) { try await $0.put("k", "") }
            try await eventually { accepted.value == 1 }

            // The record changes while the dial waits.
            record.change { $0 = ["127.0.0.2"] }
            try await withNamedClient(port: port) { client in
                try await eventually { accepted.value == 2 }
                record.change { $0 = ["127.0.0.1"] }
                try await client.put("k", "")
            }
            #expect(accepted.value == 2)
        }
    }

    @Test func aMirrorThatCannotBeginWarnsOnceAndLogsItsRecovery() async throws {
        try await withCluster(.martlet) { members, _ in
            record.change { $0 = ["127.0.0.3"] }
            try await withNamedClient(port: members[0].options.clientPort) { client in
                let mirror = Reading(client.mirror(.all))
                try await eventually { !log.lines(with: "all endpoints fail").isEmpty }
                record.change { $0 = [] }
                try await eventually {
                    await failure { _ = try await client.withTimeout(.milliseconds(200)).get("k") }?.message
                        .contains("Unknown") == true
                }
                #expect(log.lines(with: "serves again").isEmpty)
                record.change { $0 = ["127.0.0.1"] }
                try await eventually { mirror.last != nil }
                #expect(log.lines(with: "all endpoints fail").map { $0.contains("refused") } == [true])
                #expect(log.lines(with: "serves again").count == 1)
            }
        }
    }
}
