internal import Base
internal import Logging
package import MartletClient
internal import MartletConnections
internal import MartletTLSCore
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import NIOSSL

/// A minimal HTTP client for one member's endpoints outside gRPC, such as `/metrics`. It uses the TLS settings of an
/// `EtcdClient`.
package struct MemberHTTP: Sendable {
    package struct Response: Sendable {
        package var status: Int
        package var body: [UInt8]
    }

    /// The maximum size of a response's body, in bytes.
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
        var call: HTTPCall = makeCall(target, within: timeout ?? settings.timeout)
        call.method = HTTPMethod(rawValue: method)
        if let token { call.headers.add(name: "Authorization", value: token) }
        if let body {
            call.headers.add(name: "Content-Type", value: body.type)
            call.body = body.text
        }
        let response: HTTPCall.Response = try await perform(call, settings.tls ?? .init())
        return Response(status: response.status, body: response.body)
    }

    /// Returns the expiry of the certificate that the port presents, in seconds since 1970, whether or not it is
    /// trusted.
    package func certificateExpiry() async throws -> Int {
        var tls: EtcdClient.TLS = settings.tls ?? .init()
        tls.unsafeSkipsVerification = true
        let expiry: EventLoopPromise<Int> = MultiThreadedEventLoopGroup.singleton.next().makePromise()
        // A promise keeps its first result, so the failures below count only if no certificate has been seen.
        do {
            _ = try await perform(makeCall("/version", within: settings.timeout), tls, reportingExpiryTo: expiry)
            expiry.fail(AdministrationError("no certificate"))
        } catch {
            expiry.fail(error)
        }
        return try await expiry.futureResult.get()
    }

    /// Returns the earliest expiry of the certificates in a PEM file, in seconds since 1970.
    package static func expiry(ofFile path: String) throws -> Int? {
        try NIOSSLCertificate.all(inFile: path).map(\.notValidAfter).min()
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

    private func makeCall(_ target: String, within timeout: Duration) -> HTTPCall {
        var call = HTTPCall(target, timeout: TimeAmount(timeout), maxBodyBytes: Self.largestResponse)
        call.connectTimeout = TimeAmount(settings.timeout)
        call.timeoutIncludesConnecting = true
        // Members restrict the host names that web pages may use. This header, which no page's script can set, exempts
        // the request from that check.
        call.headers.add(name: "Sec-Martlet-Tool", value: "1")
        return call
    }

    private func perform(
        _ call: HTTPCall, _ tls: EtcdClient.TLS, reportingExpiryTo expiry: EventLoopPromise<Int>? = nil
    ) async throws -> HTTPCall.Response {
        let secure = try security(tls, offering: [])
        let loop: any EventLoop = expiry?.futureResult.eventLoop ?? MultiThreadedEventLoopGroup.singleton.next()
        // The connection is made in the same way as the client's gRPC connections, which are known to reach the member.
        let response: EventLoopFuture<HTTPCall.Response> = call.send(to: url, for: .grpc, on: loop) { channel in
            loop.makeCompletedFuture {
                try secure?(channel)
                if let expiry { try channel.pipeline.syncOperations.addHandler(ExpiryReader(expiry)) }
            }
        }
        do {
            return try await response.get()
        } catch let failure as HTTPCall.Failure {
            throw AdministrationError(failure.description)
        }
    }

    /// Reports the expiry of the server's certificate as soon as TLS has it, even if the handshake then fails.
    /// The event that ends the handshake does not always get past `HandshakeGuard`, so it looks at every occasion.
    private final class ExpiryReader: ChannelInboundHandler {
        typealias InboundIn = NIOAny

        private let expiry: EventLoopPromise<Int>

        init(_ expiry: EventLoopPromise<Int>) { self.expiry = expiry }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            noteCertificate(context)
            context.fireChannelRead(data)
        }

        func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
            noteCertificate(context)
            context.fireUserInboundEventTriggered(event)
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) {
            noteCertificate(context)
            context.fireErrorCaught(error)
        }

        private func noteCertificate(_ context: ChannelHandlerContext) {
            guard let certificate = try? context.pipeline.syncOperations.nioSSL_peerCertificate() else { return }
            expiry.succeed(certificate.notValidAfter)
        }
    }
}
