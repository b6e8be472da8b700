internal import NIOCore
internal import NIOSSL

/// Reads the start of a connection before TLS is set up, to find out whether the client offers a session. Then installs
/// the TLS handler behind itself and removes itself. Used on its event loop only.
final class ClientHelloInspector: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let allowsTLS13: Bool
    private let makeHandler: (ClientHello) throws -> NIOSSLServerHandler
    private var bytes = ByteBuffer()
    /// Writes that wait for TLS: only the opening frames of the protocol above.
    private var written: [(data: NIOAny, promise: EventLoopPromise<Void>?)] = []
    private var writtenBytes = 0
    private var wantsFlush = false
    private var hasEnded = false

    /// - Parameter makeHandler: called once, with a message that is not `.incomplete`.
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
        // The handlers behind have received nothing yet, so they do not request reads.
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

    /// - Parameter handshake: the context of the handler behind TLS.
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
