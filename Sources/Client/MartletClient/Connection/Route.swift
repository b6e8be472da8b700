internal import Base
internal import Logging
internal import NIOCore
internal import NIOPosix

#if os(Linux)
    internal import MartletDialing
    internal import MartletPOSIX
#endif

/// The settings that all connections to one endpoint share: its URL, TLS, forward proxy and event loop. Certificate
/// verification, SNI and `:authority` use the endpoint's name, whichever address is dialled.
struct Route: Sendable {
    let configuration: EtcdClient.Configuration
    let pingInterval: PingInterval
    let executor: LoopExecutor
    private let url: ServerURL
    private let handshake: Handshake?
    #if os(Linux)
        private let proxy: ForwardProxy?
    #endif

    init(
        to url: ServerURL, isSecure: Bool, _ configuration: EtcdClient.Configuration, pingInterval: PingInterval,
        logger: Logger
    ) throws {
        let loop: any EventLoop = (configuration.eventLoopGroup ?? MultiThreadedEventLoopGroup.singleton).next()
        guard ClientBootstrap(validatingGroup: loop) != nil else {
            throw ClientError(.configuration, "the event loops must be those of a MultiThreadedEventLoopGroup")
        }
        self.url = url
        self.configuration = configuration
        self.pingInterval = pingInterval
        executor = LoopExecutor.of(loop)
        let tls = configuration.tls ?? EtcdClient.TLS()
        handshake = isSecure ? try tls.handshake(offering: ["h2"], logger: logger) : nil
        #if os(Linux)
            let isDirect: Bool = url.isUnixSocket || configuration.resolver != nil
            proxy = try ForwardProxy.fromEnvironment.flatMap {
                try !isDirect && $0.carries(.grpc, to: url.host, port: url.port) ? $0 : nil
            }
        #endif
    }

    var isSecure: Bool { handshake != nil }

    /// The host and port to connect to: the forward proxy's if there is one, and otherwise the member's.
    private var target: (host: String, port: Int) {
        #if os(Linux)
            if let proxy { return (proxy.host, proxy.port) }
        #endif
        return (url.host, url.port)
    }

    /// The file name of a Unix socket, which has the form `host:port`.
    private var socketName: String? { url.isUnixSocket ? String(url.host.split(separator: "/").last ?? "") : nil }

    /// The value of the `:authority` header, percent-encoded (RFC 3986 section 3.2).
    var authority: String {
        let plain = "-._~!$&'()*+,;=:@[]0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz".utf8
        return (configuration.tls?.serverName ?? socketName ?? url.address).utf8.map {
            plain.contains($0) ? String(Unicode.Scalar($0)) : "%" + Hexadecimal.text([$0]).uppercased()
        }.joined()
    }

    /// Resolves the host that the client connects to.
    /// - Parameter reply: receives the addresses to dial. It is called once, on any thread.
    func lookUp(_ reply: @escaping @Sendable (Result<[String], any Error>) -> Void) {
        let host: String = target.host
        if url.isUnixSocket || IPAddress.isValid(host) { return reply(.success([host])) }
        if let resolver = configuration.resolver { return reply(Result { try resolver(host) }) }
        #if os(Linux)
            NameService.system.addresses.ask(host) { reply($0.mapError { $0 }) }
        #else
            // NIO hides the system's order of preference. IPv4 comes first, as the family that is less often broken.
            let resolver = NIORandomizedDNSResolver(loop: executor.loop)
            resolver.initiateAAAAQuery(host: host, port: 0).and(resolver.initiateAQuery(host: host, port: 0))
                .whenComplete { found in reply(found.map { ($1 + $0).compactMap(\.ipAddress) }) }
        #endif
    }

    /// Whether a lookup has shown that there is no such name, as opposed to a failure of the name servers.
    static func isUnknownHost(_ error: any Error) -> Bool {
        #if os(Linux)
            (error as? NameServiceError)?.isUnknownHost ?? false
        #else
            false
        #endif
    }

    /// Opens a connection.
    /// - Parameter address: an address that ``lookUp(_:)`` has returned.
    /// - Parameter prepare: adds the handlers to the channel, before it connects.
    func connect(to address: String, _ prepare: @escaping @Sendable (any Channel) throws -> Void) async throws
        -> any Channel
    {
        let remote: NIOCore.SocketAddress =
            url.isUnixSocket
            ? try .init(unixDomainSocketPath: address) : try .init(ipAddress: address, port: target.port)
        return try await ClientBootstrap(group: executor.loop).connectTimeout(TimeAmount(configuration.connectTimeout))
            .channelInitializer { channel in channel.eventLoop.makeCompletedFuture { try prepare(channel) } }
            .connect(to: remote).get()
    }

    /// Adds the handlers for TLS and for the proxy tunnel in front of the channel's existing handlers.
    func wrap(_ channel: any Channel) throws {
        let host = configuration.tls?.serverName ?? socketName.map { String($0.prefix { $0 != ":" }) } ?? url.host
        try handshake?(channel, host)
        #if os(Linux)
            try proxy?.tunnel(channel, to: url.host, port: url.port)
        #endif
    }
}
