public import NIOCore
public import NIOHTTP1

extension ChannelPipeline.SynchronousOperations {
    /// Adds the handlers that decode HTTP/1.1 requests. Later handlers get `HTTPServerRequestPart`s, one request at a
    /// time: the next request is passed on when the client has read the previous response. Invalid HTTP is answered
    /// with 400 and reported as an error, after which the later handlers must close the connection. Pipelined requests
    /// are paced, because they would otherwise keep the event loop from reading other sockets.
    /// - Parameter switchesProtocol: returns whether a request ends HTTP on its connection. A later handler must then
    ///   call ``replaceHTTP1Requests(and:by:)``.
    public func addHTTP1Requests(switchesProtocol: @escaping (HTTPRequestHead) -> Bool = { _ in false }) throws {
        try addHandlers(
            ReadAhead(), HTTPResponseEncoder(), HTTP1RequestDecoder(switchesProtocol: switchesProtocol),
            HTTPServerPipelineHandler(), NIOHTTPResponseHeadersValidator(), HTTPServerProtocolErrorHandler(),
            HalfClosure(), RequestThrottle())
    }

    /// Removes the HTTP/1.1 handlers and the caller's handler `last`, once the current read has been handled.
    /// - Parameter install: adds the handlers of the next protocol, which then get the bytes that follow the request.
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
