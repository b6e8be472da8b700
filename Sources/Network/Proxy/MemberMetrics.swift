internal import Base
internal import MartletConnections
internal import MartletTLS
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix

/// Fetches a member's `/metrics`, which etcd's proxy serves as its own. Used on its event loop.
final class MemberMetrics {
    /// The timeout for connecting to a member, and separately for its response.
    private static let timeout: TimeAmount = .seconds(3)
    private static let maxPageBytes: Int = 16 << 20

    private let endpoints: Endpoints
    private let loop: any EventLoop
    /// The scrapes that wait for the page. Scrapes that overlap share one request to the member.
    private var waiters: [(String?) -> Void] = []

    init(_ endpoints: Endpoints, on loop: any EventLoop) {
        self.endpoints = endpoints
        self.loop = loop
    }

    /// Fetches the metrics page from the first endpoint that serves one.
    /// - Parameter finish: receives the page, or nil if no endpoint serves one.
    func fetch(_ finish: @escaping (String?) -> Void) {
        waiters.append(finish)
        if waiters.count == 1 { fetch(from: endpoints.all[...]) }
    }

    private func fetch(from urls: ArraySlice<ServerURL>) {
        guard let url = urls.first else { return deliver(nil) }
        page(at: url).assumeIsolated().whenComplete { [self] result in
            if let page = try? result.get() { deliver(Self.withoutKeys(page)) } else { fetch(from: urls.dropFirst()) }
        }
    }

    /// Blanks the key prefix in the label of the quota metric. The member shows that prefix to the proxy, but the
    /// proxy's scrapers may not be allowed to see it.
    private static func withoutKeys(_ page: String) -> String {
        let start: String = #"martlet_quota_filling_prefix_bytes{prefix=""#
        return page.split(separator: "\n", omittingEmptySubsequences: false).map { line in
            guard line.hasPrefix(start), let end = line.lastIndex(of: "\"") else { return String(line) }
            return start + line[end...]
        }.joined(separator: "\n")
    }

    private func deliver(_ page: String?) { for waiter in exchange(&waiters, with: []) { waiter(page) } }

    private func page(at url: ServerURL) -> EventLoopFuture<String?> {
        let tls = url.isSecure ? endpoints.http1TLS : nil
        let bootstrap = ClientBootstrap(group: loop).connectTimeout(Self.timeout)
        let prepare: @Sendable (any Channel) -> EventLoopFuture<Void> = { channel in
            (tls?.ready(on: channel.eventLoop) ?? channel.eventLoop.makeSucceededVoidFuture()).flatMapThrowing {
                try tls?.install(on: channel, host: url.host)
                try channel.pipeline.syncOperations.addHTTPClientHandlers()
            }
        }
        let connected =
            url.isUnixSocket
            ? bootstrap.channelInitializer(prepare).connect(unixDomainSocketPath: url.host)
            : bootstrap.dial(url.host, port: url.port, on: loop, for: url.isSecure ? .https : nil, prepare: prepare)
        return connected.flatMap { channel in
            let page = channel.eventLoop.makePromise(of: String?.self)
            do {
                try channel.pipeline.syncOperations.addHandlers(
                    NIOHTTPClientResponseAggregator(maxContentLength: Self.maxPageBytes), PageReader(page))
            } catch {
                page.fail(error)
            }
            let host = url.isUnixSocket ? "localhost" : url.address
            let head = HTTPRequestHead(version: .http1_1, method: .GET, uri: "/metrics", headers: ["Host": host])
            channel.write(HTTPClientRequestPart.head(head), promise: nil)
            channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
            let timer = channel.eventLoop.scheduleTask(in: Self.timeout) { page.succeed(nil) }
            return page.futureResult.always { _ in
                timer.cancel()
                channel.close(promise: nil)
            }
        }
    }
}

/// Completes the promise with the body of a successful response, or with nil.
private final class PageReader: ChannelInboundHandler {
    typealias InboundIn = NIOHTTPClientResponseFull

    private let page: EventLoopPromise<String?>

    init(_ page: EventLoopPromise<String?>) { self.page = page }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let response = unwrapInboundIn(data)
        page.succeed(response.head.status == .ok ? response.body.map { String(buffer: $0) } : nil)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { page.succeed(nil) }
    func channelInactive(context: ChannelHandlerContext) { page.succeed(nil) }
}
