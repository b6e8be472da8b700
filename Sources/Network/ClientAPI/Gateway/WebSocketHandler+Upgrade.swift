internal import MartletConnections
internal import MartletProtoJSON
internal import NIOCore
internal import NIOHTTP1
internal import NIOWebSocket

// The handshake of RFC 6455 section 4.2, on any request of a connection: proxies take one from their pool for it.
extension WebSocketHandler {
    /// Scripts cannot set headers, so the token is the second of two protocols that they request.
    private static let tokenProtocol: Substring = "Bearer"

    /// Whether a request turns its connection into a WebSocket. Any other one is served as an ordinary request.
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
        // Another call would only begin with the end of its request.
        return GatewayRoute.byPath[String(request.path)]?.messages.isServerStream == true
            && routes.endpoints.gatewayHeaders(for: request) != nil
    }

    /// Answers a request that ``accepts(_:_:isSecure:)``, and replaces the handlers for HTTP.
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

    /// The request that the WebSocket's texts are the body of.
    private static func request(_ head: HTTPRequestHead, _ isSecure: Bool) -> HTTPRequest {
        var headers: HTTPHeaders = head.headers
        let protocols: [Substring] = headers[canonicalForm: "Sec-WebSocket-Protocol"]
        if protocols.count == 2, protocols[0] == tokenProtocol {
            headers.replaceOrAdd(name: "Authorization", value: String(protocols[1]))
        }
        return HTTPRequest(method: "POST", target: head.uri, headers: headers, isSecure: isSecure)
    }
}
