internal import NIOCore

/// A channel handler that turns a server's refusal of the client into a readable error. In TLS 1.3 the refusal arrives
/// after the client has finished its handshake, when `HandshakeGuard` is already removed. This handler removes itself
/// at the first data, which shows that the server has accepted the client.
final class LateRefusalHandler: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        context.fireChannelRead(data)
        context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        context.fireErrorCaught(HandshakeFailure.refusal(error) ?? error)
    }
}
