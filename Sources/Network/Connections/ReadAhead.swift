internal import NIOCore

/// Reads from the socket once more than the later handlers in the pipeline have requested.
///
/// NIO's `HTTPServerPipelineHandler` requests no reads while a request is being answered. The channel would then remove
/// its socket from the event loop's selector and add it again for each request: two system calls. A client that
/// pipelines requests fills the extra read and then has to wait.
final class ReadAhead: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer

    /// True if the last or the next read of the socket was not requested by the later handlers.
    private var isAhead = false

    func read(context: ChannelHandlerContext) {
        isAhead = false
        context.read()
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        context.fireChannelReadComplete()
        if isAhead { return }
        isAhead = true
        // Request the next read, as the channel would. The call reaches `read(context:)` at once and clears `isAhead`,
        // unless a later handler holds it back.
        context.pipeline.syncOperations.read()
        if isAhead { context.read() }
    }
}
