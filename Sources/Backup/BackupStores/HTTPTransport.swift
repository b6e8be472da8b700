internal import Dispatch
internal import FoundationEssentials
internal import Logging
internal import MartletConnections
internal import MartletOperations
internal import MartletPlatformLinux
internal import MartletTLS
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import NIOSSL
internal import Synchronization

/// The error for a request that did not get a complete response.
struct HTTPFailure: Error, CustomStringConvertible {
    /// The part of the response that has arrived. Its status is 0 if nothing has.
    let partial: HTTPAnswer
    let description: String
}

/// Sends single HTTP/1.1 requests, and cancels a request whose connection stalls. Its methods block, and are
/// thread-safe. It follows no redirect, which would send the credentials' token to another host.
package final class HTTPTransport: Sendable {
    private static let connectTimeout: TimeAmount = .seconds(10)

    private let tls: ClientTLS
    private let idle: KeptConnections = KeptConnections()

    /// Creates a transport that trusts the CAs that `environment` names, or else those of the system.
    /// - Parameter usesTLS: whether any request will use TLS. If not, the machine needs no CA certificates.
    init(environment: [String: String], usesTLS: Bool) throws {
        var settings: TLSSettings = TLSSettings()
        settings.trustedCAFile = environment["AWS_CA_BUNDLE"] ?? ""
        let system: SystemAuthorities = SystemAuthorities(disk: LinuxDisk(), environment: environment)
        if usesTLS, settings.trustedCAFile.isEmpty, try system.certificates().isEmpty {
            throw OperationError("the system has no CAs: install them, or set SSL_CERT_FILE or AWS_CA_BUNDLE")
        }
        let logger: Logger = Logger(label: "backup") { _ in SwiftLogNoOpLogHandler() }
        do throws(TLSSetupError) {
            tls = try ClientTLS(settings, offering: ["http/1.1"], disk: LinuxDisk(), system: system, logger: logger)
        } catch {
            let reason: String = error.description.replacing(" (--\(settings.flags.authorities))", with: "")
            throw OperationError("AWS_CA_BUNDLE: cannot read certificates: \(reason)")
        }
    }

    /// Sends one request, and returns the complete response.
    /// - Parameters:
    ///   - silence: the longest time in which no byte is sent or received.
    ///   - limit: the timeout of the whole request.
    ///   - answerBytes: the maximum size of the response's body.
    func send(
        _ method: HTTPMethod, _ url: String, headers: [String: String], body: [UInt8], silence: Duration,
        limit: Duration, answerBytes: Int
    ) throws(HTTPFailure) -> HTTPAnswer {
        // The error leaves out the URL, which may hold a secret.
        guard let (origin, parts) = HTTPEndpoint.split(url) else {
            throw HTTPFailure(partial: HTTPAnswer(), description: "the URL is not one of HTTP")
        }
        let path: String = parts.percentEncodedPath.isEmpty ? "/" : parts.percentEncodedPath
        var head: HTTPRequestHead = HTTPRequestHead(
            version: .http1_1, method: method, uri: path + (parts.percentEncodedQuery.map { "?" + $0 } ?? ""),
            headers: HTTPHeaders(headers.sorted(by: <).map { ($0, $1) }))
        if !head.headers.contains(name: "host") { head.headers.add(name: "host", value: origin.host) }
        if !body.isEmpty || method == .PUT || method == .POST {
            head.headers.replaceOrAdd(name: "content-length", value: "\(body.count)")
        }
        let exchange: HTTPExchange = HTTPExchange(head: head, body: body, answerBytes: answerBytes)
        let opened: EventLoopFuture<KeptConnections.Connection> =
            idle.take(to: origin.url).map { $0.channel.eventLoop.makeSucceededFuture($0) }
            ?? connect(to: parts, usesTLS: origin.scheme == "https")
        do {
            let ended: EventLoopFuture<Void> = opened.flatMap { $0.channel.writeAndFlush(exchange) }
            try Self.wait(for: ended, of: exchange, silence: silence, limit: limit)
            let connection: KeptConnections.Connection = try opened.wait()
            if exchange.state.withLock({ $0.isConnectionReusable }) {
                idle.keep(connection, to: origin.url)
            } else {
                connection.channel.close(promise: nil)
            }
            return exchange.state.withLock { $0.answer }
        } catch {
            let partial: HTTPAnswer = exchange.state.withLock { state in
                state.isAbandoned = true
                return state.answer
            }
            opened.whenSuccess { $0.channel.close(promise: nil) }
            // A firewall that has forgotten this connection has probably forgotten the idle ones too.
            if partial.status == 0 { idle.closeAll(to: origin.url) }
            throw HTTPFailure(partial: partial, description: Self.text(of: error))
        }
    }

    private static func text(of error: any Error) -> String {
        switch error {
        case NIOSSLError.uncleanShutdown, HTTPParserError.invalidEOFState: "the connection was cut"
        case is HTTPParserError: "the answer is not HTTP"
        default: NetworkErrorText.text(error)
        }
    }

    /// Opens a connection, directly or through the process's proxy. With TLS, the future succeeds only after the server
    /// has passed the checks, so that no other server sees a signed request.
    private func connect(to url: URLComponents, usesTLS: Bool) -> EventLoopFuture<KeptConnections.Connection> {
        let loop: any EventLoop = MultiThreadedEventLoopGroup.singleton.next()
        let host: String = url.host?.filter { !"[]".contains($0) } ?? ""
        let port: Int = url.port ?? (usesTLS ? 443 : 80)
        // The certificate files are loaded first, because the event loop must not wait for the disk.
        let ready: EventLoopFuture<Void> = usesTLS ? tls.ready(on: loop) : loop.makeSucceededVoidFuture()
        return ready.flatMap {
            ClientBootstrap(group: loop).connectTimeout(Self.connectTimeout)
                .dial(host, port: port, on: loop, for: usesTLS ? .https : nil)
        }.flatMap { [tls] (channel: any Channel) -> EventLoopFuture<KeptConnections.Connection> in
            // Otherwise the kernel buffers megabytes at once, and a slow upload looks stalled while it sends them.
            channel.limitUnsentBytes()
            let verified: EventLoopPromise<Void> = loop.makePromise()
            channel.closeFuture.whenComplete { _ in verified.fail(ChannelError.eof) }
            do {
                if usesTLS { try tls.install(on: channel, host: host, verified: verified) } else { verified.succeed() }
            } catch {
                verified.fail(error)
            }
            return verified.futureResult.flatMapThrowing {
                try channel.pipeline.syncOperations.addHTTPClientHandlers()
                try channel.pipeline.syncOperations.addHandler(HTTPExchangeHandler())
                return KeptConnections.Connection(channel: channel)
            }.flatMapErrorThrowing { error in
                channel.close(promise: nil)
                throw error
            }
        }
    }

    /// Blocks until the exchange has ended.
    /// - Throws: the exchange's error, or an `OperationError` as soon as it is silent or slow for too long.
    private static func wait(
        for end: EventLoopFuture<Void>, of exchange: HTTPExchange, silence: Duration, limit: Duration
    ) throws {
        let start: ContinuousClock.Instant = .now
        let ended = DispatchSemaphore(value: 0)
        end.whenComplete { _ in ended.signal() }
        while ended.wait(timeout: .now() + .milliseconds(250)) == .timedOut {
            if .now - exchange.state.withLock({ $0.lastProgress }) >= silence {
                throw OperationError("the connection is silent for \(silence.components.seconds) s")
            }
            if .now - start >= limit {
                throw OperationError("the request takes more than \(limit.components.seconds) s")
            }
        }
        try end.wait()
    }
}
