internal import NIOCore

/// Detects a connection's protocol from its first bytes, installs the handlers for that protocol, and removes itself.
/// The protocol is HTTP/2, TLS if that is offered, or else HTTP/1.
///
/// The detector also runs on the decrypted bytes of a TLS connection, so that clients are served with or without ALPN.
final class ProtocolDetector: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer

    /// The client's preface, RFC 9113 section 3.4.
    static let preface = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)

    /// The type of a TLS record that belongs to a handshake, RFC 8446 section 5.1. No HTTP request begins with it.
    private static let handshake: UInt8 = 22

    private let timeout: TimeAmount
    private let installHTTP2: (any Channel) throws -> Void
    private let installHTTP1: ((any Channel) throws -> Void)?
    private let installTLS: ((any Channel) throws -> Void)?
    private var received = ByteBuffer()
    private var decided = false
    private var timer: Scheduled<Void>?

    /// - Parameters:
    ///   - http1: installs the HTTP/1 handlers; nil if only HTTP/2 is served, and other connections are closed.
    ///   - tls: installs the TLS handlers; nil where TLS is not offered, or has been set up already.
    init(
        timeout: TimeAmount, http2: @escaping (any Channel) throws -> Void, http1: ((any Channel) throws -> Void)?,
        tls: ((any Channel) throws -> Void)? = nil
    ) {
        self.timeout = timeout
        installHTTP2 = http2
        installHTTP1 = http1
        installTLS = tls
    }

    func handlerAdded(context: ChannelHandlerContext) {
        let channel = context.channel
        timer = context.eventLoop.assumeIsolated().scheduleTask(in: timeout) { channel.close(promise: nil) }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        timer?.cancel()
        if received.readableBytes > 0 {
            context.fireChannelRead(NIOAny(received))
            context.fireChannelReadComplete()
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var buffer = unwrapInboundIn(data)
        received.writeBuffer(&buffer)
        guard !decided else { return }
        let start = received.readableBytesView.prefix(Self.preface.count)
        let isHTTP2 = Self.preface.starts(with: start)
        if isHTTP2 && start.count < Self.preface.count { return }
        decided = true
        do {
            if isHTTP2 {
                try installHTTP2(context.channel)
            } else if let installTLS, start.first == Self.handshake {
                try installTLS(context.channel)
            } else if let installHTTP1 {
                try installHTTP1(context.channel)
            } else {
                received.clear()
                context.close(promise: nil)
                return
            }
            // The new handlers follow this one; removing it passes them the bytes received so far.
            context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
        } catch {
            received.clear()
            context.close(promise: nil)
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {}

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
}
