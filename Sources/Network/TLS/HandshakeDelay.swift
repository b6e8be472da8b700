package import NIOCore

/// A channel handler that delays the TLS handshake until the server is ready for gRPC, if the client offers only
/// HTTP/2. Some proxies and libraries treat a finished handshake as readiness, without waiting for HTTP/2's SETTINGS.
/// The delay makes them use another member, as they do with etcd. Health probes are not delayed, because they also
/// offer HTTP/1.1.
package final class HandshakeDelay: ChannelInboundHandler, RemovableChannelHandler {
    package typealias InboundIn = ByteBuffer

    /// The encoded ALPN extension that lists only `h2` (RFC 7301 section 3.1).
    private static let onlyHTTP2: [UInt8] = [0, 16, 0, 5, 0, 3, 2] + Array("h2".utf8)

    private let isReady: () -> Bool
    private var bytes: ByteBuffer = ByteBuffer()
    private var timer: Scheduled<Void>?
    private var isHeld: Bool = false
    private var isLeaving: Bool = false

    /// Creates the handler, which must be added to the pipeline before the TLS handlers.
    package init(until isReady: @escaping () -> Bool) { self.isReady = isReady }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        bytes.writeImmutableBuffer(unwrapInboundIn(data))
        guard ClientHello(bytes, allowsTLS13: true) != .incomplete else { return }
        isHeld = bytes.readableBytes < TLSLimits.helloBytes && Array(buffer: bytes).contains(Self.onlyHTTP2)
        check(context)
    }

    private func check(_ context: ChannelHandlerContext) {
        timer?.cancel()
        if !isReady(), isHeld {
            timer = context.eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(100)) { self.check(context) }
        } else if !exchange(&isLeaving, with: true) {
            context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
        }
    }

    package func channelReadComplete(context: ChannelHandlerContext) {}

    package func handlerRemoved(context: ChannelHandlerContext) {
        timer?.cancel()
        guard isLeaving else { return }
        context.fireChannelRead(NIOAny(bytes))
        context.fireChannelReadComplete()
    }
}
