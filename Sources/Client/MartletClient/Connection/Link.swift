internal import Base
internal import GRPCCore
internal import GRPCNIOTransportHTTP2Posix
internal import NIOCore
internal import Synchronization

#if os(Linux)
    internal import MartletConnections
#endif

/// A gRPC client for one address, which decides on TLS and on the name that the certificate must have. It connects
/// again by itself, and may for a moment have two connections.
final class Link: Sendable {
    typealias Transport = HTTP2ClientTransport.Posix

    private final class Record: Sendable {
        struct State {
            /// Those on which a server has answered.
            var connections: Int = 0
            var connected: ContinuousClock.Instant = .now
            var goAways: Int = 0
            /// When a read last ended inside a frame.
            var receiving: ContinuousClock.Instant?
            var isRetired: Bool = false
        }

        let state: Mutex<State> = Mutex(State())
    }

    let transport: Transport
    let grpc: GRPCClient<Transport>
    let made: ContinuousClock.Instant = .now
    private let executor: LoopExecutor
    private let record: Record = Record()

    init(
        to url: ServerURL, _ configuration: EtcdClient.Configuration, _ handshake: Handshake?,
        on executor: LoopExecutor,
        disconnected: @escaping @Sendable () -> Void
    ) throws {
        var settings = Transport.Config.defaults
        // A member that restarts is back within seconds.
        settings.backoff = .init(initial: .milliseconds(100), max: .seconds(2), multiplier: 1.6, jitter: 0.2)
        settings.connection.keepalive = nil
        // Its timer would delay each lone call.
        settings.connection.flushCoalescing = nil
        settings.http2.authority = configuration.tls?.serverName
        settings.http2.maxFrameSize = FrameFilter.maxFrameBytes
        // A socket is named as `host:port`.
        let socket = url.host.split(separator: "/").last?.prefix { $0 != ":" }
        let host = configuration.tls?.serverName ?? (url.isUnixSocket ? String(socket ?? "") : url.host)
        var (target, resolvers): (any ResolvableTarget, NameResolverRegistry) = (Self.target(url), .defaults)
        #if os(Linux)
            let proxy: ForwardProxy? = try ForwardProxy.ofProcess.flatMap {
                try !url.isUnixSocket && $0.carries(.grpc, to: url.host, port: url.port) ? $0 : nil
            }
            if proxy != nil || target is ResolvableTargets.DNS {
                target = HostTarget(
                    host: proxy?.host ?? url.host, port: proxy?.port ?? url.port, authority: url.address)
                resolvers.registerFactory(HostTarget.Factory())
            }
        #endif
        settings.channelDebuggingCallbacks.onCreateTCPConnection = { [record] channel in
            channel.eventLoop.submit {
                let keepalive = Keepalive(configuration) { event in
                    let isLost = record.state.withLock { state in
                        switch event {
                        case .established: (state.connections, state.connected) = (state.connections + 1, .now)
                        case .receiving: state.receiving = .now
                        case .goingAway: state.goAways += 1
                        case .closed: state.connections -= 1
                        }
                        return event == .closed && !state.isRetired
                    }
                    if isLost { disconnected() }
                }
                try channel.pipeline.syncOperations.addHandler(keepalive, position: .first)
                try handshake?(channel, host)
                #if os(Linux)
                    try proxy?.tunnel(channel, to: url.host, port: url.port)
                #endif
            }
        }
        transport = try Transport(
            target: target, transportSecurity: handshake == nil ? .plaintext : .customSecure,
            config: settings, resolverRegistry: resolvers,
            eventLoopGroup: executor.loop)
        self.executor = executor
        grpc = GRPCClient(transport: transport)
    }

    private static func target(_ url: ServerURL) -> any ResolvableTarget {
        if url.isUnixSocket {
            .unixDomainSocket(path: url.host, authority: url.host.split(separator: "/").last.map(String.init))
        } else if !IPAddress.isValid(url.host) {
            .dns(host: url.host, port: url.port)
        } else if url.host.contains(":") {
            .ipv6(address: url.host, port: url.port)
        } else {
            .ipv4(address: url.host, port: url.port)
        }
    }

    /// Nil while it has no connection.
    var connectedSince: ContinuousClock.Instant? { record.state.withLock { $0.connections > 0 ? $0.connected : nil } }

    /// How often a server has sent new calls to another connection.
    var goAways: Int { record.state.withLock { $0.goAways } }

    /// Whether responses have lately arrived in pieces, as large ones do.
    func isReceiving(within time: Duration) -> Bool {
        record.state.withLock { $0.receiving }.map { .now - $0 < time } ?? false
    }

    /// Until it is retired. NIO opens a socket on the thread that asks for it, which is to be the event loop's.
    func run() async { await withTaskExecutorPreference(executor.urgent) { try? await grpc.runConnections() } }

    func retire() {
        record.state.withLock { $0.isRetired = true }
        grpc.beginGracefulShutdown()
    }
}
