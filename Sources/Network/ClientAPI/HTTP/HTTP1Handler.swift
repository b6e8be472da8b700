internal import MartletConnections
internal import MartletTLS
internal import MartletUsage
internal import NIOCore
internal import NIOHTTP1

/// Serves one HTTP/1.1 connection, one request at a time. A gateway request is processed while its body arrives. Any
/// other request is answered once it has ended, and its body is ignored.
///
/// Used on the channel's event loop only.
final class HTTP1Handler: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundIn = HTTPServerResponsePart
    typealias OutboundOut = HTTPServerResponsePart

    /// The idle time after which a connection is closed, unless its client is waiting for a response.
    private static let idleLimit = TimeAmount.minutes(5)

    /// The delay before the first flush of a response to a proxied request. Go's reverse proxy cuts off a streamed
    /// response that begins before the proxy has seen the end of the request's body (golang/go#40747).
    private static let proxyDelay = TimeAmount.milliseconds(3)

    private let routes: HTTPRoutes
    private let isSecure: Bool
    private var context: ChannelHandlerContext?

    private var exchange = HTTPRoutes.Exchange.none
    // The following properties describe the latest request.
    private var version = HTTPVersion.http1_1
    private var isHead = false
    private var keepsAlive = true
    private var hasRequestEnded = false
    /// Whether the next flush must wait for `proxyDelay`: the request came through a proxy, and nothing is flushed yet.
    private var delaysFlush = false
    /// Whether to close the connection when the current request ends. Closing earlier could make a client that is still
    /// sending lose the response.
    private var closesBehindRequest = false

    /// The time at which the last response ended.
    private var lastResponse = NIODeadline.uptimeNanoseconds(0)

    private var reads = PausableReads()

    /// Adds the handlers for HTTP/1 to a connection's pipeline.
    /// - Parameter routes: the routes of the channel's event loop.
    static func install(on channel: any Channel, _ routes: HTTPRoutes) throws {
        channel.enableTCPKeepalive()
        let pipeline = channel.pipeline.syncOperations
        // Let `IdleStateHandler` track only reads, because it would allocate a promise for each write. The time of the
        // last write is kept in `lastResponse` instead.
        try pipeline.addHandler(IdleStateHandler(readTimeout: idleLimit))
        let isSecure = TLSPeer.isSecure(channel)
        try pipeline.addHTTP1Requests { WebSocketHandler.accepts($0, routes, isSecure: isSecure) }
        try pipeline.addHandler(HTTP1Handler(routes, isSecure: isSecure))
    }

    private init(_ routes: HTTPRoutes, isSecure: Bool) {
        self.routes = routes
        self.isSecure = isSecure
    }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { disconnect() }

    func channelInactive(context: ChannelHandlerContext) {
        disconnect()
        context.fireChannelInactive()
    }

    private func disconnect() {
        if case .call(let call) = exchange { call.cancel() }
        exchange = .none
        context = nil
    }

    // MARK: Requests

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head): begin(head, context)
        case .body(let bytes): if case .call(let call) = exchange { call.receive(bytes) }
        case .end:
            hasRequestEnded = true
            if closesBehindRequest { return context.close(promise: nil) }
            routes.end(exchange, self)
        }
    }

    private func begin(_ head: HTTPRequestHead, _ context: ChannelHandlerContext) {
        if let gateway = routes.gateway, WebSocketHandler.accepts(head, routes, isSecure: isSecure) {
            return WebSocketHandler.upgrade(head, gateway, isSecure: isSecure, from: context)
        }
        version = head.version
        isHead = head.method == .HEAD
        keepsAlive = head.isKeepAlive
        hasRequestEnded = false
        delaysFlush = head.headers.contains(name: "X-Forwarded-For")
        let expectation = head.headers.first(name: "Expect")?.lowercased() ?? ""
        guard expectation.isEmpty || expectation == "100-continue" else {
            keepsAlive = false
            return respond(.expectationFailed, [:], ByteBuffer())
        }
        exchange = routes.begin(head, isSecure: isSecure, self)
        if case .none = exchange { return }
        let hasBody =
            head.headers.contains(name: "Transfer-Encoding") || head.headers["Content-Length"].contains { $0 != "0" }
        if !expectation.isEmpty, hasBody, version == .http1_1 {
            context.writeAndFlush(
                wrapOutboundOut(.head(HTTPResponseHead(version: version, status: .continue))), promise: nil)
        }
    }

    func read(context: ChannelHandlerContext) { reads.read(context) }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable, case .call(let call) = exchange { call.becameWritable() }
        context.fireChannelWritabilityChanged()
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is IdleStateHandler.IdleStateEvent {
            if case .call(let call) = exchange, call.isHandedOver { return }
            if context.eventLoop.now - lastResponse < Self.idleLimit { return }
            context.close(promise: nil)
        } else if event as? ChannelEvent == .inputClosed, case .call(let call) = exchange,
            call.route.mayWait || routes.gateway?.mayHoldCalls ?? false
        {
            // The client has shut down its sending side, which looks the same as a client that is gone. Close the
            // connection, because this call may wait for long. Calls that do not wait still get their responses.
            context.close(promise: nil)
        } else if event as? ChannelEvent == .inputClosed, case .call(let call) = exchange {
            // A client's timeout is only a close. Its write must not go on waiting, and overwrite later ones.
            routes.gateway?.withdraw(call.stream)
        } else if event as? ChannelEvent == .inputClosed, case .endpoint(let request) = exchange,
            request.path == KeyUsage.path
        {
            // The client has shut down its sending side. Treat it as gone, because the scan of key sizes that it asked
            // for may take seconds.
            context.close(promise: nil)
        }
        context.fireUserInboundEventTriggered(event)
    }

    /// Closes the connection, because the client has disconnected or sent invalid HTTP.
    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
}

