internal import Base
package import Logging
internal import MartletAdmission
package import MartletConnections
internal import MartletHTTP2
internal import MartletMemberCore
package import MartletTLS
public import NIOCore
internal import NIOPosix
package import Platform
internal import Synchronization
public import Tracing

/// Serves a member's clients. It serves gRPC and HTTP on the client addresses, on one port or on separate ones, and
/// metrics and health checks on further addresses.
///
/// ```swift
/// let server = ClientServer(
///     configuration: .init(), member: member, group: group,
///     authentication: Authentication(passwords: LinuxPasswords()), processStatistics: { .current() }, logger: logger)
/// try await server.serveClients(at: .tcp(host: "127.0.0.1", port: 2379))
/// …
/// await server.shutdown(drain: .seconds(5))
/// ```
public final class ClientServer: Sendable {
    public struct Configuration: Sendable {
        /// The maximum size of an encoded raft request. A client's gRPC message may be 512 KiB larger.
        public var maxRequestBytes = 1_572_864
        /// The maximum number of concurrent streams on one HTTP/2 connection, or zero for no limit.
        public var maxConcurrentStreams = UInt32.max
        /// The maximum number of operations in one list of a transaction.
        public var maxTxnOperations = 128
        /// Memory, in bytes, for the requests and responses of all clients together.
        public var clientMemory = ClientLimits.defaultBudget
        /// Interval of progress notifications for watchers without events, if their clients request them.
        public var watchProgressInterval = Duration.seconds(600)
        /// The minimum time that a client must leave between two keepalive pings.
        public var keepaliveMinTime = Duration.seconds(5)
        /// The idle time after which the server pings a client, or zero to send no pings.
        public var keepaliveInterval = Duration.seconds(7200)
        /// How long the server waits for the response to a ping, or zero for no timeout.
        public var keepaliveTimeout = Duration.seconds(20)
        /// Calls that take longer than this are logged.
        public var slowCall = Duration.milliseconds(300)
        /// Whether metrics include the durations of unary calls.
        public var measuresCalls = false
        /// The tracer that records a span for each unary call. A write also gets a child span for each of its stages,
        /// such as the disk sync, if the member reports their times.
        public var tracer: (any Tracer)?
        /// The callback that receives the audit log's lines, or nil to turn the audit log off.
        package var audit: AuditRecorder.Output?
        /// Returns the CPU time of each thread for `/debug/pprof/`. If this is nil, that page is not served.
        package var threads: (@Sendable () -> [ThreadUsage])?
        /// The timeout of the requests that the HTTP endpoints make to the member.
        public var requestTimeout = Duration.seconds(7)
        /// The origins of foreign web pages that may call the server. `*` allows all origins.
        public var corsOrigins: [String] = []
        /// The host names under which HTTP is served without TLS; `*` allows all. If the list is empty, only requests
        /// from web pages are restricted. Those must address the server by IP address, as `localhost`, or by a host in
        /// the member's advertised URLs.
        public var allowedHosts: [String] = []
        /// The hosts of the member's advertised URLs.
        package var advertisedNames: [String] = []
        /// Whether etcd's API is served as JSON, below `/v3/`.
        public var hasGateway = true
        /// The web console, or nil to serve none. The console needs the gateway.
        package var console: Console?
        /// Fetches status reports from the other members for the `peer_connections` health check. If this is nil, the
        /// check behaves as if no other member answered.
        package var collectReports: Console.PeerReportFetcher?
        package var tlsFiles: TLSFileReports = TLSFileReports()
        /// Whether other processes may listen on the same ports.
        public var reusesPorts = false
        /// The version of etcd's API that `/version` and the metrics report.
        public var serverVersion = "3.7.1"

        public init() {}
    }

    private let reusesPorts: Bool
    private let group: any EventLoopGroup
    private let member: any MemberHandle
    private let limit: ConnectionLimit
    private let clientEndpoints: HTTPEndpoints
    private let metricsEndpoints: HTTPEndpoints
    private let services: ServiceSet
    private let logins: Logins
    private let grpc: GRPCServer
    /// The listeners that serve only HTTP/1.1.
    private let plainListeners = Mutex<[any Channel]>([])

