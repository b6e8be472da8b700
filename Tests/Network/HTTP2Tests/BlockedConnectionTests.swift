import HTTP2TestSupport
import MartletHTTP2
import NIOCore
import NIOEmbedded
import Synchronization
import TestSupport
import Testing

/// A connection whose socket takes no more output.
@Suite(.needsOwnProcess) struct BlockedConnectionTests {
    private final class ReadCounter: ChannelOutboundHandler {
        typealias OutboundIn = ByteBuffer
        var reads = 0

        func read(context: ChannelHandlerContext) { reads += 1 }
    }

    private final class WriteSizes: ChannelOutboundHandler, Sendable {
        typealias OutboundIn = ByteBuffer
        let sizes = Mutex<[Int]>([])

        func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
            sizes.withLock { $0.append(Self.unwrapOutboundIn(data).readableBytes) }
            context.write(data, promise: promise)
        }
    }

    /// Is full after every write, and completes none by itself.
    private final class SlowSocket: ChannelOutboundHandler {
        typealias OutboundIn = ByteBuffer
        var pending: [EventLoopPromise<Void>] = []

        func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
            if let promise { pending.append(promise) }
            context.write(data, promise: nil)
            (context.channel as? EmbeddedChannel)?.isWritable = false
        }
    }

    private static let frameBytes = 9 + 16_384

    /// Its socket has room for one write, and far more than that waits.
    private func slowReader() throws -> (RawConnection, SlowSocket) {
        let (connection, socket) = (try RawConnection(), SlowSocket())
        _ = try connection.send(Frame.preface + Frame.settings([(4, 1 << 24)]) + Frame.windowUpdate(0, 1 << 24))
        try connection.channel.pipeline.syncOperations.addHandler(socket, position: .first)
        _ = try connection.send([1, 3].flatMap { Call.unary($0, TestService.Method.size.path, size(1 << 20)) })
        connection.channel.isWritable = true
        return (connection, socket)
    }

    @Test func aRefusedStreamIsResetWhileResponsesStillWait() throws {
        let (connection, _) = try slowReader()
        var frames = try connection.send(
            Frame.headers(5, Call.fields(TestService.Method.echo.path))
                + Frame.data(5, Call.message([], length: 1 << 30)))
        connection.channel.isWritable = true
        connection.channel.pipeline.fireChannelWritabilityChanged()
        connection.loop.run()
        frames += try connection.received()
        // HEADERS, then RST_STREAM.
        #expect(frames.filter { $0.stream == 5 }.map(\.type) == [1, 3])
    }

    @Test func aGoAwayHasTimeToLeaveWhileResponsesStillWait() throws {
        let (connection, socket) = try slowReader()
        let frames = try connection.send((0..<10).flatMap { _ in Frame.ping() })
        #expect(frames.contains { $0.type == 7 })
        #expect(connection.isOpen)
        for write in socket.pending { write.succeed() }
        #expect(!connection.isOpen)
    }

    /// Whether the socket has room is asked between two writes. What it has not taken counts against the client's
    /// memory, beside the responses that it was copied from.
    @Test func responsesAreWrittenInSmallPartsWhateverTheWindow() throws {
        let connection = try RawConnection()
        _ = try connection.send(Frame.preface + Frame.settings([(4, 1 << 24)]) + Frame.windowUpdate(0, 1 << 24))
        let writes = WriteSizes()
        try connection.channel.pipeline.syncOperations.addHandler(writes, position: .first)
        let streams: [UInt32] = [1, 3, 5]
        let frames = try connection.send(
            streams.flatMap { Call.unary($0, TestService.Method.size.path, size(1 << 20)) })
        for stream in streams {
            let body = frames.filter { $0.type == 0 && $0.stream == stream }.flatMap(\.payload)
            #expect(body.elementsEqual(Call.message(pattern(1 << 20))))
            #expect(CallResult(frames, stream: stream).grpc == "0")
        }
        let largest = try #require(writes.sizes.withLock { $0.max() })
        #expect(largest < HTTP2ServerConfiguration().maxWriteBytes + Self.frameBytes)
    }

    @Test func requestsAreWrittenInSmallPartsWhateverTheWindow() async throws {
        let writes = WriteSizes()
        var configuration = ClientConfiguration()
        configuration.secure = { try $0.pipeline.syncOperations.addHandler(writes) }
        try await withServer { live in
            let client = try await live.client(configuration)
            // The server's windows are known after this.
            _ = try await client.call(.echo, [1]).get()
            let message = pattern(1 << 20)
            for echo in (0..<3).map({ _ in client.call(.echo, message) }) { #expect(try await echo.get() == message) }
            try await client.close().get()
        }
        let largest = try #require(writes.sizes.withLock { $0.max() })
        #expect(largest < configuration.maxWriteBytes + Self.frameBytes)
    }

    @Test func isReadUpToALimitAndAgainAfterProgress() throws {
        let connection = try RawConnection()
        _ = try connection.send(Frame.hello)
        let counter = ReadCounter()
        try connection.channel.pipeline.syncOperations.addHandler(counter, position: .first)
        connection.channel.isWritable = false
        for index in 0..<UInt32(100) {
            _ = try connection.send(Call.unary(2 * index + 1, TestService.Method.echo.path, pattern(1000)))
            connection.channel.read()
        }
        let whileBlocked = counter.reads
        #expect((50...66).contains(whileBlocked))
        connection.channel.isWritable = true
        connection.channel.pipeline.fireChannelWritabilityChanged()
        #expect(counter.reads == whileBlocked + 1)
    }
}
