import HTTP2TestSupport
import NIOCore
import NIOPosix

/// A connection on which a test sends HTTP/2 as it likes, right or wrong, and sees what comes back frame by frame.
struct FrameSocket: Sendable {
    /// What a server sent, and whether it has closed the connection.
    struct Received: Sendable {
        var frames: [ReceivedFrame] = []
        var isClosed = false

        /// The server has nothing more to say about stream 1.
        fileprivate var isOver: Bool {
            isClosed || frames.contains { $0.stream == 1 && ($0.type == 3 || $0.type < 2 && $0.endsStream) }
        }
    }

    let channel: any Channel
    private let collector: NIOLoopBound<Collector>

    /// - Parameter reads: whether it takes what the server sends; if not, the server's socket fills up.
    static func connect(port: Int, reads: Bool = true) async throws -> FrameSocket {
        let channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .channelOption(.autoRead, value: reads)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(Collector(channel.eventLoop))
                }
            }
            .connect(host: "127.0.0.1", port: port).get()
        let collector = try await channel.eventLoop.submit {
            NIOLoopBound(
                try channel.pipeline.syncOperations.handler(type: Collector.self), eventLoop: channel.eventLoop)
        }.get()
        return FrameSocket(channel: channel, collector: collector)
    }

    /// Not waited for: a server may have stopped reading.
    func send(_ bytes: [UInt8]) { channel.writeAndFlush(ByteBuffer(bytes: bytes), promise: nil) }

    /// What has come until the server is done with stream 1, or `limit` has passed.
    func received(within limit: TimeAmount) async throws -> Received {
        try await channel.eventLoop.flatSubmit { collector.value.wait(limit) }.get()
    }

    /// One connection: sends the parts, each by itself, and tells what comes back.
    static func exchange(port: Int, _ parts: [[UInt8]], within limit: TimeAmount) async throws -> Received {
        let socket = try await connect(port: port)
        for part in parts {
            socket.send(part)
            // So that the server reads each by itself, as far as a test can see to that.
            if parts.count > 1 { try await Task.sleep(for: .milliseconds(2)) }
        }
        let received = try await socket.received(within: limit)
        socket.channel.close(promise: nil)
        return received
    }

    private final class Collector: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        private let decoder = FrameDecoder()
        private let done: EventLoopPromise<Void>
        private var received = Received()

        init(_ loop: any EventLoop) { done = loop.makePromise() }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            received.frames += decoder.decode(Array(unwrapInboundIn(data).readableBytesView))
            if received.isOver { done.succeed() }
        }

        func channelInactive(context: ChannelHandlerContext) {
            received.isClosed = true
            done.succeed()
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

        func wait(_ limit: TimeAmount) -> EventLoopFuture<Received> {
            let timer = done.futureResult.eventLoop.assumeIsolated().scheduleTask(in: limit) { self.done.succeed() }
            return done.futureResult.assumeIsolated().map {
                timer.cancel()
                return self.received
            }.nonisolated()
        }
    }
}
