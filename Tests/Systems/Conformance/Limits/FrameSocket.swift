import HTTP2TestSupport
import NIOCore
import NIOPosix
import TestSupport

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
                    try channel.pipeline.syncOperations.addHandler(Collector())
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

    /// Sends a request on a connection of its own.
    /// - Returns: the frames of stream 1, when the server is done with the stream or `isEnough` holds for them.
    static func exchange(
        port: Int, _ request: [UInt8], until isEnough: ([ReceivedFrame]) -> Bool
    ) async throws -> [ReceivedFrame] {
        let socket = try await connect(port: port)
        defer { socket.channel.close(promise: nil) }
        socket.send(request)
        var frames: [ReceivedFrame] = []
        _ = try await becomesTrue {
            let received = try await socket.channel.eventLoop.submit { socket.collector.value.received }.get()
            frames = received.frames.filter { $0.stream == 1 }
            return received.isOver || isEnough(frames)
        }
        return frames
    }

    private final class Collector: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        private let decoder = FrameDecoder()
        private(set) var received = Received()

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            received.frames += decoder.decode(Array(unwrapInboundIn(data).readableBytesView))
        }

        func channelInactive(context: ChannelHandlerContext) {
            received.isClosed = true
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
    }
}
