internal import AsyncHTTPClient
internal import Dispatch
internal import FoundationEssentials
internal import Glibc
internal import Logging
internal import MartletConnections
internal import MartletOperations
internal import MartletPlatformLinux
internal import MartletTLS
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import Synchronization

/// The error for a request that did not get a complete response.
struct HTTPFailure: Error, CustomStringConvertible {
    /// The part of the response that has arrived. Its status is 0 if nothing has.
    let partial: HTTPAnswer
    let description: String
}

/// Sends single HTTP/1.1 requests, and cancels a request whose connection stalls. Its methods block, and are
/// thread-safe.
package final class HTTPTransport: Sendable {
    /// A request body is written in pieces of this size, so that its progress can be observed. The kernel buffers about
    /// the same amount of unsent data.
    private static let pieceBytes: Int = 128 << 10

    /// The HTTP client for one host. Each host needs its own, because AsyncHTTPClient has no hook for a custom resolver
    /// and no list of hosts that bypass its proxy. It can only be given a fixed address.
    private final class Route: Sendable {
        let client: HTTPClient
        let expiry: ContinuousClock.Instant = .now + .seconds(60)

        /// Creates the client for the host of `request`, which connects directly or through the process's proxy.
        /// - Parameter tls: nil for a host without TLS.
        init(for request: HTTPClient.Request, _ options: HTTPClient.Configuration, tls: ClientTLS?) throws {
            var options: HTTPClient.Configuration = options
            let host = request.host.filter { !"[]".contains($0) }
            let port = request.port
            // The certificate files are loaded now. A connection that had to wait for the files would pass undecrypted
            // bytes to the HTTP decoder.
            try tls?.ready(on: MultiThreadedEventLoopGroup.singleton.next()).wait()
            // AsyncHTTPClient sends no request on a connection before this initializer has succeeded.
            options.http1_1ConnectionDebugInitializer = { HTTPTransport.prepare($0, to: host, tls: tls) }
            if tls != nil, let proxy = ForwardProxy.fromEnvironment, try proxy.carries(.https, to: host, port: port) {
                options.proxy = .server(
                    host: try ClientBootstrap.address(of: proxy.host, accepting: proxy.port), port: proxy.port,
                    authorization: proxy.credentials.map { .basic(credentials: $0) })
            } else {
                options.dnsOverride[host] = try ClientBootstrap.address(of: host, accepting: port)
            }
            client = HTTPClient(eventLoopGroupProvider: .singleton, configuration: options)
        }

        // The last reference can end on any thread, and an event loop must not wait. The client keeps itself alive
        // until it has closed its connections.
        deinit { client.shutdown { _ in } }
    }

    private let options: HTTPClient.Configuration
    private let tls: ClientTLS
    private let routes: Mutex<[String: Route]> = Mutex([:])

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
        // Redirects are not followed, because they would send the credentials' token to another host.
        var options: HTTPClient.Configuration = HTTPClient.Configuration(
            redirectConfiguration: .disallow, timeout: HTTPClient.Configuration.Timeout(connect: .seconds(10)))
        options.connectionPool.retryConnectionEstablishment = false
        // AWS closes a connection after about 20 idle seconds. HTTP/2 is off, because a stalled HTTP/2 connection would
        // be kept and used again.
        options.connectionPool.idleTimeout = .seconds(10)
        options.httpVersion = .http1Only
        self.options = options
    }

    /// Sets up a connection that AsyncHTTPClient has opened, directly or through a proxy's tunnel, and adds TLS to it.
    private static func prepare(_ channel: any Channel, to host: String, tls: ClientTLS?) -> EventLoopFuture<Void> {
        // Without `TCP_NOTSENT_LOWAT` the kernel buffers megabytes at once, and a slow upload looks stalled while it
        // sends them.
        let unsent: NIOBSDSocket.Option = NIOBSDSocket.Option(rawValue: TCP_NOTSENT_LOWAT)
        let tuned: EventLoopFuture<Void> =
            channel.setOption(.tcpOption(unsent), value: SocketOptionValue(pieceBytes)).recover { _ in }
        guard let tls else { return tuned }
        let verified: EventLoopPromise<Void> = channel.eventLoop.makePromise()
        channel.closeFuture.whenComplete { _ in verified.fail(ChannelError.eof) }
        do { try tls.install(on: channel, host: host, verified: verified) } catch { verified.fail(error) }
        return verified.futureResult.flatMapErrorThrowing { error in
            channel.close(promise: nil)
            throw error
        }
    }

    /// Rewrites an `https` request as `http`, so that ``prepare(_:to:tls:)`` can add our own ``ClientTLS`` to the
    /// connection. AsyncHTTPClient's TLS is avoided because it accepts a certificate for the socket's IP address under
    /// any host name, and takes no custom verifier.
    private static func withoutTLS(_ request: HTTPClient.Request) throws -> HTTPClient.Request {
        let rest: Substring = request.url.absoluteString.dropFirst("https://".count)
        let authority: Substring = rest.prefix { !"/?#".contains($0) }
        let port: String = request.url.port == nil ? ":\(request.port)" : ""
        var headers: HTTPHeaders = request.headers
        if !headers.contains(name: "host") { headers.add(name: "host", value: String(authority)) }
        return try HTTPClient.Request(
            url: "http://\(authority)\(port)\(rest[authority.endIndex...])", method: request.method, headers: headers,
            body: request.body)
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
        let exchange: Exchange = Exchange(answerBytes: answerBytes)
        do {
            let request: HTTPClient.Request = try HTTPClient.Request(
                url: url, method: method, headers: HTTPHeaders(headers.sorted(by: <).map { ($0, $1) }),
                body: Self.body(body))
            let origin: String = "\(request.scheme)://\(request.host):\(request.port)"
            let known: Route? = routes.withLock { $0[origin] }.flatMap { $0.expiry > .now ? $0 : nil }
            let route: Route = try known ?? Route(for: request, options, tls: request.useTLS ? tls : nil)
            // After a failure without a response, the cached client for this host is dropped, so that the host's name
            // is resolved again.
            defer { withExtendedLifetime(route) { routes.withLock { $0[origin] = exchange.hasHead ? route : nil } } }
            exchange.noteProgress()
            let task: HTTPClient.Task<Void> = route.client.execute(
                request: request.useTLS ? try Self.withoutTLS(request) : request, delegate: exchange)
            let start: ContinuousClock.Instant = .now
            let ended = DispatchSemaphore(value: 0)
            task.futureResult.whenComplete { _ in ended.signal() }
            while ended.wait(timeout: .now() + .milliseconds(250)) == .timedOut {
                let isSilent: Bool = .now - exchange.lastProgress >= silence
                guard isSilent || .now - start >= limit else { continue }
                task.cancel()
                throw OperationError(
                    isSilent
                        ? "the connection is silent for \(silence.components.seconds) s"
                        : "the request takes more than \(limit.components.seconds) s")
            }
            try task.wait()
            return exchange.answer
        } catch {
            // The long description would quote an invalid header, which may be a secret.
            let reason: String = (error as? HTTPClientError)?.shortDescription ?? "\(error)"
            throw HTTPFailure(partial: exchange.answer, description: reason)
        }
    }

    private static func body(_ bytes: [UInt8]) -> HTTPClient.Body? {
        guard !bytes.isEmpty else { return nil }
        let whole: ByteBuffer = ByteBuffer(bytes: bytes)
        return .stream(contentLength: Int64(bytes.count)) { write(whole, to: $0) }
    }

    private static func write(_ bytes: ByteBuffer, to writer: HTTPClient.Body.StreamWriter) -> EventLoopFuture<Void> {
        var remaining: ByteBuffer = bytes
        guard bytes.readableBytes > pieceBytes, let piece = remaining.readSlice(length: pieceBytes) else {
            return writer.write(.byteBuffer(bytes))
        }
        return writer.write(.byteBuffer(piece)).flatMap { [remaining] in write(remaining, to: writer) }
    }
}

