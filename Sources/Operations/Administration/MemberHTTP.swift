internal import Base
internal import Logging
package import MartletClient
internal import MartletConnections
internal import MartletTLSCore
internal import NIOCore
internal import NIOPosix
internal import NIOSSL

/// A minimal HTTP client for one member's endpoints outside gRPC, such as `/metrics`. It uses the TLS settings of an
/// `EtcdClient`.
package struct MemberHTTP: Sendable {
    package struct Response: Sendable {
        package var status: Int
        package var body: [UInt8]
    }

    /// The maximum size of a response, in bytes.
    private static let largestResponse: Int = 64 << 20

    let url: ServerURL
    let settings: EtcdClient.Configuration
    private static let logger: Logger = Logger(label: "martletctl") { StreamLogHandler.standardError(label: $0) }
    package let isSecure: Bool

    package init(_ endpoint: String, _ settings: EtcdClient.Configuration) throws {
        url = try endpointURL(endpoint)
        self.settings = settings
        isSecure = url.isSecure || (settings.tls != nil && !endpoint.lowercased().hasPrefix("http://"))
    }

    package func get(_ target: String, token: String? = nil, within timeout: Duration? = nil) async throws -> Response {
        try await send("GET", target, token: token, within: timeout)
    }

    /// Sends one request on a new connection, and returns the response.
    /// - Parameter body: the request's text, with its media type.
    func send(
        _ method: String, _ target: String, token: String?, body: (type: String, text: String)? = nil,
        within timeout: Duration? = nil
    ) async throws -> Response {
        guard token?.utf8.allSatisfy({ (0x20..<0x7F).contains($0) }) ?? true else {
            throw AdministrationError("the token has characters that no token has")
        }
        // HTTP/1.0 keeps the parser simple: its response is not chunked, and ends when the connection closes.
        let head: String =
            "\(method) \(target) HTTP/1.0\r\nHost: \(url.isUnixSocket ? "localhost" : url.address)\r\n"
            // Members restrict the host names that web pages may use. This header, which no page's script can set,
            // exempts the request from that check.
            + "Sec-Martlet-Tool: 1\r\n"
            + (token.map { "Authorization: \($0)\r\n" } ?? "")
            + (body.map { "Content-Type: \($0.type)\r\nContent-Length: \($0.text.utf8.count)\r\n" } ?? "") + "\r\n"
        let received: Received = try await exchange(
            head + (body?.text ?? ""), settings.tls ?? .init(), within: timeout ?? settings.timeout)
        if let response = Self.response(received.bytes), !received.isCut { return response }
        throw received.error ?? AdministrationError("no response in HTTP")
    }

    /// Returns the expiry of the certificate that the port presents, in seconds since 1970, whether or not it is
    /// trusted.
    package func certificateExpiry() async throws -> Int {
        var tls: EtcdClient.TLS = settings.tls ?? .init()
        tls.unsafeSkipsVerification = true
        let received: Received = try await exchange("GET /version HTTP/1.0\r\n\r\n", tls, within: settings.timeout)
        if let expiry = received.expiry { return expiry }
        throw received.error ?? AdministrationError("no certificate")
    }

    /// Returns the earliest expiry of the certificates in a PEM file, in seconds since 1970.
    package static func expiry(ofFile path: String) throws -> Int? {
        try NIOSSLCertificate.all(inFile: path).map(\.notValidAfter).min()
    }

    private static func response(_ bytes: [UInt8]) -> Response? {
        guard bytes.starts(with: "HTTP/1.".utf8), let gap = bytes.firstRange(of: Array("\r\n\r\n".utf8)),
            let status = Int(String(decoding: bytes.dropFirst(9).prefix(3), as: UTF8.self))
        else { return nil }
        return Response(status: status, body: Array(bytes[gap.upperBound...]))
    }

    /// Returns a closure that adds the TLS handlers to a channel, or nil for an endpoint without TLS.
    func security(_ tls: EtcdClient.TLS, offering protocols: [String]) throws -> (
        @Sendable (any Channel) throws -> Void
    )? {
        guard isSecure else { return nil }
        let handshake: Handshake = try tls.handshake(offering: protocols, logger: Self.logger)
        let socketName: Substring? = url.host.split(separator: "/").last?.prefix { $0 != ":" }
        let host: String = tls.serverName ?? (url.isUnixSocket ? String(socketName ?? "") : url.host)
        return { try handshake($0, host) }
    }

    private func exchange(_ request: String, _ tls: EtcdClient.TLS, within timeout: Duration) async throws -> Received {
        let secure = try security(tls, offering: [])
        let loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.next()
        let prepare: @Sendable (any Channel) -> EventLoopFuture<Void> = { channel in
            loop.makeCompletedFuture {
                try secure?(channel)
                try channel.pipeline.syncOperations.addHandler(Reader(request, timeout: TimeAmount(timeout), on: loop))
            }
        }
        // This runs on the event loop, so that the handler that reads the response is found in the pipeline before the
        // connection can close.
        return try await loop.flatSubmit { () -> EventLoopFuture<Received> in
            let bootstrap: ClientBootstrap = ClientBootstrap(group: loop).connectTimeout(TimeAmount(settings.timeout))
            // The connection is made in the same way as the client's gRPC connections, which are known to reach the
            // member.
            let connected: EventLoopFuture<any Channel> =
                url.isUnixSocket
                ? bootstrap.channelInitializer(prepare).connect(unixDomainSocketPath: url.host)
                : bootstrap.dial(url.host, port: url.port, on: loop, for: .grpc, prepare: prepare)
            return connected.flatMapThrowing { try $0.pipeline.syncOperations.handler(type: Reader.self).result }
                .flatMap { $0.futureResult }
        }.get()
    }

    private struct Received: Sendable {
        var bytes: [UInt8] = []
        var expiry: Int?
        var error: (any Error)?
        /// Whether this client has closed the connection, after a timeout or an oversized response.
        var isCut: Bool = false
    }

    /// Sends the request, and collects all that arrives until the connection ends.
    private final class Reader: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        typealias OutboundOut = ByteBuffer

        let result: EventLoopPromise<Received>
        private let request: String
        private let timeout: TimeAmount
        private var timer: Scheduled<Void>?
        private var received: Received = Received()

        init(_ request: String, timeout: TimeAmount, on eventLoop: any EventLoop) {
            self.request = request
            self.timeout = timeout
            result = eventLoop.makePromise()
        }

        func handlerAdded(context: ChannelHandlerContext) {
            timer = context.eventLoop.assumeIsolated().scheduleTask(in: timeout) {
                self.cut("context deadline exceeded", context)
            }
        }

        func channelActive(context: ChannelHandlerContext) {
            noteCertificate(context)
            context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: request)), promise: nil)
        }

        func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) { noteCertificate(context) }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            noteCertificate(context)
            received.bytes += unwrapInboundIn(data).readableBytesView
            if received.bytes.count > MemberHTTP.largestResponse { cut("the response is too large", context) }
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) {
            noteCertificate(context)
            received.error = received.error ?? error
            context.close(promise: nil)
        }

        func handlerRemoved(context: ChannelHandlerContext) {
            timer?.cancel()
            result.succeed(received)
        }

        private func cut(_ reason: String, _ context: ChannelHandlerContext) {
            received.error = AdministrationError(reason)
            received.isCut = true
            // The result is delivered first, because TLS may wait for the peer before it closes the connection.
            result.succeed(received)
            context.close(promise: nil)
        }

        private func noteCertificate(_ context: ChannelHandlerContext) {
            guard received.expiry == nil else { return }
            received.expiry = (try? context.pipeline.syncOperations.nioSSL_peerCertificate())?.notValidAfter
        }
    }
}
