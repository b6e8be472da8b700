public import MartletConnections
public import NIOCore
internal import NIOPosix
internal import Synchronization

/// Serves gRPC over HTTP/2 on any number of addresses. Connections to the same ports that speak HTTP/1.1 are passed to
/// another handler.
///
/// ```swift
/// let server = GRPCServer(group: group, configuration: HTTP2ServerConfiguration()) { loop in KeyValueService(loop) }
/// let channel = try await server.bind(host: "127.0.0.1", port: 2379).get()
/// …
/// await server.shutdown(drain: .seconds(5))
/// ```
public final class GRPCServer: Sendable {
    /// The event loops that serve connections.
    private let group: any EventLoopGroup
    private let configuration: HTTP2ServerConfiguration
    private let limit: ConnectionLimit
    private let makeService: @Sendable (any EventLoop) -> any GRPCService
    private let installHTTP1: (@Sendable (any Channel) throws -> Void)?
    /// For each event loop, the state that its connections share. It is created with the loop's first connection.
    private let loops: [NIOLoopBoundBox<ServerLoop?>]
    private let listeners = Mutex<[any Channel]>([])

    /// - Parameters:
    ///   - group: the event loops that serve connections; it is not shut down by the server.
    ///   - limit: limits the number of accepted connections. If it is nil, only the system limits them.
    ///   - http1: completes the pipeline of a connection that does not start with HTTP/2's preface, and is called on
    ///     its event loop. If it is nil, such connections are closed.
    ///   - makeService: makes the service of one event loop; called on that loop, before its first connection.
    public init(
        group: any EventLoopGroup, configuration: HTTP2ServerConfiguration = HTTP2ServerConfiguration(),
        limit: ConnectionLimit? = nil,
        http1: (@Sendable (any Channel) throws -> Void)? = nil,
        makeService: @escaping @Sendable (any EventLoop) -> any GRPCService
    ) {
        self.group = group
        self.configuration = configuration
        self.limit = limit ?? ConnectionLimit(maximum: .max)
        self.makeService = makeService
        installHTTP1 = http1
        loops = group.makeIterator().map { NIOLoopBoundBox.makeEmptyBox(eventLoop: $0) }
    }

    /// Whether connections to an address use TLS. The closures add the TLS handlers to an accepted channel, before all
    /// other handlers, and are called on the channel's event loop.
    public enum Security: Sendable {
        case plain
        case tls(@Sendable (any Channel) throws -> Void)
        /// The client chooses; the first byte shows whether it uses TLS.
        case tlsOrPlain(@Sendable (any Channel) throws -> Void)
    }

    /// Listens on a TCP port. With port 0 the system chooses one, which the returned channel's `localAddress` shows.
    /// - Parameters:
    ///   - servesHTTP: whether requests other than gRPC are served. HTTP/1.1 then goes to the server's `http1` closure,
    ///     and HTTP/2 to the service if it has ``GRPCService/takesHTTP``. If this is false, HTTP/1.1 connections are
    ///     closed, and such requests over HTTP/2 are refused.
    /// - Returns: one of the listening channels, for its address. The future fails with the system's error, for
    ///   instance when the port is in use.
    public func bind(
        host: String, port: Int, security: Security = .plain, servesHTTP: Bool = true
    ) -> EventLoopFuture<any Channel> {
        bind(security, servesHTTP) { $0.bind(address: host, port: port) }
    }

    /// Listens on a Unix domain socket. A socket file that a dead server left at `unixPath` is removed, but no other
    /// kind of file is.
    public func bind(
        unixPath: String, security: Security = .plain, servesHTTP: Bool = true
    ) -> EventLoopFuture<any Channel> {
        bind(security, servesHTTP) { $0.bind(unixDomainSocketPath: unixPath, cleanupExistingSocketFile: true) }
    }

    /// Serves a connection that was accepted elsewhere, or by a test. The channel must deliver unencrypted bytes. Call
    /// this on the channel's event loop, which must belong to the server's group.
    /// - Parameters:
    ///   - takesHTTP: whether HTTP/2 requests other than gRPC are served, if the service has ``GRPCService/takesHTTP``.
    ///   - http1: completes the pipeline for HTTP/1, in place of the closure that the server was created with.
    public func install(
        on channel: any Channel, takesHTTP: Bool = false, http1: (@Sendable (any Channel) throws -> Void)? = nil
    ) throws {
        try serve(channel, takesHTTP: takesHTTP, http1: http1 ?? installHTTP1)
    }