    /// - Parameters:
    ///   - group: the event loops that serve the clients. The server does not shut them down.
    ///   - limit: the limit on the connections of all listeners together, or nil for as many as the system allows.
    ///   - authentication: how clients log in, once authentication is switched on.
    ///   - processStatistics: reads the metrics of the process for `/metrics`.
    package init(
        configuration: Configuration, member: any MemberHandle, group: any EventLoopGroup,
        limit: ConnectionLimit? = nil, authentication: Authentication,
        processStatistics: @escaping @Sendable () -> ProcessStatistics, logger: Logger
    ) {
        let limit = limit ?? ConnectionLimit(maximum: .max)
        self.limit = limit
        self.group = group
        self.member = member
        reusesPorts = configuration.reusesPorts
        let record = HealthRecord()
        let access = AccessControl(
            hosts: configuration.allowedHosts, origins: configuration.corsOrigins,
            advertisedNames: configuration.advertisedNames)
        func endpoints(_ scope: HTTPEndpoints.Scope) -> HTTPEndpoints {
            HTTPEndpoints(
                scope: scope, hasGateway: configuration.hasGateway, console: configuration.console,
                serverVersion: configuration.serverVersion, record: record, processStatistics: processStatistics,
                threads: configuration.threads, tlsFiles: configuration.tlsFiles,
                collectReports: configuration.collectReports,
                logger: logger)
        }
        let memory = MemoryBudget(limit: configuration.memoryLimit)
        let clientEndpoints = endpoints(.client(access))
        self.clientEndpoints = clientEndpoints
        metricsEndpoints = endpoints(.metrics)
        let logins = Logins(authentication)
        self.logins = logins
        logins.passwords.start()
        // Start the threads that read long ranges now. NIO traps if it cannot create a thread, and that must not happen
        // later, when a client first asks for a long range.
        _ = rangeReaders
        let services = ServiceSet(
            group: group, member: member, limits: configuration.limits(memory),
            gatewayLimits: configuration.hasGateway ? configuration.gatewayLimits(memory) : nil, logins: logins,
            logger: logger)
        self.services = services
        grpc = GRPCServer(
            group: group, configuration: configuration.http2(memory), limit: limit,
            http1: { channel in
                try HTTP1Handler.install(on: channel, services.routes(of: channel.eventLoop, clientEndpoints))
            },
            makeService: {
                HTTP2Services(grpc: services.service(of: $0), routes: services.routes(of: $0, clientEndpoints))
            })
    }

    /// The ALPN protocols of a client listener, in order of preference. HTTP/2 comes first because proxies offer both
    /// protocols, and send gRPC over whichever is chosen.
    public static let clientProtocols = ["h2", "http/1.1"]
    /// The ALPN protocols of a listener that serves only gRPC.
    public static let grpcProtocols = ["h2"]
    /// The ALPN protocols of a listener that serves only HTTP/1.1.
    public static let plainProtocols = ["http/1.1"]

    /// Listens for clients, all protocols on one port.
    /// - Parameters:
    ///   - tls: the TLS settings, or nil for plain connections. Their ALPN protocols must be ``clientProtocols``, or
    ///     ``grpcProtocols`` to serve only gRPC.
    ///   - acceptsPlain: whether connections without TLS are accepted although `tls` is given.
    ///   - servesHTTP: false for gRPC alone: connections that speak HTTP/1.1 are closed.
    /// - Returns: the address, with the chosen port when 0 was requested.
    @discardableResult
    package func serveClients(
        at address: ListenAddress, tls: ServerTLS? = nil, acceptsPlain: Bool = false, servesHTTP: Bool = true
    ) async throws(ListenError) -> SocketAddress? {
        let secure: @Sendable (any Channel) throws -> Void = { [member] channel in
            if !member.currentState.hasCaughtUp {
                try channel.pipeline.syncOperations.addHandler(HandshakeDelay { member.currentState.hasCaughtUp })
            }
            try tls?.install(on: channel)
        }
        let security: GRPCServer.Security = tls == nil ? .plain : acceptsPlain ? .tlsOrPlain(secure) : .tls(secure)
        do {
            switch address {
            case .tcp(let host, let port):
                return try await grpc.bind(
                    host: Listener.address(of: host), port: port, security: security, servesHTTP: servesHTTP
                ).get().localAddress
            case .unix(let path):
                return try await grpc.bind(unixPath: path, security: security, servesHTTP: servesHTTP).get()
                    .localAddress
            }
        } catch {
            throw ListenError(address, error)
        }
    }

    /// Serves gRPC on a connection that another listener has accepted on one of this server's event loops. If the
    /// client does not speak HTTP/2, `http1` is called to set up the channel's pipeline. Call this on the channel's
    /// event loop.
    public func install(on channel: any Channel, http1: @escaping @Sendable (any Channel) throws -> Void) throws {
        try grpc.install(on: channel, http1: http1)
    }

