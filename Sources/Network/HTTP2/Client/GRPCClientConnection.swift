internal import MartletConnections
public import NIOCore
internal import NIOPosix

/// One HTTP/2 connection to a gRPC server, with any number of unary calls on it at once. Usable from any thread.
///
/// It does not reconnect: once it is closed every call fails with UNAVAILABLE, and the caller has to connect again.
///
/// ```swift
/// let connection = try await GRPCClientConnection.connect(host: "127.0.0.1", port: 2379, group: group).get()
/// let response = try await connection.call(path: "/etcdserverpb.KV/Range", message: request).get()
/// ```
public final class GRPCClientConnection: Sendable {
    private let channel: any Channel
    private let connection: NIOLoopBound<ClientConnection>

    private init(channel: any Channel, connection: ClientConnection) {
        self.channel = channel
        self.connection = NIOLoopBound(connection, eventLoop: channel.eventLoop)
    }

    /// Connects over TCP: with TLS if the configuration sets `secure`, and otherwise with prior knowledge of HTTP/2.
    /// - Returns: the connection, without waiting for the server's SETTINGS. The future fails with the system's error
    ///   or with NIO's connect timeout.
    public static func connect(
        host: String, port: Int, group: any EventLoopGroup, configuration: ClientConfiguration = ClientConfiguration()
    ) -> EventLoopFuture<GRPCClientConnection> {
        let authority = host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
        let loop: any EventLoop = group.next()
        let channel: EventLoopFuture<any Channel> = bootstrap(loop, configuration)
            .dial(host, port: port, on: loop, for: configuration.usesProxy ? .grpc : nil) {
                prepare($0, configuration)
            }
        return open(channel, authority, configuration)
    }

    /// Connects to a Unix domain socket.
    public static func connect(
        unixPath: String, group: any EventLoopGroup, configuration: ClientConfiguration = ClientConfiguration()
    ) -> EventLoopFuture<GRPCClientConnection> {
        open(bootstrap(group, configuration).connect(unixDomainSocketPath: unixPath), "localhost", configuration)
    }

    /// Makes one unary call.
    /// - Parameters:
    ///   - path: `/package.Service/Method`.
    ///   - message: the encoded request.
    ///   - metadata: further headers; names in lower case.
    ///   - deadline: when the call fails; also sent to the server as `grpc-timeout`.
    /// - Returns: the encoded response; fails with a ``GRPCStatus``.
    public func call(
        path: String, message: [UInt8], metadata: [(name: String, value: String)] = [], deadline: NIODeadline? = nil
    ) -> EventLoopFuture<[UInt8]> {
        let promise = channel.eventLoop.makePromise(of: [UInt8].self)
        let request = ClientRequestParts(path: path, message: message, metadata: metadata, deadline: deadline)
        if channel.eventLoop.inEventLoop {
            connection.value.start(request, .unary(promise))
        } else {
            channel.eventLoop.execute { self.connection.value.start(request, .unary(promise)) }
        }
        return promise.futureResult
    }

    /// Opens a call on which both sides may send any number of messages.
    /// - Parameters:
    ///   - path: `/package.Service/Method`.
    ///   - metadata: further headers; names in lower case.
    ///   - deadline: when the call fails; also sent to the server as `grpc-timeout`.
    ///   - handler: called on the connection's event loop with every message of the server as it arrives, and finally
    ///     with the status.
    public func open(
        path: String, metadata: [(name: String, value: String)] = [], deadline: NIODeadline? = nil,
        _ handler: @escaping @Sendable (GRPCClientStream.Event) -> Void
    ) -> GRPCClientStream {
        let request = ClientRequestParts(path: path, message: nil, metadata: metadata, deadline: deadline)
        return GRPCClientStream(connection, request, handler)
    }

    /// Closes the connection; open calls fail with UNAVAILABLE.
    public func close() -> EventLoopFuture<Void> {
        channel.close(promise: nil)
        return channel.closeFuture
    }

    /// Completes when either side has closed the connection.
    public var closeFuture: EventLoopFuture<Void> { channel.closeFuture }

    /// Whether a new call would be sent. Read it only on the connection's event loop.
    package var takesCalls: Bool { connection.value.takesCalls }

    /// The current load of the connection. Read it only on the connection's event loop.
    package var load: ConnectionLoad { connection.value.load }

    public var eventLoop: any EventLoop { channel.eventLoop }

    private static func bootstrap(
        _ group: any EventLoopGroup, _ configuration: ClientConfiguration
    ) -> ClientBootstrap {
        ClientBootstrap(group: group)
            .connectTimeout(configuration.connectTimeout)
            .channelOption(.maxMessagesPerRead, value: 4)
            .channelOption(.writeBufferWaterMark, value: .init(low: 64 << 10, high: 256 << 10))
            .channelInitializer { prepare($0, configuration) }
    }

    private static func prepare(_ channel: any Channel, _ configuration: ClientConfiguration) -> EventLoopFuture<Void> {
        channel.closeOnExec()
        return channel.eventLoop.makeCompletedFuture { try configuration.secure?(channel) }
    }

    private static func open(
        _ future: EventLoopFuture<any Channel>, _ authority: String, _ configuration: ClientConfiguration
    ) -> EventLoopFuture<GRPCClientConnection> {
        future.flatMapThrowing { channel in
            let connection = ClientConnection(authority: authority, configuration: configuration)
            try channel.pipeline.syncOperations.addHandler(connection)
            return GRPCClientConnection(channel: channel, connection: connection)
        }
    }
}

/// A snapshot of how heavily a client's connection is used.
package struct ConnectionLoad {
    package let openCalls: Int
    /// The maximum number of concurrent calls that the server has announced.
    package let callLimit: Int
    /// The number of calls that the client has ended early with RST_STREAM.
    package let resets: Int
    package let lastRead: NIODeadline
}

/// The path, message, headers and deadline with which a client starts a call.
struct ClientRequestParts: Sendable {
    var path: String
    /// The request of a unary call. It is nil for a streaming call, which sends its messages later.
    var message: [UInt8]?
    var metadata: [(name: String, value: String)]
    var deadline: NIODeadline?
}
