internal import MartletConnections
internal import MartletProtoJSON
internal import NIOCore
internal import NIOHTTP1
internal import NIOWebSocket

// This extension performs the WebSocket handshake (RFC 6455 section 4.2). Any request on a connection may upgrade it,
// not only the first, because a proxy may reuse a pooled connection for a WebSocket.
extension WebSocketHandler {
    /// The subprotocol that announces a token. Browser scripts cannot set headers on a WebSocket, so they request two
    /// subprotocols: this one, and then the token.
    private static let tokenProtocol: Substring = "Bearer"

    /// Returns whether a request upgrades its connection to a WebSocket. Other requests are served as ordinary HTTP.
    static func accepts(_ head: HTTPRequestHead, _ routes: HTTPRoutes, isSecure: Bool) -> Bool {
        func lists(_ name: String, _ token: String) -> Bool {
            head.headers[canonicalForm: name].contains { $0.lowercased() == token }
        }
        guard routes.gateway != nil, lists("Upgrade", "websocket"), lists("Connection", "upgrade"),
            head.headers[canonicalForm: "Sec-WebSocket-Key"].count == 1,
            head.headers[canonicalForm: "Sec-WebSocket-Version"] == ["13"],
            head.headers.first(name: "Content-Length") ?? "0" == "0", !head.headers.contains(name: "Transfer-Encoding")
        else { return false }
        let request: HTTPRequest = request(head, isSecure)
        // Only streaming RPCs can upgrade. A unary call would not begin until the end of its request.
        return GatewayRoute.byPath[String(request.path)]?.messages.isServerStream == true
            && routes.endpoints.gatewayHeaders(for: request) != nil
    }

    /// Completes the WebSocket handshake, and replaces the connection's HTTP handlers with WebSocket handlers. The
    /// request must have passed ``accepts(_:_:isSecure:)``.
    static func upgrade(
        _ head: HTTPRequestHead, _ gateway: Gateway, isSecure: Bool, from context: ChannelHandlerContext
    ) {
        let handler: NIOLoopBound<WebSocketHandler> = NIOLoopBound(
            WebSocketHandler(gateway, request(head, isSecure)), eventLoop: context.eventLoop)
        let upgrader: NIOWebSocketServerUpgrader = NIOWebSocketServerUpgrader(
            maxFrameSize: gateway.limits.messageBytes,
            shouldUpgrade: { channel, head in
                let hasToken: Bool = head.headers[canonicalForm: "Sec-WebSocket-Protocol"].first == tokenProtocol
                return channel.eventLoop.makeSucceededFuture(
                    hasToken ? ["Sec-WebSocket-Protocol": String(tokenProtocol)] : [:])
            },
            upgradePipelineHandler: { channel, _ in
                channel.eventLoop.makeCompletedFuture { try channel.pipeline.syncOperations.addHandler(handler.value) }
            })
        let channel: any Channel = context.channel
        upgrader.buildUpgradeResponse(
            channel: channel, upgradeRequest: head, initialResponseHeaders: ["Connection": "upgrade"]
        ).assumeIsolated().flatMap { headers in
            let response: HTTPResponseHead = HTTPResponseHead(
                version: .http1_1, status: .switchingProtocols, headers: headers)
            context.writeAndFlush(NIOAny(HTTPServerResponsePart.head(response)), promise: nil)
            return channel.pipeline.syncOperations.replaceHTTP1Requests(and: context) {
                upgrader.upgrade(context: context, upgradeRequest: head)
            }
        }.whenFailure { _ in channel.close(promise: nil) }
    }

    /// Returns the equivalent POST request, whose body is the WebSocket's messages.
    private static func request(_ head: HTTPRequestHead, _ isSecure: Bool) -> HTTPRequest {
        var headers: HTTPHeaders = head.headers
        let protocols: [Substring] = headers[canonicalForm: "Sec-WebSocket-Protocol"]
        if protocols.count == 2, protocols[0] == tokenProtocol {
            headers.replaceOrAdd(name: "Authorization", value: String(protocols[1]))
        }
        return HTTPRequest(method: "POST", target: head.uri, headers: headers, isSecure: isSecure)
    }
}
