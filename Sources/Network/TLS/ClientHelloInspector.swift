internal import NIOCore
internal import NIOSSL

/// A channel handler that reads the start of a connection before TLS is set up, to find out whether the client offers
/// to resume a session. It then installs the TLS handler after itself, and removes itself. It is used only on its event
/// loop.
final class ClientHelloInspector: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let allowsTLS13: Bool
    private let makeHandler: (ClientHello) throws -> NIOSSLServerHandler
    private var bytes = ByteBuffer()
    /// The outgoing data that is buffered until the TLS handler is installed. It is only the first frames of the
    /// application protocol, such as HTTP/2's SETTINGS.
    private var written: [(data: NIOAny, promise: EventLoopPromise<Void>?)] = []
    private var writtenBytes = 0
    private var wantsFlush = false
    private var hasEnded = false

    /// - Parameter makeHandler: creates the TLS handler. It is called once, and never with `.incomplete`.
    init(allowsTLS13: Bool, makeHandler: @escaping (ClientHello) throws -> NIOSSLServerHandler) {
        self.allowsTLS13 = allowsTLS13
        self.makeHandler = makeHandler
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var more = unwrapInboundIn(data)
        guard !hasEnded else { return }
        if bytes.readableBytes == 0 { bytes = more } else { bytes.writeBuffer(&more) }
        let hello = ClientHello(bytes, allowsTLS13: allowsTLS13)
        guard hello != .incomplete else { return }
        hasEnded = true
        do {
            try context.pipeline.syncOperations.addHandler(makeHandler(hello), position: .after(self))
            passWritten(through: try context.pipeline.syncOperations.context(handlerType: HandshakeGuard.self))
        } catch {
            failWritten()
            return context.fireErrorCaught(error)
        }
        context.fireChannelRead(wrapInboundOut(bytes))
        context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        // The later handlers have received nothing yet and request no reads, so this handler requests the next one.
        if !hasEnded { context.read() }
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard !hasEnded else { return context.write(data, promise: promise) }
        writtenBytes += unwrapOutboundIn(data).readableBytes
        written.append((data, promise))
        if writtenBytes > TLSLimits.earlyBytes {
            context.fireErrorCaught(TLSHandshakeError("more than \(TLSLimits.earlyBytes) bytes before the handshake"))
        }
    }

    func flush(context: ChannelHandlerContext) {
        if hasEnded { context.flush() } else { wantsFlush = true }
    }

    /// Sends the buffered writes through the newly installed TLS handler.
    /// - Parameter handshake: the context of the handler that follows the TLS handler.
    private func passWritten(through handshake: ChannelHandlerContext) {
        for (data, promise) in written { handshake.write(data, promise: promise) }
        written = []
        if wantsFlush { handshake.flush() }
    }

    private func failWritten() {
        for (_, promise) in written { promise?.fail(ChannelError.ioOnClosedChannel) }
        written = []
    }

    func channelInactive(context: ChannelHandlerContext) {
        hasEnded = true
        failWritten()
        context.fireChannelInactive()
    }

    func handlerRemoved(context: ChannelHandlerContext) { failWritten() }
}
