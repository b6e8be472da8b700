internal import NIOCore

/// Keeps one read ahead of what the handlers behind request.
///
/// NIO's `HTTPServerPipelineHandler` requests no reads while a request is being answered. The channel would then remove
/// its socket from the event loop's selector and add it again for each request: two system calls. A client that
/// pipelines requests fills the extra read and then has to wait.
final class ReadAhead: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer

    /// The last or next read of the socket was not requested by the handlers behind.
    private var isAhead = false

    func read(context: ChannelHandlerContext) {
        isAhead = false
        context.read()
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        context.fireChannelReadComplete()
        if isAhead { return }
        isAhead = true
        // The channel would do this next. The call comes back to `read(context:)` at once, unless a handler behind
        // holds it.
        context.pipeline.syncOperations.read()
        if isAhead { context.read() }
    }
}
