internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix

extension BackupStatus {
    private static let connectionLifetime: TimeAmount = .seconds(10)

    /// Serves `/metrics` until the process ends, with one request per connection. `/metrics?ready` is a readiness
    /// probe, which fails until the remote store has accepted a snapshot.
    package func listen(host: String, port: Int) async throws {
        let bootstrap: ServerBootstrap = ServerBootstrap(group: .singletonMultiThreadedEventLoopGroup)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    channel.eventLoop.scheduleTask(in: Self.connectionLifetime) { channel.close(promise: nil) }
                    try channel.pipeline.syncOperations.configureHTTPServerPipeline()
                    try channel.pipeline.syncOperations.addHandler(MetricsHandler(self))
                }
            }
        // glibc's resolver rejects an address whose family is configured only on the loopback interface.
        let address: SocketAddress =
            try (try? SocketAddress(ipAddress: host, port: port)) ?? .makeAddressResolvingHost(host, port: port)
        _ = try await bootstrap.bind(to: address).get()
    }
}

private final class MetricsHandler: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    private let status: BackupStatus

    init(_ status: BackupStatus) { self.status = status }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard case .head(let request) = unwrapInboundIn(data) else { return }
        let isFound: Bool = request.uri.prefix { $0 != "?" } == "/metrics"
        let (code, text): (HTTPResponseStatus, String) =
            if request.uri == "/metrics?ready", !status.figures.isReady {
                (.serviceUnavailable, "the store has not taken a snapshot yet\n")
            } else {
                isFound ? (.ok, status.metrics) : (.notFound, "see /metrics\n")
            }
        let body: ByteBuffer = ByteBuffer(string: text)
        let headers: HTTPHeaders = [
            "Content-Type": "text/plain; version=0.0.4", "Content-Length": "\(body.readableBytes)",
            "Connection": "close",
        ]
        let head: HTTPResponseHead = HTTPResponseHead(version: .http1_1, status: code, headers: headers)
        context.write(wrapOutboundOut(.head(head)), promise: nil)
        if request.method != .HEAD { context.write(wrapOutboundOut(.body(.byteBuffer(body))), promise: nil) }
        context.writeAndFlush(wrapOutboundOut(.end(nil))).whenComplete { [channel = context.channel] _ in
            channel.close(promise: nil)
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
}
