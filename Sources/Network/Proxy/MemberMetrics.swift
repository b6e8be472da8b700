internal import Base
internal import MartletConnections
internal import MartletTLS
internal import NIOCore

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
        let call = HTTPCall("/metrics", timeout: Self.timeout, maxBodyBytes: Self.maxPageBytes)
        let response: EventLoopFuture<HTTPCall.Response> =
            call.send(to: url, for: url.isSecure ? .https : nil, on: loop) { channel in
                (tls?.ready(on: channel.eventLoop) ?? channel.eventLoop.makeSucceededVoidFuture()).flatMapThrowing {
                    if let tls { try tls.install(on: channel, host: url.host) }
                }
            }
        return response.map { $0.status == 200 && !$0.body.isEmpty ? String(decoding: $0.body, as: UTF8.self) : nil }
    }
}
