internal import NIOCore
internal import NIOHTTP1

/// Responds to an HTTP/1.1 client that has closed its sending side after its requests, as `nc -N` and some health
/// checkers do, and then closes the connection.
///
/// NIO would close the connection as soon as it reads the end of the input, and drop unfinished responses. This handler
/// directly follows NIO's `HTTPServerPipelineHandler`, which reports the end of the input after the last request. The
/// event is passed on, for handlers that end a streamed response with it.
final class HalfClosure: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias InboundOut = HTTPServerRequestPart
    typealias OutboundIn = HTTPServerResponsePart
    typealias OutboundOut = HTTPServerResponsePart

    /// The number of received requests whose responses have not ended.
    private var pendingRequests = 0
    private var hasClientEnded = false

    func handlerAdded(context: ChannelHandlerContext) {
        // Set the option here and not on the listener, because connections with other protocols must close when the
        // client closes its side.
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