    /// Listens for clients without gRPC, and serves all HTTP endpoints of a client address.
    /// - Parameter tls: the TLS settings, with ``plainProtocols`` for ALPN, or nil for plain connections.
    @discardableResult
    package func serveHTTP(
        at address: ListenAddress, tls: ServerTLS? = nil
    ) async throws(ListenError) -> SocketAddress? {
        try await serve(clientEndpoints, at: address, tls)
    }

    /// Listens for HTTP requests, and serves only metrics and health checks.
    /// - Parameter tls: the TLS settings, with ``plainProtocols`` for ALPN, or nil for plain connections.
    @discardableResult
    package func serveMetrics(
        at address: ListenAddress, tls: ServerTLS? = nil
    ) async throws(ListenError) -> SocketAddress? {
        try await serve(metricsEndpoints, at: address, tls)
    }

    private func serve(
        _ endpoints: HTTPEndpoints, at address: ListenAddress, _ tls: ServerTLS?
    ) async throws(ListenError) -> SocketAddress? {
        let listener = Listener(group: group, limit: limit)
        do {
            let channel = try await listener.bind(
                reusesPort: reusesPorts,
                accepted: { [services] channel in
                    try tls?.install(on: channel)
                    try HTTP1Handler.install(on: channel, services.routes(of: channel.eventLoop, endpoints))
                }
            ) { bootstrap in
                switch address {
                case .tcp(let host, let port): bootstrap.bind(address: Listener.address(of: host), port: port)
                case .unix(let path): bootstrap.bind(unixDomainSocketPath: path, cleanupExistingSocketFile: true)
                }
            }.get()
            plainListeners.withLock { $0.append(channel) }
            return channel.localAddress
        } catch {
            throw ListenError(address, error)
        }
    }

    /// Accepts no more connections and calls, lets open calls finish for up to `drain`, then closes all connections.
    public func shutdown(drain: Duration) async {
        let listeners = plainListeners.withLock { listeners in
            defer { listeners = [] }
            return listeners
        }
        // Closing a closed listener throws, which is harmless.
        for listener in listeners { try? await listener.close() }
        async let gateways: Void = services.drainGateways(drain)
        await grpc.shutdown(drain: TimeAmount(drain))
        await gateways
        await logins.passwords.shutdown()
    }

    /// Fails the calls that the member has left unanswered. Call this after the member has stopped. Otherwise each such
    /// call forms a retain cycle with its ``CallService``, which keeps the member in memory too.
    package func failPendingCalls() async { await services.failPendingCalls() }
}

extension ClientServer.Configuration {
    /// The number of bytes by which a gRPC message may exceed `maxRequestBytes`, to allow for its other fields.
    private static let messageOverhead = 512 << 10

    /// The memory budget in bytes that results from `clientMemory` and the size of the largest message.
    package var memoryLimit: Int {
        ClientLimits.budget(clientMemory, largestMessage: maxRequestBytes + Self.messageOverhead)
    }

    func limits(_ memory: MemoryBudget) -> CallLimits {
        var limits = CallLimits()
        limits.memory = memory
        limits.txnOperations = maxTxnOperations
        limits.slowCall = TimeAmount(slowCall)
        limits.measuresCalls = measuresCalls
        limits.tracer = tracer.map { CallTracer($0) }
        limits.observesCalls = true
        limits.audit = audit
        limits.watchProgressInterval = TimeAmount(watchProgressInterval)
        limits.fragmentBytes = maxRequestBytes + Self.messageOverhead
        limits.probeTimeout = TimeAmount(requestTimeout)
        return limits
    }

    func gatewayLimits(_ memory: MemoryBudget) -> Gateway.Limits {
        var limits = Gateway.Limits()
        limits.memory = memory
        limits.messageBytes = maxRequestBytes + Self.messageOverhead
        return limits
    }

    func http2(_ memory: MemoryBudget) -> HTTP2ServerConfiguration {
        // A century stands in for "never": no process runs that long, and the deadline cannot overflow the clock.
        let never = TimeAmount.hours(24 * 365 * 100)
        var http2 = HTTP2ServerConfiguration()
        http2.memory = memory
        http2.maxMessageBytes = maxRequestBytes + Self.messageOverhead
        http2.reusesPort = reusesPorts
        http2.tracesCalls = tracer != nil
        http2.maxConcurrentStreams = maxConcurrentStreams == 0 ? .max : maxConcurrentStreams
        http2.keepaliveMinTime = TimeAmount(keepaliveMinTime)
        // The keepalive interval is at least one second, as in grpc-go.
        http2.keepaliveInterval = keepaliveInterval == .zero ? never : TimeAmount(max(keepaliveInterval, .seconds(1)))
        http2.keepaliveTimeout = keepaliveTimeout == .zero ? never : TimeAmount(keepaliveTimeout)
        return http2
    }
}
