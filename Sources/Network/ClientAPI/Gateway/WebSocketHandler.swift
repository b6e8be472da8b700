internal import MartletConnections
internal import MartletProtoJSON
internal import NIOCore
internal import NIOHTTP1
internal import NIOWebSocket

/// Serves one streaming call of the gateway over a WebSocket (RFC 6455). Requests arrive as text messages, and each
/// result is sent as a separate text message. Used on the channel's event loop only.
final class WebSocketHandler: ChannelDuplexHandler {
    typealias InboundIn = WebSocketFrame
    typealias OutboundIn = WebSocketFrame
    typealias OutboundOut = WebSocketFrame

    private let gateway: Gateway
    private let request: HTTPRequest
    private var context: ChannelHandlerContext?
    private var call: GatewayCall?
    private var reads = PausableReads()
    /// Whether only part of a WebSocket message has been sent, so that the next frame must be a continuation frame.
    private var isInMessage = false
    private var hasSentClose = false

    init(_ gateway: Gateway, _ request: HTTPRequest) {
        self.gateway = gateway
        self.request = request
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        call = gateway.begin(request, headers: [:], response: self)
    }

    func handlerRemoved(context: ChannelHandlerContext) { disconnect() }

    func channelInactive(context: ChannelHandlerContext) {
        disconnect()
        context.fireChannelInactive()
    }

    private func disconnect() {
        call?.cancel()
        call = nil
        context = nil
    }

    // MARK: The client's messages

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let frame = unwrapInboundIn(data)
        switch frame.opcode {
        case .text, .binary, .continuation:
            call?.receive(frame.unmaskedData)
            // For an RPC that takes only one request, the first complete message ends the request.
            if frame.fin, call?.route.messages.isClientStream == false { call?.endRequest() }
        case .ping: send(.pong, frame.unmaskedData)
        case .connectionClose:
            call?.cancel()
            call = nil
            close(.normalClosure)
        default: break
        }
    }

    func read(context: ChannelHandlerContext) { reads.read(context) }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        if context.channel.isWritable { call?.becameWritable() }
        context.fireChannelWritabilityChanged()
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        let isIdle = event is IdleStateHandler.IdleStateEvent && call?.isHandedOver != true
        if isIdle || event as? ChannelEvent == .inputClosed { context.close(promise: nil) }
        context.fireUserInboundEventTriggered(event)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // Another handler reports WebSocket protocol errors to the client and closes the connection.
        if !(error is NIOWebSocketError) { context.close(promise: nil) }
    }

    // MARK: Frames

    private func send(_ opcode: WebSocketOpcode, isWhole: Bool = true, _ data: ByteBuffer) {
        guard let context, !hasSentClose else { return }
        context.writeAndFlush(wrapOutboundOut(WebSocketFrame(fin: isWhole, opcode: opcode, data: data)), promise: nil)
    }

    private func close(_ code: WebSocketErrorCode) {
        guard let context, !hasSentClose else { return }
        hasSentClose = true
        var data = ByteBuffer()
        data.write(webSocketErrorCode: code)
        let done = context.eventLoop.makePromise(of: Void.self)
        context.writeAndFlush(
            wrapOutboundOut(WebSocketFrame(fin: true, opcode: .connectionClose, data: data)), promise: done)
        done.futureResult.assumeIsolated().whenComplete { _ in self.context?.close(promise: nil) }
    }
}

extension WebSocketHandler: HTTPResponseWriter {
    var channel: (any Channel)? { context?.channel }
    var isWritable: Bool { context?.channel.isWritable ?? false }

    /// Sends `body` as one text message and closes the WebSocket. `status` is ignored, because the JSON body contains
    /// the status too.
    func respond(_ status: HTTPResponseStatus, _ headers: HTTPHeaders, _ body: ByteBuffer) {
        send(.text, body)
        end()
    }

    /// Does nothing, because the client already received headers in the WebSocket handshake.
    func begin(_ status: HTTPResponseStatus, _ headers: HTTPHeaders) {}

    /// Sends each line of the response as one text message.
    func write(_ piece: ByteBuffer) {
        var rest = piece
        while rest.readableBytes > 0 {
            let view = rest.readableBytesView
            let end = view.firstIndex(of: UInt8(ascii: "\n"))
            let text = rest.readSlice(length: (end ?? view.endIndex) - view.startIndex) ?? ByteBuffer()
            send(isInMessage ? .continuation : .text, isWhole: end != nil, text)
            isInMessage = end == nil
            if end != nil { rest.moveReaderIndex(forwardBy: 1) }
        }
    }

    func flush() {}

    func end() {
        call = nil
        close(.normalClosure)
    }

    func abort() { context?.close(promise: nil) }
    func pauseReading() { reads.pause() }
    func resumeReading() { reads.resume(context) }
}
