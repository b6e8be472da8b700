internal import NIOCore
internal import NIOHPACK
internal import NIOHTTP2

/// A channel handler in front of grpc-swift on the HTTP/2 stream of one call. If the server is known not to have
/// accepted the call, the handler ends the stream as if the server had sent REFUSED_STREAM, after which any call may be
/// retried (RFC 9113 section 8.7).
final class CallStream: ChannelDuplexHandler {
    typealias InboundIn = HTTP2Frame.FramePayload
    typealias InboundOut = HTTP2Frame.FramePayload
    typealias OutboundIn = HTTP2Frame.FramePayload
    typealias OutboundOut = HTTP2Frame.FramePayload

    private let connection: Keepalive
    private let isSecure: Bool
    /// The handler's context while the call is unanswered; nil once the server has answered or the call was refused.
    private var unanswered: ChannelHandlerContext?

    static func install(on stream: any Channel, isSecure: Bool) throws {
        // If the connection no longer has its `Keepalive` handler, it has closed, and this stream will never open.
        guard let connection = try? stream.parent?.pipeline.syncOperations.handler(type: Keepalive.self) else { return }
        try stream.pipeline.syncOperations.addHandler(CallStream(connection, isSecure: isSecure), position: .first)
    }

    private init(_ connection: Keepalive, isSecure: Bool) {
        self.connection = connection
        self.isSecure = isSecure
    }

    func handlerAdded(context: ChannelHandlerContext) {
        unanswered = context
        connection.add(self)
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        unanswered = nil
        connection.remove(self)
    }

    func channelActive(context: ChannelHandlerContext) {
        context.fireChannelActive()
        refuseIfUntaken()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        // A WINDOW_UPDATE is not an answer: a Go server sends one before it has looked at the call.
        if case .windowUpdate = Self.unwrapInboundIn(data) {} else { unanswered = nil }
        context.fireChannelRead(data)
    }

    func channelInactive(context: ChannelHandlerContext) {
        refuseIfUntaken()
        context.fireChannelInactive()
    }

    /// Sets `:scheme` to `https` on a TLS connection, because grpc-swift assumes that a wrapped channel is plaintext.
    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard isSecure, case .headers(var request) = Self.unwrapOutboundIn(data) else {
            return context.write(data, promise: promise)
        }
        request.headers = HPACKHeaders(request.headers.map { ($0.name, $0.name == ":scheme" ? "https" : $0.value) })
        context.write(Self.wrapOutboundOut(.headers(request)), promise: promise)
    }

    /// The HTTP/2 stream ID of the call. It is nil before the first frame is flushed, and after the call is answered.
    var number: UInt32? {
        (try? unanswered?.channel.syncOptions?.getOption(HTTP2StreamChannelOptions.streamID)).map { UInt32(Int32($0)) }
    }

    func refuseIfUntaken() {
        guard connection.isDraining, let context = unanswered else { return }
        // A stream that has no HTTP/2 ID yet cannot have reached the server, and closing it drops its buffered frames.
        // So its call can safely be reported as refused.
        if let number, connection.mayHaveTaken(number) { return }
        let isHeldBack: Bool = number.map(connection.holdsBack) ?? false
        unanswered = nil
        context.fireChannelRead(Self.wrapInboundOut(.rstStream(.refusedStream)))
        context.fireChannelReadComplete()
        // NIO may still be buffering this stream's first frames, and only a reset makes it drop them. Without a reset,
        // NIO would open the closed stream as soon as another stream ends.
        if isHeldBack { context.writeAndFlush(Self.wrapOutboundOut(.rstStream(.cancel)), promise: nil) }
        context.close(promise: nil)
    }
}
