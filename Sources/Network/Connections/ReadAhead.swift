internal import NIOCore

/// Keeps the socket one read ahead of what the later handlers in the pipeline have requested.
///
/// NIO's `HTTPServerPipelineHandler` requests no reads while a request is being answered. Without a pending read, the
/// channel would leave the event loop's selector and join it again, which costs two system calls for each request. A
/// client that pipelines requests uses up the extra read and then has to wait.
final class ReadAhead: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundIn = ByteBuffer

    /// True while this handler has requested a socket read that the later handlers have not asked for.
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
