internal import Base
public import Logging
internal import MartletAdmission
public import MartletConnections
internal import MartletHTTP2
internal import MartletMemberCore
package import MartletTLS
public import NIOCore
internal import NIOPosix
public import Platform
internal import Synchronization
public import Tracing

/// Serves a member's clients: gRPC and HTTP on the client addresses, together or apart, metrics and health on further
/// ones.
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
        /// The largest encoded raft request; the largest message of a client may have 512 KiB more.
        public var maxRequestBytes = 1_572_864
        /// Zero for no limit.
        public var maxConcurrentStreams = UInt32.max
        /// Operations in one list of a transaction.
        public var maxTxnOperations = 128
        /// Memory, in bytes, for the requests and responses of all clients together.
        public var clientMemory = ClientLimits.defaultBudget
        /// Interval of progress notifications for watchers without events, if their clients request them.
        public var watchProgressInterval = Duration.seconds(600)
        /// Shortest time between two pings of a client.
        public var keepaliveMinTime = Duration.seconds(5)
        /// Idle time before the server pings; zero for never.
        public var keepaliveInterval = Duration.seconds(7200)
        /// Timeout for the response to a ping; zero for none.
        public var keepaliveTimeout = Duration.seconds(20)
        /// Slower calls are logged.
        public var slowCall = Duration.milliseconds(300)
        /// Whether metrics include the durations of unary calls.
        public var measuresCalls = false
        /// Gets a span of each unary call, with one for each stage of a change if the member reports these.
        public var tracer: (any Tracer)?
        /// Takes the lines of the audit log; nil for none.
        package var audit: AuditRecorder.Output?
        /// Serves the processor time of these threads at `/debug/pprof/`; nil: there is no such page.
        public var threads: (@Sendable () -> [ThreadUsage])?
        /// Timeout of the HTTP endpoints' requests to the member.
        public var requestTimeout = Duration.seconds(7)
        /// The origins of other pages than the server's own that may call it; `*` for all.
        public var corsOrigins: [String] = []
        /// The only names under which HTTP is served without TLS; `*` for all. If it is empty, only pages are limited:
        /// to addresses, `localhost` and the advertised names.
        public var allowedHosts: [String] = []
        /// The hosts of the member's advertised URLs.
        package var advertisedNames: [String] = []
        /// Whether etcd's API is served as JSON, below `/v3/`.
        public var hasGateway = true
        /// Needs the gateway.
        package var console: Console?
        /// For the check `peer_connections`; nil: no other member answers.
        package var survey: Console.Survey?
        package var tlsFiles: TLSFileReports = TLSFileReports()
        /// Whether other processes may listen on the same ports.
        public var reusesPorts = false
        /// The version of etcd's API, as `/version` and the metrics name it.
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
    /// Listeners for HTTP/1.1 alone.
    private let plainListeners = Mutex<[any Channel]>([])

    /// - Parameters:
    ///   - group: the event loops that serve; not shut down by the server.
    ///   - limit: counts the connections of all listeners; nil: as many as the system allows.
    ///   - authentication: how clients log in, once authentication is switched on.
    ///   - processStatistics: reads the metrics of the process for `/metrics`.
    public init(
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
                threads: configuration.threads, tlsFiles: configuration.tlsFiles, survey: configuration.survey,
                logger: logger)
        }
        let memory = MemoryBudget(limit: configuration.memoryLimit)
        let clientEndpoints = endpoints(.client(access))
        self.clientEndpoints = clientEndpoints
        metricsEndpoints = endpoints(.metrics)
        let logins = Logins(authentication)
        self.logins = logins
        logins.passwords.start()
        // NIO traps if it cannot make a thread, so that is not left to the first long range.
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

    /// The protocols for ALPN with a client, the preferred one first. Proxies offer both, and send gRPC in the one that
    /// is chosen.
    public static let clientProtocols = ["h2", "http/1.1"]
    /// The same where gRPC is served alone.
    public static let grpcProtocols = ["h2"]
    /// The same where plain HTTP is served alone.
    public static let plainProtocols = ["http/1.1"]

    /// Listens for clients, all protocols on one port.
    /// - Parameters:
    ///   - tls: nil for plain connections; made with ``clientProtocols``, or with ``grpcProtocols`` for gRPC alone.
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

    /// Serves gRPC on a connection that was accepted elsewhere on one of the group's event loops; if it does not speak
    /// HTTP/2, `http1` completes its pipeline. To be called on the channel's loop.
    public func install(on channel: any Channel, http1: @escaping @Sendable (any Channel) throws -> Void) throws {
        try grpc.install(on: channel, http1: http1)
    }

    /// Listens for clients without gRPC, and serves all HTTP endpoints of a client address.
    /// - Parameter tls: nil for plain connections; made with ``plainProtocols``.
    @discardableResult
    package func serveHTTP(
        at address: ListenAddress, tls: ServerTLS? = nil
    ) async throws(ListenError) -> SocketAddress? {
        try await serve(clientEndpoints, at: address, tls)
    }

    /// Listens for requests for metrics and health alone.
    /// - Parameter tls: nil for plain connections; made with ``plainProtocols``.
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

    /// Fails the calls that the member has left unanswered; call it when the member has stopped. A pending call and its
    /// service retain each other, and with them the member.
    package func failPendingCalls() async { await services.failPendingCalls() }
}

extension ClientServer.Configuration {
    /// Bytes that a gRPC message may have on top of a request, for its other fields.
    private static let messageOverhead = 512 << 10

    /// The budget that `clientMemory` gives.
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
        // Longer than any process runs, and far from the end of the clock.
        let never = TimeAmount.hours(24 * 365 * 100)
        var http2 = HTTP2ServerConfiguration()
        http2.memory = memory
        http2.maxMessageBytes = maxRequestBytes + Self.messageOverhead
        http2.reusesPort = reusesPorts
        http2.tracesCalls = tracer != nil
        http2.maxConcurrentStreams = maxConcurrentStreams == 0 ? .max : maxConcurrentStreams
        http2.keepaliveMinTime = TimeAmount(keepaliveMinTime)
        // At least a second, as in grpc-go.
        http2.keepaliveInterval = keepaliveInterval == .zero ? never : TimeAmount(max(keepaliveInterval, .seconds(1)))
        http2.keepaliveTimeout = keepaliveTimeout == .zero ? never : TimeAmount(keepaliveTimeout)
        return http2
    }
}
