import HTTP2TestSupport
import MartletHTTP2
import NIOCore
import NIOEmbedded
import Testing

/// A connection whose socket takes no more output.
@Suite struct BlockedConnectionTests {
    private final class ReadCounter: ChannelOutboundHandler {
        typealias OutboundIn = ByteBuffer
        var reads = 0

        func read(context: ChannelHandlerContext) { reads += 1 }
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
