internal import NIOCore

/// Puts a server's refusal into words. In TLS 1.3 it arrives after the client's handshake, when the guard has gone.
/// Removes itself with the first data, which shows that the server has accepted the client.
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
