internal import NIOCore
internal import NIOHTTP1

/// Lets an HTTP/1.1 client get its responses after it has closed its sending side, as `nc -N` and some health checkers
/// do. The connection is closed after the last response.
///
/// NIO would close the connection as soon as it reads the end of the input, and drop unfinished responses. This handler
/// directly follows NIO's `HTTPServerPipelineHandler`, which fires `inputClosed` after the last request. That event is
/// passed on, because later handlers may use it to end a streamed response.
final class HalfClosure: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias InboundOut = HTTPServerRequestPart
    typealias OutboundIn = HTTPServerResponsePart
    typealias OutboundOut = HTTPServerResponsePart

    /// The number of received requests whose responses have not ended.
    private var pendingRequests = 0
    private var hasClientEnded = false

    func handlerAdded(context: ChannelHandlerContext) {
        // Allow half-closure for each HTTP/1 connection and not on the listener, because connections with other
        // protocols must close when the client closes its side.
        try? context.channel.syncOptions?.setOption(.allowRemoteHalfClosure, value: true)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if case .head = unwrapInboundIn(data) { pendingRequests += 1 }
        context.fireChannelRead(data)
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event as? ChannelEvent == .inputClosed {
            hasClientEnded = true
            if pendingRequests == 0 { context.close(promise: nil) }
        }
        context.fireUserInboundEventTriggered(event)
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard case .end = unwrapOutboundIn(data) else { return context.write(data, promise: promise) }
        pendingRequests -= 1
        guard hasClientEnded, pendingRequests == 0 else { return context.write(data, promise: promise) }
        let bound = NIOLoopBound(context, eventLoop: context.eventLoop)
        let sent = promise ?? context.eventLoop.makePromise(of: Void.self)
        sent.futureResult.whenComplete { _ in bound.value.close(promise: nil) }
        context.write(data, promise: sent)
    }
}
