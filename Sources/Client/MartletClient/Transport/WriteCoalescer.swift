internal import NIOCore

/// A channel handler below HTTP/2 that joins the frames of one turn of the event loop, so that they take one TLS record
/// and one system call. NIO writes the header and the payload of each frame as separate buffers.
final class WriteCoalescer: ChannelOutboundHandler {
    typealias OutboundIn = IOData
    typealias OutboundOut = IOData

    /// The size at which the joined frames are passed on, so that the channel can report that its buffer is full.
    private static let maxBytes: Int = 32 << 10

    private var joined: ByteBuffer = ByteBuffer()
    private var needsFlush: Bool = false

    func handlerRemoved(context: ChannelHandlerContext) { needsFlush = false }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard promise == nil, case .byteBuffer(let bytes) = Self.unwrapOutboundIn(data) else {
            passOn(context)
            return context.write(data, promise: promise)
        }
        // The buffer is cleared only now, when the socket has usually released it, so that its memory is reused.
        if joined.readableBytes == 0 { joined.clear() }
        joined.writeImmutableBuffer(bytes)
        if joined.readableBytes >= Self.maxBytes { passOn(context) }
    }

    func flush(context: ChannelHandlerContext) {
        guard !needsFlush else { return }
        needsFlush = true
        context.eventLoop.assumeIsolated().execute { self.flushNow(context) }
    }

    func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        flushNow(context)
        context.close(mode: mode, promise: promise)
    }

    private func flushNow(_ context: ChannelHandlerContext) {
        guard needsFlush else { return }
        needsFlush = false
        passOn(context)
        context.flush()
    }

    private func passOn(_ context: ChannelHandlerContext) {
        guard joined.readableBytes > 0, let bytes = joined.readSlice(length: joined.readableBytes) else { return }
        context.write(Self.wrapOutboundOut(.byteBuffer(bytes)), promise: nil)
    }
}
