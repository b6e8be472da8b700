import MartletConnections
import NIOCore
import NIOEmbedded
import NIOHTTP1
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct PageHandlerTests {
    /// Holds back every flush, like the socket of a client that does not read.
    private final class FullSocket: ChannelOutboundHandler {
        typealias OutboundIn = NIOAny

        func flush(context: ChannelHandlerContext) {}
    }

    private func connection(_ handlers: [any ChannelHandler]) throws -> EmbeddedChannel {
        let channel = EmbeddedChannel()
        try channel.pipeline.syncOperations.addHandlers(handlers)
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        return channel
    }

    private func request(_ uri: String, method: HTTPMethod = .GET) -> HTTPServerRequestPart {
        .head(HTTPRequestHead(version: .http1_1, method: method, uri: uri))
    }

    @Test(arguments: [HTTPMethod.GET, .HEAD]) func answersAndCloses(method: HTTPMethod) throws {
        let channel = try connection([PageHandler { uri, respond in respond(.ok, "text/plain", uri) }])
        try channel.writeInbound(request("/a", method: method))
        let headers: HTTPHeaders = ["Content-Type": "text/plain", "Content-Length": "2", "Connection": "close"]
        let head = HTTPResponseHead(version: .http1_1, status: .ok, headers: headers)
        var expected: [HTTPServerResponsePart] = [.head(head), .end(nil)]
        if method == .GET { expected.insert(.body(.byteBuffer(ByteBuffer(string: "/a"))), at: 1) }
        var parts: [HTTPServerResponsePart] = []
        while let part = try channel.readOutbound(as: HTTPServerResponsePart.self) { parts.append(part) }
        #expect(parts == expected)
        #expect(!channel.isActive)
    }

    @Test(arguments: [false, true]) func dropsAClientThatHangs(sendsRequest: Bool) throws {
        let channel = try connection([FullSocket(), PageHandler { _, respond in respond(.ok, "text/plain", "") }])
        channel.embeddedEventLoop.advanceTime(by: PageHandler.clientTime - .seconds(1))
        if sendsRequest { try channel.writeInbound(request("/a")) }
        #expect(channel.isActive)
        channel.embeddedEventLoop.advanceTime(by: .seconds(1))
        #expect(!channel.isActive)
    }

    @Test func waitsForASlowPageAndIgnoresLaterRequests() throws {
        var pending: [PageHandler.Respond] = []
        let channel = try connection([PageHandler { _, respond in pending.append(respond) }])
        try channel.writeInbound(request("/a"))
        try channel.writeInbound(request("/b"))
        channel.embeddedEventLoop.advanceTime(by: .minutes(1))
        #expect(channel.isActive)
        let count: Int = pending.count
        try #require(count == 1)
        pending[0](.ok, "text/plain", "")
        #expect(!channel.isActive)
    }
}
