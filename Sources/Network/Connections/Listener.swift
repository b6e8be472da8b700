internal import Glibc
public import NIOCore
public import NIOPosix

/// Binds listening sockets and distributes their connections round-robin over the event loops of a group. New
/// connections wait in the kernel's queue while the ``ConnectionLimit`` is reached, the system has no file descriptors
/// left, or an event loop is far behind.
public struct Listener: Sendable {
    /// The number of connections that may wait to be accepted. The kernel caps it at `net.core.somaxconn`. It is no
    /// larger because old kernels store it in 16 bits.
    private static let backlog: Int32 = 65_535

    private let group: any EventLoopGroup
    private let limit: ConnectionLimit

    /// - Parameter limit: counts the connections, together with those of other listeners that share it.
    public init(group: any EventLoopGroup, limit: ConnectionLimit) {
        self.group = group
        self.limit = limit
    }

    /// Returns the address to bind for the host of a URL. As in Go, both `0.0.0.0` and `::` stand for all IPv4 and IPv6
    /// addresses, or for all IPv4 addresses if the kernel has no IPv6.
    package static func address(of host: String) -> String {
        if host == "localhost" { return "127.0.0.1" }
        guard host == "0.0.0.0" || host == "::" else { return host }
        let probe: CInt = socket(AF_INET6, CInt(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        guard probe >= 0 else { return "0.0.0.0" }
        close(probe)
        return "::"
    }

    /// Binds and starts to accept connections.
    /// - Parameters:
    ///   - reusesPort: whether other processes may listen on the same port (SO_REUSEPORT).
    ///   - options: sets the options of accepted channels.
    ///   - accepted: completes the pipeline of an accepted channel, on its loop; a connection is closed when it throws.
    ///   - bind: binds to the address.
    /// - Returns: the listening channel; fails with the system's error.
    public func bind(
        reusesPort: Bool = false, options: (ServerBootstrap) -> ServerBootstrap = { $0 },
        accepted: @escaping @Sendable (any Channel) throws -> Void,
        _ bind: (ServerBootstrap) -> EventLoopFuture<any Channel>
    ) -> EventLoopFuture<any Channel> {
        let bootstrap = options(ServerBootstrap(group: group))
            .serverChannelOption(.backlog, value: Self.backlog)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .serverChannelOption(.socketOption(.reusePort), value: reusesPort ? 1 : 0)
            // Accept one connection at a time, so that the limit is checked before each.
            .serverChannelOption(.maxMessagesPerRead, value: 1)
            .serverChannelInitializer { [limit] channel in
                channel.closeOnExec()
                return channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(AcceptLimiter(limit))
                }
            }
            .childChannelInitializer { channel in
                channel.closeOnExec()
                return channel.eventLoop.makeCompletedFuture { try accepted(channel) }
            }
        return bind(bootstrap)
    }
}

extension ServerBootstrap {
    /// Binds to `address`, which is resolved only if it is a host name. NIO's `bind(host:port:)` resolves IP addresses
    /// too. That fails in glibc if only the loopback interface has the address family, as for `::` in an IPv4-only
    /// container.
    package func bind(address: String, port: Int) -> EventLoopFuture<any Channel> {
        (try? SocketAddress(ipAddress: address, port: port)).map { bind(to: $0) } ?? bind(host: address, port: port)
    }
}

/// Counts the connections of a listener, and stops accepting while there is no capacity for another connection.
private final class AcceptLimiter: ChannelInboundHandler {
    typealias InboundIn = any Channel

    /// Delay before a listener that has reached a limit tries to accept again.
    private static let retryDelay = TimeAmount.milliseconds(100)
    /// The maximum number of accepted connections that are still waiting for an event loop to pick them up. An event
    /// loop reads from all its connections in each iteration. Without this limit, a flood of new clients could delay
    /// the existing ones without bound.
    private static let handOverLimit: Int = 16
    /// The number of connections that a listener accepts even when other listeners have used up the shared limit. This
    /// keeps clients from locking health probes out of the metrics port.
    private static let guaranteed: Int = 8

    private let limit: ConnectionLimit
    /// Counts the connections of this listener alone.
    private let own: ConnectionLimit
    /// The timer for the next attempt to accept. It is set only while the listener is paused.
    private var retry: Scheduled<Void>?
    private var handOvers: Int = 0

    private var isFull: Bool { limit.isReached && own.isReached }

    init(_ limit: ConnectionLimit) {
        self.limit = limit
        own = ConnectionLimit(maximum: min(Self.guaranteed, limit.maximum))
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        limit.opened()
        own.opened()
        let listener = context.channel
        let accepted = unwrapInboundIn(data)
        accepted.closeFuture.whenComplete { [limit, own] _ in
            limit.closed()
            own.closed()
        }
        handOvers += 1
        if handOvers == Self.handOverLimit { update(listener) }
        accepted.eventLoop.submit {}.hop(to: context.eventLoop).assumeIsolated().whenComplete { [self] _ in
            handOvers -= 1
            if handOvers == Self.handOverLimit - 1 { update(listener) }
        }
        if isFull { pause(context.channel, because: .limit) }
        context.fireChannelRead(data)
    }

    /// Pauses the listener when the system is out of descriptors or memory. NIO would retry `accept` at once and
    /// forever, because the connection stays in the kernel's queue.
    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if let error = error as? IOError, [EMFILE, ENFILE, ENOBUFS, ENOMEM].contains(error.errnoCode) {
            pause(context.channel, because: .system("\(error)"))
        }
        context.fireErrorCaught(error)
    }

    func handlerRemoved(context: ChannelHandlerContext) { retry?.cancel() }

    private func pause(_ channel: any Channel, because reason: ConnectionLimit.Reason) {
        guard retry == nil else { return }
        limit.report(reason)
        retry = channel.eventLoop.assumeIsolated().scheduleTask(in: Self.retryDelay) { [self] in
            retry = nil
            if isFull { return pause(channel, because: .limit) }
            update(channel)
        }
        update(channel)
    }

    private func update(_ channel: any Channel) {
        // An error is harmless: a closed channel refuses options, but also has nothing to accept.
        try? channel.syncOptions?.setOption(.autoRead, value: retry == nil && handOvers < Self.handOverLimit)
    }
}

extension NIOBSDSocket.Option {
    /// SO_REUSEPORT of Linux (asm-generic/socket.h), which NIO has no name for.
    fileprivate static let reusePort = NIOBSDSocket.Option(rawValue: 15)
}