/// Collects the response to one request, and records when bytes last moved in either direction.
private final class Exchange: HTTPClientResponseDelegate {
    typealias Response = Void

    private let answerBytes: Int
    private let received: Mutex<HTTPAnswer> = Mutex(HTTPAnswer())
    private let progress: Mutex<ContinuousClock.Instant> = Mutex(.now)

    var answer: HTTPAnswer { received.withLock { $0 } }
    var hasHead: Bool { answer.status != 0 }
    var lastProgress: ContinuousClock.Instant { progress.withLock { $0 } }

    init(answerBytes: Int) { self.answerBytes = answerBytes }

    func noteProgress() { progress.withLock { $0 = .now } }

    func didSendRequestPart(task: HTTPClient.Task<Void>, _ part: IOData) { noteProgress() }

    func didReceiveHead(task: HTTPClient.Task<Void>, _ head: HTTPResponseHead) -> EventLoopFuture<Void> {
        noteProgress()
        let announced: Int = head.headers.first(name: "content-length").flatMap { Int($0) } ?? 0
        received.withLock { answer in
            answer.status = head.status.code
            answer.headers = head.headers
            answer.body.reserveCapacity(min(announced, answerBytes))
        }
        return task.eventLoop.makeSucceededVoidFuture()
    }

    func didReceiveBodyPart(task: HTTPClient.Task<Void>, _ buffer: ByteBuffer) -> EventLoopFuture<Void> {
        noteProgress()
        let fits: Bool = received.withLock { answer in
            guard answer.body.count + buffer.readableBytes <= answerBytes else { return false }
            answer.body.append(contentsOf: buffer.readableBytesView)
            return true
        }
        guard !fits else { return task.eventLoop.makeSucceededVoidFuture() }
        return task.eventLoop.makeFailedFuture(OperationError("the answer has more than \(answerBytes) bytes"))
    }

    func didFinishRequest(task: HTTPClient.Task<Void>) {}
}