// MARK: Responses

extension HTTP1Handler: HTTPResponseWriter {
    var channel: (any Channel)? { context?.channel }
    var isWritable: Bool { context?.channel.isWritable ?? false }

    func respond(_ status: HTTPResponseStatus, _ headers: HTTPHeaders, _ body: ByteBuffer) {
        guard context != nil else { return }
        var headers = headers
        headers.add(name: "Content-Length", value: String(body.readableBytes))
        begin(status, headers)
        if body.readableBytes > 0 { write(body) }
        end()
    }

    func begin(_ status: HTTPResponseStatus, _ headers: HTTPHeaders) {
        guard let context else { return }
        var headers = headers
        // An HTTP/1.0 client can detect the end of a body of unknown length only when the connection closes.
        if version == .http1_0, !headers.contains(name: "Content-Length") { keepsAlive = false }
        if routes.gateway?.isDraining ?? false { keepsAlive = false }
        if !keepsAlive { headers.add(name: "Connection", value: "close") }
        if keepsAlive, version == .http1_0 { headers.add(name: "Connection", value: "keep-alive") }
        let head = HTTPResponseHead(version: version, status: status, headers: headers)
        context.write(wrapOutboundOut(.head(head)), promise: nil)
    }

    func write(_ piece: ByteBuffer) {
        guard let context, !isHead else { return }
        context.write(wrapOutboundOut(.body(.byteBuffer(piece))), promise: nil)
    }

    func flush() {
        guard delaysFlush else { return context?.flush() ?? () }
        delaysFlush = false
        context?.eventLoop.assumeIsolated().scheduleTask(in: Self.proxyDelay) { self.context?.flush() }
    }

    func end() {
        guard let context else { return }
        // Reset the state first, because the next request may arrive while the end of this response is being written.
        exchange = .none
        lastResponse = context.eventLoop.now
        resumeReading()
        if keepsAlive { return context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil) }
        let done = context.eventLoop.makePromise(of: Void.self)
        context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: done)
        done.futureResult.assumeIsolated().whenComplete { _ in
            if self.hasRequestEnded { self.context?.close(promise: nil) } else { self.closesBehindRequest = true }
        }
    }

    func abort() { context?.close(promise: nil) }

    func pauseReading() { reads.pause() }
    func resumeReading() { reads.resume(context) }
}
