import MartletConnections
import NIOCore
import NIOHTTP1
import NIOPosix
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct HalfClosureTests {
    /// Answers each request with its path, after a while.
    private final class Slow: ChannelInboundHandler {
        typealias InboundIn = HTTPServerRequestPart
        typealias OutboundOut = HTTPServerResponsePart
        private var path = ""

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            switch unwrapInboundIn(data) {
            case .head(let head): path = head.uri
            case .body: break
            case .end:
                let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
                context.eventLoop.scheduleTask(in: .milliseconds(20)) { bound.value.0.answer(bound.value.1) }
            }
        }

        private func answer(_ context: ChannelHandlerContext) {
            let head = HTTPResponseHead(
                version: .http1_1, status: .ok, headers: ["Content-Length": "\(path.utf8.count)"])
            context.write(wrapOutboundOut(.head(head)), promise: nil)
            context.write(wrapOutboundOut(.body(.byteBuffer(ByteBuffer(string: path)))), promise: nil)
            context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
    }

    private struct StillOpen: Error {}

    private final class Collector: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        private let text: EventLoopPromise<String>
        private var bytes = ByteBuffer()

        init(_ text: EventLoopPromise<String>) { self.text = text }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            var part = unwrapInboundIn(data)
            bytes.writeBuffer(&part)
        }

        func channelInactive(context: ChannelHandlerContext) { text.succeed(String(buffer: bytes)) }
    }

    @Test(
        "A client that has closed its sending side gets its answers, and then the connection ends",
        arguments: [
            ("", []), ("GET /a HTTP/1.1\r\n\r\n", ["/a"]),
            ("GET /a HTTP/1.1\r\n\r\nGET /b HTTP/1.1\r\n\r\nGET /c HTTP/1.1\r\n\r\n", ["/a", "/b", "/c"]),
            // One that has not come whole is none.
            ("GET /b HT", []),
        ])
    func answers(requests: String, expected: [String]) async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let listener = Listener(group: group, limit: ConnectionLimit(maximum: 10))
        let listening = try await listener.bind(accepted: { channel in
            try channel.pipeline.syncOperations.addHTTP1Requests()
            try channel.pipeline.syncOperations.addHandler(Slow())
        }) { $0.bind(host: "127.0.0.1", port: 0) }.get()
        let text = group.next().makePromise(of: String.self)
        let client = try await ClientBootstrap(group: group)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(Collector(text))
                }
            }
            .connect(host: "127.0.0.1", port: try #require(listening.localAddress?.port)).get()
        if !requests.isEmpty { try await client.writeAndFlush(ByteBuffer(string: requests)) }
        try await client.close(mode: .output)
        let late = client.eventLoop.scheduleTask(in: TimeAmount(patience)) { text.fail(StillOpen()) }
        let answers = try await text.futureResult.get().split(separator: "\r\n\r\n").dropFirst()
        late.cancel()
        #expect(answers.map { String($0.prefix(2)) }.filter { $0.hasPrefix("/") } == expected)
        try await listening.close()
        try await group.shutdownGracefully()
    }
}
