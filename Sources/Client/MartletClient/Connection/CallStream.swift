internal import NIOCore
internal import NIOHPACK
internal import NIOHTTP2

/// Stands before grpc-swift on the stream of a call. If the server is known not to have taken the call, it ends the
/// stream as if the server had sent REFUSED_STREAM, after which any call may be repeated (RFC 9113 section 8.7).
final class CallStream: ChannelDuplexHandler {
    typealias InboundIn = HTTP2Frame.FramePayload
    typealias InboundOut = HTTP2Frame.FramePayload
    typealias OutboundIn = HTTP2Frame.FramePayload
    typealias OutboundOut = HTTP2Frame.FramePayload

    private let connection: Keepalive
    private let isSecure: Bool
    /// Nil once the server has answered, or the call has been refused.
    private var unanswered: ChannelHandlerContext?

    static func install(on stream: any Channel, isSecure: Bool) throws {
        // A connection without its handlers has closed, and opens no stream.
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
        // A server in Go widens the window of a stream before it has looked at the call.
        if case .windowUpdate = Self.unwrapInboundIn(data) {} else { unanswered = nil }
        context.fireChannelRead(data)
    }

    func channelInactive(context: ChannelHandlerContext) {
        refuseIfUntaken()
        context.fireChannelInactive()
    }

    /// grpc-swift takes each channel that it is given for one without TLS.
    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard isSecure, case .headers(var request) = Self.unwrapOutboundIn(data) else {
            return context.write(data, promise: promise)
        }
        request.headers = HPACKHeaders(request.headers.map { ($0.name, $0.name == ":scheme" ? "https" : $0.value) })
        context.write(Self.wrapOutboundOut(.headers(request)), promise: promise)
    }

    /// Of a call without an answer. A stream gets it when its first frame is flushed.
    var number: UInt32? {
        (try? unanswered?.channel.syncOptions?.getOption(HTTP2StreamChannelOptions.streamID)).map { UInt32(Int32($0)) }
    }

    func refuseIfUntaken() {
        guard connection.isDraining, let context = unanswered else { return }
        // Closing a stream drops the frames that wait for its number.
        if let number, connection.mayHaveTaken(number) { return }
        let isHeldBack: Bool = number.map(connection.holdsBack) ?? false
        unanswered = nil
        context.fireChannelRead(Self.wrapInboundOut(.rstStream(.refusedStream)))
        context.fireChannelReadComplete()
        // Only a reset makes NIO drop those frames. It would open the closed stream when another one has ended.
        if isHeldBack { context.writeAndFlush(Self.wrapOutboundOut(.rstStream(.cancel)), promise: nil) }
        context.close(promise: nil)
    }
}
