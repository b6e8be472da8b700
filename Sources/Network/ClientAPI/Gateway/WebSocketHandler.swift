internal import MartletConnections
internal import MartletProtoJSON
internal import NIOCore
internal import NIOHTTP1
internal import NIOWebSocket

/// One streamed call of the gateway over a WebSocket (RFC 6455): requests come as text, and each result goes out as a
/// text of its own. Used on the channel's event loop only.
final class WebSocketHandler: ChannelDuplexHandler {
    typealias InboundIn = WebSocketFrame
    typealias OutboundIn = WebSocketFrame
    typealias OutboundOut = WebSocketFrame

    private let gateway: Gateway
    private let request: HTTPRequest
    private var context: ChannelHandlerContext?
    private var call: GatewayCall?
    private var reads = PausableReads()
    /// A part of a result has been sent.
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

    // MARK: The client's texts

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let frame = unwrapInboundIn(data)
        switch frame.opcode {
        case .text, .binary, .continuation:
            call?.receive(frame.unmaskedData)
            // Some calls take only one request.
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
        // Another handler reports the error to the client, and closes.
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

    /// The status is part of the body, too.
    func respond(_ status: HTTPResponseStatus, _ headers: HTTPHeaders, _ body: ByteBuffer) {
        send(.text, body)
        end()
    }

    /// The client has had its headers.
    func begin(_ status: HTTPResponseStatus, _ headers: HTTPHeaders) {}

    /// Each line is a text.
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
