internal import Base
package import NIOCore

extension ForwardProxy {
    /// The connect timeout for a dial through the proxy. It replaces the dial's own timeout, because the proxy also has
    /// to resolve and dial the target. The value is that of grpc-go.
    package static let tunnelTimeout: TimeAmount = .seconds(20)

    /// Prepares a channel that is about to connect to the proxy, so that it opens a tunnel to `host`. The channel
    /// counts as connected only once the tunnel is open, so the connect timeout covers the tunnel too. Call this after
    /// adding all other handlers.
    package func tunnel(_ channel: any Channel, to host: String, port: Int) throws {
        let target: String = host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
        guard target.utf8.allSatisfy({ $0 > UInt8(ascii: " ") }) else {
            throw ValueError("\(host.debugDescription) is no host")
        }
        let authorization: String = credentials.map { "Proxy-Authorization: Basic \($0)\r\n" } ?? ""
        try channel.pipeline.syncOperations.addHandler(
            Tunnel(request: "CONNECT \(target) HTTP/1.1\r\nHost: \(target)\r\n\(authorization)\r\n"), position: .first)
    }
}

/// Sends a CONNECT request to the proxy (RFC 9110 section 9.3.6), reads the response, and then removes itself from the
/// pipeline. To the later handlers, a failure looks like a refused connection.
private final class Tunnel: ChannelDuplexHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private static let longestHead: Int = 64 << 10

    private let request: String
    private var connected: EventLoopPromise<Void>?
    private var received: [UInt8] = []

    init(request: String) { self.request = request }

    func connect(context: ChannelHandlerContext, to address: SocketAddress, promise: EventLoopPromise<Void>?) {
        connected = promise
        context.connect(to: address).cascadeFailure(to: promise)
    }

    func channelActive(context: ChannelHandlerContext) {
        context.writeAndFlush(Self.wrapOutboundOut(ByteBuffer(string: request)), promise: nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        received += Self.unwrapInboundIn(data).readableBytesView
        let end: Int? = ["\n\r\n", "\n\n"].compactMap { received.firstRange(of: Array($0.utf8))?.upperBound }.min()
        guard end != nil || received.count > Self.longestHead else { return }
        let line: String = String(decoding: received.prefix(100).prefix { $0 >= UInt8(ascii: " ") }, as: UTF8.self)
        guard let end, line.hasPrefix("HTTP/1."), line.split(separator: " ").dropFirst().first == "200" else {
            return errorCaught(context: context, error: ValueError("HTTPS_PROXY answers \(line.debugDescription)"))
        }
        // Complete the connect promise before firing `channelActive`, as a socket does. Handlers that are added when
        // the promise completes rely on that order.
        let pipeline: ChannelPipeline.SynchronousOperations = context.pipeline.syncOperations
        let channel: any Channel = context.channel
        pipeline.removeHandler(context: context, promise: nil)
        connected.take()?.succeed()
        if channel.isActive { pipeline.fireChannelActive() }
        if channel.isActive, end < received.count {
            pipeline.fireChannelRead(Self.wrapInboundOut(ByteBuffer(bytes: received[end...])))
        }
    }

    func channelReadComplete(context: ChannelHandlerContext) {}

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        connected.take()?.fail(error)
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        connected.take()?.fail(ValueError("HTTPS_PROXY has opened no tunnel"))
    }
}
