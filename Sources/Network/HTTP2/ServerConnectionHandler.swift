internal import Logging
internal import NIOCore

/// Connects a channel that speaks HTTP/2 to its ``ServerConnection``.
///
/// While the socket's send buffer is full, reading continues for a limited number of bytes. Reading continues so that a
/// slow download does not delay lease renewals on the same connection. The limit keeps a client that never reads from
/// making the server buffer endless responses.
final class ServerConnectionHandler: ChannelDuplexHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let loop: ServerLoop
    private let takesHTTP: Bool
    private let isSecure: Bool
    private var connection: ServerConnection?
    private var hasHeldRead = false
    /// The number of bytes that were read since the channel became unwritable.
    private var bytesWhileBlocked = 0

    private static let readLimitWhileBlocked = 64 << 10

    /// - Parameter takesHTTP: whether requests other than gRPC are served, if the service has
    ///   ``GRPCService/takesHTTP``.
    init(loop: ServerLoop, takesHTTP: Bool, isSecure: Bool) {
        self.isSecure = isSecure
        self.loop = loop
        self.takesHTTP = takesHTTP
    }

    func handlerAdded(context: ChannelHandlerContext) {
        do {
            connection = try loop.register { id in
                try ServerConnection(id: id, loop: loop, takesHTTP: takesHTTP, isSecure: isSecure, context: context)
            }
        } catch {
            connection = nil
        }
        guard let connection else {
            context.close(promise: nil)
            return
        }
        connection.open()
    }

    func handlerRemoved(context: ChannelHandlerContext) { end() }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let buffer = unwrapInboundIn(data)
        if !context.channel.isWritable { bytesWhileBlocked += buffer.readableBytes }
        connection?.receive(buffer)
    }

    func channelReadComplete(context: ChannelHandlerContext) { connection?.endOfRead() }

    func read(context: ChannelHandlerContext) {
        if bytesWhileBlocked < Self.readLimitWhileBlocked { context.read() } else { hasHeldRead = true }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable {
            bytesWhileBlocked = 0
            connection?.write()
            if hasHeldRead {
                hasHeldRead = false
                context.read()
            }
        }
        context.fireChannelWritabilityChanged()
    }

    func channelInactive(context: ChannelHandlerContext) {
        end()
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

    private func end() {
        connection?.closed()
        connection = nil
    }
}
