import MartletConnections
import NIOCore
import NIOEmbedded
import NIOHTTP1
import NIOPosix
import Synchronization
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct RequestThrottleTests {
    private final class Counter: Sendable {
        private let count = Atomic(0)
        var value: Int { count.load(ordering: .relaxed) }
        func add() { count.add(1, ordering: .relaxed) }
    }

    /// Answers each request at once, or those for `/later` when it is told to.
    private final class Responder: ChannelInboundHandler {
        typealias InboundIn = HTTPServerRequestPart
        typealias OutboundOut = HTTPServerResponsePart

        private let answered: Counter
        private let bodyBytes: Int
        private var held: [ChannelHandlerContext] = []

        init(_ answered: Counter, bodyBytes: Int = 2) {
            self.answered = answered
            self.bodyBytes = bodyBytes
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            switch unwrapInboundIn(data) {
            case .head(let head): if head.uri == "/later" { held.append(context) }
            case .body: break
            case .end: if held.isEmpty { answer(context) }
            }
        }

        func answerHeld() {
            let context = held.removeFirst()
            answer(context)
        }

        private func answer(_ context: ChannelHandlerContext) {
            answered.add()
            let head = HTTPResponseHead(version: .http1_1, status: .ok, headers: ["Content-Length": "\(bodyBytes)"])
            context.write(wrapOutboundOut(.head(head)), promise: nil)
            let body = ByteBuffer(repeating: UInt8(ascii: "a"), count: bodyBytes)
            context.write(wrapOutboundOut(.body(.byteBuffer(body))), promise: nil)
            context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
        }
    }

    private static func install(_ responder: Responder, on channel: any Channel, throttled: Bool = true) throws {
        let pipeline = channel.pipeline.syncOperations
        if throttled {
            try pipeline.addHTTP1Requests()
        } else {
            try pipeline.configureHTTPServerPipeline(withErrorHandling: true)
        }
        try pipeline.addHandler(responder)
    }

    private static func requests(_ count: Int) -> ByteBuffer {
        ByteBuffer(string: String(repeating: "GET /a HTTP/1.1\r\n\r\n", count: count))
    }

    /// What reaches the socket.
    private final class ReadCounter: ChannelOutboundHandler {
        typealias OutboundIn = ByteBuffer
        private(set) var reads = 0

        func read(context: ChannelHandlerContext) {
            reads += 1
            context.read()
        }
    }

    @Test("While a request waits for its answer the socket is read once more, and not again")
    func readsAhead() throws {
        let (counter, responder) = (ReadCounter(), Responder(Counter()))
        let channel = EmbeddedChannel()
        try channel.pipeline.syncOperations.addHandler(counter)
        try Self.install(responder, on: channel)
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        let before = counter.reads
        let request = ByteBuffer(string: "GET /later HTTP/1.1\r\n\r\n")
        try channel.writeInbound(request)
        #expect(counter.reads == before + 1)
        try channel.writeInbound(request)
        try channel.writeInbound(request)
        #expect(counter.reads == before + 1)
        responder.answerHeld()
        try channel.writeInbound(ByteBuffer(string: "GET /a HTTP/1.1\r\n\r\n"))
        #expect(counter.reads == before + 1, "there are requests to be answered")
        responder.answerHeld()
        responder.answerHeld()
        #expect(counter.reads == before + 2)
        _ = try channel.finish()
    }

    @Test("Requests that waited for a slow one are answered one by one, not one within the other")
    func manyBehindASlowOne() throws {
        let answered = Counter()
        let responder = Responder(answered)
        let channel = EmbeddedChannel()
        try Self.install(responder, on: channel)
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        var input = ByteBuffer(string: "GET /later HTTP/1.1\r\n\r\n")
        input.writeImmutableBuffer(Self.requests(20_000))
        try channel.writeInbound(input)
        #expect(answered.value == 0)
        responder.answerHeld()
        // Others have their turn in between.
        #expect(answered.value < 100)
        for _ in 0..<5000 where answered.value < 20_001 {
            channel.embeddedEventLoop.advanceTime(by: .milliseconds(1))
        }
        #expect(answered.value == 20_001)
        _ = try channel.finish(acceptAlreadyClosed: true)
    }

    /// Answers by a task, as the member's answers come, and always has more to do.
    private final class Tasks: ChannelInboundHandler {
        typealias InboundIn = HTTPServerRequestPart
        typealias OutboundOut = HTTPServerResponsePart
        private let answered: Counter

        init(_ answered: Counter) { self.answered = answered }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            guard case .end = unwrapInboundIn(data) else { return }
            let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
            context.eventLoop.execute { bound.value.0.answer(bound.value.1) }
        }

        private func answer(_ context: ChannelHandlerContext) {
            answered.add()
            // As long as a member's answer takes in a build without optimisation.
            let end = NIODeadline.now() + .microseconds(200)
            while NIODeadline.now() < end {}
            let head = HTTPResponseHead(version: .http1_1, status: .ok, headers: ["Content-Length": "0"])
            context.write(wrapOutboundOut(.head(head)), promise: nil)
            context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
        }
    }

    @Test("While clients send requests without end the loop reads from its other sockets")
    func othersHaveTheirTurn() async throws {
        let answered = Counter()
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let listener = Listener(group: group, limit: ConnectionLimit(maximum: 10))
        let listening = try await listener.bind(accepted: { channel in
            try channel.pipeline.syncOperations.addHTTP1Requests()
            try channel.pipeline.syncOperations.addHandler(Tasks(answered))
        }) { $0.bind(host: "127.0.0.1", port: 0) }.get()
        let address = try #require(listening.localAddress)
        let clients = MultiThreadedEventLoopGroup.singleton
        var greedy: [any Channel] = []
        for _ in 0..<4 {
            let client = try await ClientBootstrap(group: clients).connect(to: address).get()
            client.writeAndFlush(Self.requests(20_000), promise: nil)
            greedy.append(client)
        }
        try #require(await becomesTrue { answered.value > 0 })
        // Each needs the loop to accept, to read and to answer.
        let before = answered.value
        for _ in 0..<5 {
            let done = clients.next().makePromise(of: Void.self)
            let client = try await ClientBootstrap(group: clients)
                .channelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        try channel.pipeline.syncOperations.addHandler(FirstBytes(done))
                    }
                }
                .connect(to: address).get()
            client.writeAndFlush(Self.requests(1), promise: nil)
            try await done.futureResult.get()
            try await client.close()
        }
        // Two seconds of the loop's work, however busy the machine is.
        #expect(answered.value - before < 10_000)
        for client in greedy { try await client.close() }
        try await listening.close()
        try await group.shutdownGracefully()
    }

    private final class FirstBytes: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        private let done: EventLoopPromise<Void>
        init(_ done: EventLoopPromise<Void>) { self.done = done }
        func channelRead(context: ChannelHandlerContext, data: NIOAny) { done.succeed() }
        func channelInactive(context: ChannelHandlerContext) { done.fail(ChannelError.eof) }
    }

    @Test("A client that does not read gets no more responses than the socket takes", arguments: [true, false])
    func clientThatDoesNotRead(throttled: Bool) async throws {
        let answered = Counter()
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let listener = Listener(group: group, limit: ConnectionLimit(maximum: 10))
        let listening = try await listener.bind(
            accepted: { try Self.install(Responder(answered, bodyBytes: 64 << 10), on: $0, throttled: throttled) }
        ) { $0.bind(host: "127.0.0.1", port: 0) }.get()
        let client = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .channelOption(.autoRead, value: false)
            .connect(host: "127.0.0.1", port: try #require(listening.localAddress?.port)).get()
        client.writeAndFlush(Self.requests(4000), promise: nil)
        if throttled {
            #expect(await becomesTrue { answered.value > 0 })
            // A server that does not stop gets the time to go beyond the bound.
            var before = 0
            while answered.value > before {
                before = answered.value
                try await Task.sleep(for: .milliseconds(500))
            }
            #expect(answered.value <= 500)
        } else {
            // The control: without the throttle the server holds all 250 MiB.
            #expect(await becomesTrue { answered.value == 4000 })
        }
        // One that reads again gets the rest.
        try await client.setOption(.autoRead, value: true).get()
        #expect(await becomesTrue { answered.value == 4000 })
        try await client.close()
        try await listening.close()
        try await group.shutdownGracefully()
    }
}
