package import Base
internal import MartletHTTP2
package import MartletTLS
internal import NIOCore
internal import Synchronization

/// The client URLs of the members behind a gRPC proxy, with the TLS settings for connecting to them. All event loops of
/// the proxy share one instance.
package final class Endpoints: Sendable {
    private let list: Mutex<[ServerURL]>
    /// The TLS client for gRPC connections to `https` endpoints.
    let tls: ClientTLS
    /// The TLS client for HTTP/1.1 requests to `https` endpoints.
    let http1TLS: ClientTLS

    package init(_ urls: [ServerURL], tls: ClientTLS, http1TLS: ClientTLS) {
        precondition(!urls.isEmpty, "a proxy without endpoints")
        list = Mutex(urls)
        self.tls = tls
        self.http1TLS = http1TLS
    }

    var all: [ServerURL] { list.withLock { $0 } }

    /// Replaces the endpoints with `urls`, unless `urls` is empty.
    /// - Returns: whether the list has changed.
    func replace(with urls: [ServerURL]) -> Bool {
        !urls.isEmpty && list.withLock { exchange(&$0, with: urls) != urls }
    }

    func connect(to url: ServerURL, _ settings: ClientConfiguration, on loop: any EventLoop) -> EventLoopFuture<
        GRPCClientConnection
    > {
        var secured: ClientConfiguration = settings
        if url.isSecure { secured.secure = { [tls] in try tls.install(on: $0, host: url.host) } }
        return (url.isSecure ? tls.ready(on: loop) : loop.makeSucceededVoidFuture()).flatMap { [secured] in
            url.isUnixSocket
                ? GRPCClientConnection.connect(unixPath: url.host, group: loop, configuration: secured)
                : GRPCClientConnection.connect(host: url.host, port: url.port, group: loop, configuration: secured)
        }
    }
}
