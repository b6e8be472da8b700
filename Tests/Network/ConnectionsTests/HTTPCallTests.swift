import Base
import MartletConnections
import NIOCore
import NIOPosix
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct HTTPCallTests {
    /// Answers the first bytes of a request with a fixed text.
    private final class Script: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        typealias OutboundOut = ByteBuffer

        private var text: String?
        private let closes: Bool

        init(_ text: String, closes: Bool) {
            self.text = text
            self.closes = closes
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            guard let answer = text.take() else { return }
            context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: answer)), promise: nil)
            if closes { context.close(promise: nil) }
        }
    }

    /// Calls a server that answers with `text`. The call accepts a body of five bytes.
    private func call(
        answeredBy text: String, closes: Bool, timeout: TimeAmount = .seconds(30), includesConnecting: Bool = false
    ) async throws -> HTTPCall.Response {
        let loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.next()
        let server: any Channel = try await ServerBootstrap(group: loop).childChannelInitializer { channel in
            loop.makeCompletedFuture { try channel.pipeline.syncOperations.addHandler(Script(text, closes: closes)) }
        }.bind(host: "127.0.0.1", port: 0).get()
        defer { server.close(promise: nil) }
        let port: Int = try #require(server.localAddress?.port)
        let url: ServerURL = try ServerURL("http://127.0.0.1:\(port)")
        var request = HTTPCall("/", timeout: timeout, maxBodyBytes: 5)
        request.connectTimeout = .seconds(30)
        request.timeoutIncludesConnecting = includesConnecting
        return try await request.send(to: url, for: nil, on: loop) { $0.eventLoop.makeSucceededVoidFuture() }.get()
    }

    @Test(arguments: [
        ("Content-Length: 5\r\n\r\nhello", false),
        ("Transfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n3\r\nllo\r\n0\r\n\r\n", false),
        ("Connection: close\r\n\r\nhello", true),
    ])
    func readsEachFraming(rest: String, closes: Bool) async throws {
        let response = try await call(answeredBy: "HTTP/1.1 404 Not Found\r\n" + rest, closes: closes)
        #expect(response.status == 404)
        #expect(response.body == Array("hello".utf8))
    }

    @Test(arguments: ["", "SSH-2.0\r\n", "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhel"])
    func refusesAnIncompleteResponse(text: String) async {
        await #expect(throws: HTTPCall.Failure.noResponse) { try await call(answeredBy: text, closes: true) }
    }

    @Test(arguments: ["Content-Length: 6\r\n\r\n", "Transfer-Encoding: chunked\r\n\r\n6\r\nhello!\r\n"])
    func refusesALargeBody(rest: String) async {
        await #expect(throws: HTTPCall.Failure.tooLarge) {
            try await call(answeredBy: "HTTP/1.1 200 OK\r\n" + rest, closes: false)
        }
    }

    @Test(arguments: [false, true]) func givesUpOnAServerThatHangs(includesConnecting: Bool) async {
        await #expect(throws: HTTPCall.Failure.timedOut) {
            try await call(
                answeredBy: "HTTP/1.1 200 OK\r\n", closes: false, timeout: .seconds(1),
                includesConnecting: includesConnecting)
        }
    }
}
