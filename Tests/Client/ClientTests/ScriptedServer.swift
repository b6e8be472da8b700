import NIOCore
import NIOHPACK
import NIOPosix

/// A frame of HTTP/2 (RFC 9113 section 4.1), which need not be valid.
struct Frame: Sendable {
    enum Kind: UInt8, CaseIterable {
        case data, headers, priority, reset, settings, pushPromise, ping, goAway, windowUpdate, continuation
    }

    static let responseFields: [String: String] = [":status": "200", "content-type": "application/grpc"]

    var kind: Kind
    var flags: UInt8 = 0
    var stream: UInt32 = 0
    var payload: [UInt8] = []
    /// The decoded fields of a HEADERS frame that the server has received.
    var fields: [String: String] = [:]

    /// Whether this is the last frame of a request.
    var endsRequest: Bool { kind == .data && flags & 1 != 0 }
    /// The code of a reset, or the increment of a window update.
    var number: Int { Int(ByteBuffer(bytes: payload).getInteger(at: 0, as: UInt32.self) ?? 0) }

    static func headers(_ stream: UInt32, _ fields: [String: String], ends: Bool = false) -> Frame {
        var headers: HPACKHeaders = HPACKHeaders()
        for (name, value) in fields.sorted(by: <) { headers.add(name: name, value: value, indexing: .nonIndexable) }
        var encoder: HPACKEncoder = HPACKEncoder(allocator: ByteBufferAllocator())
        var block: ByteBuffer = ByteBuffer()
        try? encoder.encode(headers: headers, to: &block)
        return Frame(kind: .headers, flags: ends ? 5 : 4, stream: stream, payload: Array(buffer: block))
    }

    static func head(_ stream: UInt32) -> Frame { .headers(stream, responseFields) }

    static func data(_ stream: UInt32, _ bytes: [UInt8], ends: Bool = false) -> Frame {
        Frame(kind: .data, flags: ends ? 1 : 0, stream: stream, payload: bytes)
    }

    static func trailers(_ stream: UInt32) -> Frame { .headers(stream, ["grpc-status": "0"], ends: true) }

    /// Returns a whole response that is successful and has an empty message.
    static func success(_ stream: UInt32) -> [Frame] {
        [.head(stream), .data(stream, prefixed([])), .trailers(stream)]
    }

    /// Returns a response that consists of trailers only.
    static func failure(_ stream: UInt32, status: String, _ message: String) -> Frame {
        .headers(stream, responseFields.merging(["grpc-status": status, "grpc-message": message]) { $1 }, ends: true)
    }

    static func reset(_ stream: UInt32, code: UInt32) -> Frame {
        Frame(kind: .reset, stream: stream, payload: bytes(of: code))
    }

    static func goAway(last: UInt32, code: UInt32 = 0, reason: String = "") -> Frame {
        Frame(kind: .goAway, payload: bytes(of: last) + bytes(of: code) + Array(reason.utf8))
    }

    static func windowUpdate(_ stream: UInt32, by increment: UInt32) -> Frame {
        Frame(kind: .windowUpdate, stream: stream, payload: bytes(of: increment))
    }

    static func initialWindow(_ size: UInt32) -> Frame { Frame(kind: .settings, payload: [0, 4] + bytes(of: size)) }

    /// Returns a message with gRPC's prefix.
    static func prefixed(_ message: [UInt8]) -> [UInt8] { [0] + bytes(of: UInt32(message.count)) + message }

    static func bytes(of word: UInt32) -> [UInt8] { Array(buffer: ByteBuffer(integer: word)) }
}

extension Channel {
    /// Sends the frames in one write.
    func send(_ frames: [Frame]) {
        var bytes: ByteBuffer = ByteBuffer()
        for frame in frames {
            let first: UInt32 = UInt32(frame.payload.count) << 8 | UInt32(frame.kind.rawValue)
            bytes.writeMultipleIntegers(first, frame.flags, frame.stream)
            bytes.writeBytes(frame.payload)
        }
        writeAndFlush(bytes, promise: nil)
    }
}

/// A server that exchanges settings with its clients, and leaves all other frames to a script.
final class ScriptedServer: Sendable {
    /// Gets each frame of a client, and the connection on which to answer.
    typealias Script = @Sendable (_ frame: Frame, _ client: any Channel) -> Void

    private let listener: any Channel
    private let clients: Locked<[any Channel]>
    private let frames: Locked<[Frame]>

    /// - Parameter window: the number of bytes that a client may send on a connection; at least 65,536.
    init(
        host: String = "127.0.0.1", port: Int = 0, maxStreams: UInt32 = 100, window: UInt32 = 1 << 30,
        _ script: @escaping Script
    ) async throws {
        let clients: Locked<[any Channel]> = Locked([])
        let frames: Locked<[Frame]> = Locked([])
        self.clients = clients
        self.frames = frames
        listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelInitializer { channel in
                clients.change { $0.append(channel) }
                return channel.eventLoop.makeCompletedFuture {
                    let reader = FrameReader(maxStreams: maxStreams, window: window) { frame, client in
                        frames.change { $0.append(frame) }
                        script(frame, client)
                    }
                    try channel.pipeline.syncOperations.addHandler(reader)
                }
            }.bind(host: host, port: port).get()
    }

    var endpoint: String { "127.0.0.1:\(listener.localAddress?.port ?? 0)" }
    var connections: [any Channel] { clients.value }

    func received(_ kind: Frame.Kind) -> [Frame] { frames.value.filter { $0.kind == kind } }

    func close() { for channel in [listener] + connections { channel.close(promise: nil) } }
}

private final class FrameReader: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let maxStreams: UInt32
    private let window: UInt32
    private let script: ScriptedServer.Script
    private var bytes: ByteBuffer = ByteBuffer()
    private var decoder: HPACKDecoder = HPACKDecoder(allocator: ByteBufferAllocator())
    /// The position of the next frame. The first one follows the client's preface.
    private var offset: Int = 24

    init(maxStreams: UInt32, window: UInt32, _ script: @escaping ScriptedServer.Script) {
        self.maxStreams = maxStreams
        self.window = window
        self.script = script
    }

    func channelActive(context: ChannelHandlerContext) {
        let settings: Frame = Frame(kind: .settings, payload: [0, 3] + Frame.bytes(of: maxStreams))
        context.channel.send([settings, .windowUpdate(0, by: window - 65_535)])
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        bytes.writeImmutableBuffer(Self.unwrapInboundIn(data))
        while var head = bytes.getSlice(at: offset, length: 9),
            let (first, flags, stream) = head.readMultipleIntegers(as: (UInt32, UInt8, UInt32).self),
            var payload = bytes.getSlice(at: offset + 9, length: Int(first >> 8)),
            let kind = Frame.Kind(rawValue: UInt8(truncatingIfNeeded: first))
        {
            offset += 9 + payload.readableBytes
            var frame: Frame = Frame(kind: kind, flags: flags, stream: stream, payload: Array(buffer: payload))
            if kind == .headers, let headers = try? decoder.decodeHeaders(from: &payload) {
                for (name, value, _) in headers { frame.fields[name] = value }
            }
            if kind == .settings, flags == 0 { context.channel.send([Frame(kind: .settings, flags: 1)]) }
            script(frame, context.channel)
        }
    }
}