    /// Installs the handler that detects the connection's protocol.
    /// - Parameter tls: completes the pipeline of a connection that begins with a TLS handshake, or nil if no handshake
    ///   is expected.
    private func serve(
        _ channel: any Channel, takesHTTP: Bool, isSecure: Bool = false,
        http1: (@Sendable (any Channel) throws -> Void)?,
        tls: ((any Channel) throws -> Void)? = nil
    ) throws {
        let loop = serverLoop(channel.eventLoop)
        channel.enableTCPKeepalive()
        try channel.pipeline.syncOperations.addHandler(
            ProtocolDetector(
                timeout: configuration.detectionTimeout,
                http2: {
                    try $0.pipeline.syncOperations.addHandler(
                        ServerConnectionHandler(loop: loop, takesHTTP: takesHTTP, isSecure: isSecure))
                },
                http1: http1, tls: tls))
    }

    /// Stops listening, sends every client a GOAWAY and waits up to `drain` for open calls to finish. Then closes the
    /// remaining connections. Does not wait for HTTP/1 connections.
    public func shutdown(drain: TimeAmount) async {
        let open = listeners.withLock { listeners in
            defer { listeners = [] }
            return listeners
        }
        // Closing a closed listener throws, which is harmless.
        for listener in open { try? await listener.close() }
        await onEachLoop { $0.drain() }
        let end = NIODeadline.now() + drain
        while NIODeadline.now() < end {
            if await onEachLoop({ $0.connectionCount }).reduce(0, +) == 0 { return }
            try? await Task.sleep(for: .milliseconds(5))
        }
        await onEachLoop { $0.closeAll() }
    }

    /// Runs `body` on each event loop that still runs and has served a connection, and returns the results.
    @discardableResult
    private func onEachLoop<R: Sendable>(_ body: @escaping @Sendable (ServerLoop) -> R) async -> [R] {
        var results: [R] = []
        for box in loops {
            let result = try? await box.eventLoop.submit { box.value.map(body) }.get()
            if let result = result ?? nil { results.append(result) }
        }
        return results
    }

    private func bind(
        _ security: Security, _ servesHTTP: Bool, _ bind: (ServerBootstrap) -> EventLoopFuture<any Channel>
    ) -> EventLoopFuture<any Channel> {
        let listener = Listener(group: group, limit: limit)
        let listening = listener.bind(
            reusesPort: configuration.reusesPort,
            options: {
                $0.childChannelOption(.maxMessagesPerRead, value: 4)
                    .childChannelOption(.writeBufferWaterMark, value: .init(low: 32 << 10, high: 64 << 10))
            },
            accepted: { channel in
                channel.limitUnsentBytes()
                let http1 = servesHTTP ? self.installHTTP1 : nil
                switch security {
                case .plain: try self.serve(channel, takesHTTP: servesHTTP, http1: http1)
                case .tls(let secure):
                    try secure(channel)
                    try self.serve(channel, takesHTTP: servesHTTP, isSecure: true, http1: http1)
                case .tlsOrPlain(let secure):
                    try self.serve(channel, takesHTTP: servesHTTP, http1: http1) { channel in
                        try secure(channel)
                        try self.serve(channel, takesHTTP: servesHTTP, isSecure: true, http1: http1)
                    }
                }
            }, bind)
        return listening.map { channel in
            self.listeners.withLock { $0.append(channel) }
            return channel
        }
    }

    private func serverLoop(_ eventLoop: any EventLoop) -> ServerLoop {
        guard let box = loops.first(where: { $0.eventLoop === eventLoop }) else {
            preconditionFailure("a channel of an event loop that is not of the server's group")
        }
        if let loop = box.value { return loop }
        let loop = ServerLoop(
            eventLoop: eventLoop, service: makeService(eventLoop), configuration: configuration)
        box.value = loop
        return loop
    }
}
