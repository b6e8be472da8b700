package import NIOCore
package import NIOHTTP1

// A raft stream is one HTTP response whose body lasts as long as the connection. Once its head has been exchanged,
// NIO's HTTP handlers would only wrap and unwrap each message, so the handlers in this file bypass them. See
// docs/internals/network.md.

/// Sends the chunked body of the endless HTTP response that is a raft stream, bypassing NIO's HTTP handlers. It sits in
/// the pipeline between TLS and the HTTP handlers.
package final class ChunkedBodyEncoder: ChannelOutboundHandler {
    package typealias OutboundIn = ByteBuffer
    package typealias OutboundOut = ByteBuffer

    private var context: ChannelHandlerContext?

    package init() {}

    package func handlerAdded(context: ChannelHandlerContext) { self.context = context }
    package func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    /// Writes one chunk, formatted by ``ChunkWriter``, to the socket. The chunk is dropped if the channel is closed.
    /// Call this on the channel's event loop, after writing a response head with `Transfer-Encoding: chunked`.
    package func write(_ chunk: ByteBuffer) {
        context?.writeAndFlush(wrapOutboundOut(chunk), promise: nil)
    }
}

/// Passes the body of the endless HTTP response that is a raft stream to a ``ResponseReceiver``, bypassing NIO's HTTP
/// handlers. It sits in the pipeline between TLS and those handlers. The response's head goes through the handlers, and
/// so does the body unless ``divert()`` is called.
package final class ChunkedBodyDecoder: ChannelInboundHandler {
    package typealias InboundIn = ByteBuffer
    package typealias InboundOut = ByteBuffer

    /// Gets the response's body directly, once ``divert()`` has been called.
    private let receiver: any ResponseReceiver
    private var state = State.head
    private var headEnd = HeadEnd()
    private var chunks = ChunkReader()

    private enum State {
        case head
        case passing
        case diverted
        /// The body is complete or invalid; further input is ignored.
        case over
    }

    package init(_ receiver: any ResponseReceiver) { self.receiver = receiver }

    /// Makes the response's body bypass NIO's HTTP handlers. The body must be chunked. Call this while handling the
    /// response's head.
    package func divert() {
        if state == .passing { state = .diverted }
    }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard state != .passing else { return context.fireChannelRead(data) }
        var buffer = unwrapInboundIn(data)
        if state == .head {
            guard let count = headEnd.find(in: buffer.readableBytesView), let head = buffer.readSlice(length: count)
            else { return context.fireChannelRead(data) }
            state = .passing
            // The receiver may call `divert()` while it handles the head, which changes `state`.
            context.fireChannelRead(wrapInboundOut(head))
            guard buffer.readableBytes > 0 else { return }
        }
        switch state {
        case .head, .over: break
        case .passing: context.fireChannelRead(wrapInboundOut(buffer))
        case .diverted: take(&buffer, context)
        }
    }

    private func take(_ buffer: inout ByteBuffer, _ context: ChannelHandlerContext) {
        do throws(ChunkError) {
            while var piece = try chunks.next(&buffer) { receiver.received(&piece) }
        } catch {
            state = .over
            return context.fireErrorCaught(error)
        }
        if chunks.isComplete {
            state = .over
            receiver.completed()
        }
    }
}

extension HTTPResponseHead {
    /// Whether the response's `Transfer-Encoding` is `chunked` and nothing else.
    package var isChunked: Bool {
        version == .http1_1 && headers[canonicalForm: "Transfer-Encoding"] == ["chunked"]
    }
}

/// Finds the empty line that ends a response's head, which may arrive in pieces of any size.
private struct HeadEnd {
    /// How many bytes of "\r\n\r\n" the input so far ends with.
    private var matched = 0

    /// Returns how many of `bytes` belong to the response's head, or nil if the head does not end within them.
    mutating func find(in bytes: ByteBufferView) -> Int? {
        for (offset, byte) in bytes.enumerated() {
            let expected: UInt8 = matched % 2 == 0 ? 0x0D : 0x0A
            matched = byte == expected ? matched + 1 : byte == 0x0D ? 1 : 0
            if matched == 4 { return offset + 1 }
        }
        return nil
    }
}
