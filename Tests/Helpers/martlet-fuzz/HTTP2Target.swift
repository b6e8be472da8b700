import HTTP2TestSupport
import MartletGzip
import MartletHTTP2
import NIOCore
import NIOEmbedded
import NIOHTTP1

/// Sends the input to a server, behind a client's preface. Its first byte says in how many reads it arrives.
enum HTTP2Target: FuzzTarget {
    static func seeds() -> [[UInt8]] {
        let message: [UInt8] = Call.message([1, 2, 3])
        let metadata: [(String, String)] = [
            ("token", "a.1"), ("hasleader", "true"), ("grpc-timeout", "5m"), ("martlet-max-staleness-ms", "10"),
        ]
        let long: [UInt8] = Frame.block(Call.fields("/s/echo", [("token", String(repeating: "a", count: 66_000))]))
        let sessions: [[[UInt8]]] = [
            [Frame.settingsAck, Frame.ping(), Frame.priority(1), Call.unary(1, "/s/hold", [1], metadata)],
            [Frame.settings([(4, 2)]), Call.unary(1, "/s/echo", [1, 2]), Frame.windowUpdate(1, 3), Frame.reset(1)],
            [
                Frame.headers(1, Call.fields("/s/chat"), endHeaders: false),
                Frame.continuation(1, metadata, endHeaders: true), Frame.data(1, message + message.prefix(3)),
                Frame.data(1, Array(message.dropFirst(3)), end: true),
            ],
            [
                Frame.headers(1, Call.fields("/s/echo", [("grpc-encoding", "gzip")])),
                Frame.data(1, Call.message(Gzip.compress(message), compressed: 1), end: true),
            ],
            [Call.unary(1, "/v3/kv/put", [1], [("content-type", "application/json")])],
            stride(from: 0, to: long.count, by: 16_384).map { (start: Int) -> [UInt8] in
                let piece: [UInt8] = Array(long[start...].prefix(16_384))
                return Frame.raw(type: start == 0 ? 1 : 9, flags: piece.count < 16_384 ? 4 : 0, stream: 1, piece)
            },
        ]
        return sessions.map { [2] + Array($0.joined()) + Call.unary(3, "/s/echo", [1]) }
    }

    static func read(_ input: [UInt8]) throws {
        guard let reads = input.first else { throw Refusal() }
        var configuration: HTTP2ServerConfiguration = HTTP2ServerConfiguration()
        configuration.maxMessageBytes = 5000
        let loop: EmbeddedEventLoop = EmbeddedEventLoop()
        let service: NIOLoopBound<EchoService> = NIOLoopBound(EchoService(), eventLoop: loop)
        let server: GRPCServer = GRPCServer(group: loop, configuration: configuration, http1: nil) { _ in
            service.value
        }
        let channel: EmbeddedChannel = EmbeddedChannel(loop: loop)
        try server.install(on: channel, takesHTTP: true)
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        var rest: ArraySlice<UInt8> = (Frame.hello + Array(input.dropFirst()))[...]
        let size: Int = rest.count / Int(reads % 16 + 1) + 1
        while !rest.isEmpty, channel.isActive {
            channel.pipeline.fireChannelRead(ByteBuffer(bytes: rest.prefix(size)))
            channel.pipeline.fireChannelReadComplete()
            loop.advanceTime(by: .milliseconds(3))
            rest = rest.dropFirst(size)
        }
        _ = try? channel.finish(acceptAlreadyClosed: true)
        precondition(service.value.connections == 0, "the service has not heard of the connection's end")
        guard service.value.messages > 0 else { throw Refusal() }
    }
}

/// Sends every message back, except those of `hold`.
private final class EchoService: GRPCService {
    let takesHTTP: Bool = true
    private(set) var connections: Int = 0
    private(set) var messages: Int = 0

    func resolve(_ path: [UInt8]) -> MethodResolution {
        switch String(decoding: path, as: UTF8.self) {
        case "/s/echo": .unary(0)
        case "/s/hold": .unary(1)
        case "/s/chat": .streaming(2)
        default: .unknownMethod
        }
    }

    func connectionOpened(_ connection: ServerConnection) { connections += 1 }
    func connectionClosed(_ connection: ServerConnection) { connections -= 1 }
    func cancelled(_ stream: StreamID, on connection: ServerConnection) {}

    func receive(_ calls: inout [UnaryCall], on connection: ServerConnection) {
        messages += calls.count
        for call in calls where call.method == 0 { connection.respond(call.stream, message: call.message[...]) }
    }

    func receive(_ events: inout [StreamEvent], on connection: ServerConnection) {
        for event in events {
            switch event {
            case .opened(let call):
                if let request = call.request { connection.begin(call.stream, status: .ok, headers: request.headers) }
            case .message(let stream, let message):
                messages += 1
                connection.send(stream, message: message[...])
            case .halfClosed(let stream): connection.end(stream)
            }
        }
    }
}
