public import NIOCore
public import NIOHTTP1

extension ChannelPipeline.SynchronousOperations {
    /// Adds the handlers that decode requests over HTTP/1.1. Handlers behind them get `HTTPServerRequestPart`s, one
    /// request at a time: the next one comes when the client has read the response to the last. Invalid HTTP is
    /// answered with 400 and reported as an error, after which the handlers behind must close the connection.
    /// Pipelined requests take turns, since they would keep the loop from reading anything else.
    /// - Parameter switchesProtocol: whether a request ends HTTP on its connection. A handler behind then calls
    ///   ``replaceHTTP1Requests(and:by:)``.
    public func addHTTP1Requests(switchesProtocol: @escaping (HTTPRequestHead) -> Bool = { _ in false }) throws {
        try addHandlers(
            ReadAhead(), HTTPResponseEncoder(), HTTP1RequestDecoder(switchesProtocol: switchesProtocol),
            HTTPServerPipelineHandler(), NIOHTTPResponseHeadersValidator(), HTTPServerProtocolErrorHandler(),
            HalfClosure(), RequestThrottle())
    }

    /// Removes these handlers and the caller's, once the present read has been handled.
    /// - Parameter install: adds the handlers of the next protocol, which then get the bytes behind the request.
    public func replaceHTTP1Requests(
        and last: ChannelHandlerContext, by install: @escaping () -> EventLoopFuture<Void>
    ) -> EventLoopFuture<Void> {
        func remove(_ type: (some RemovableChannelHandler).Type) {
            if let handler = try? handler(type: type) { removeHandler(handler, promise: nil) }
        }
        return eventLoop.assumeIsolated().submit {
            remove(ReadAhead.self)
            remove(HTTPResponseEncoder.self)
            remove(HTTPServerPipelineHandler.self)
            remove(NIOHTTPResponseHeadersValidator.self)
            remove(HTTPServerProtocolErrorHandler.self)
            remove(HalfClosure.self)
            remove(RequestThrottle.self)
        }.assumeIsolated().flatMap(install).map {
            removeHandler(context: last, promise: nil)
            remove(HTTP1RequestDecoder.self)
        }.nonisolated()
    }
}
