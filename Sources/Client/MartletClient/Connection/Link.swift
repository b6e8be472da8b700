internal import GRPCCore
internal import GRPCNIOTransportHTTP2Posix
internal import NIOCore
internal import Synchronization

/// One HTTP/2 connection to one resolved address. The link opens the connection itself, and grpc-swift only makes calls
/// on it. grpc-swift's own channel would reconnect without a new DNS lookup, to an address that may belong to another
/// cluster by then.
final class Link: Sendable {
    typealias Transport = HTTP2ClientTransport.WrappedChannel

    struct Client: Sendable {
        let transport: Transport
        let grpc: GRPCClient<Transport>
    }

    private struct State {
        var channel: (any Channel)?
        /// Whether the other side has accepted the TCP connection.
        var isAccepted: Bool = false
        /// When the server's first frame arrived; nil before that, and again once the link accepts no new calls.
        var connected: ContinuousClock.Instant?
        /// The last time that a read ended in the middle of a frame, which shows that a large response is arriving.
        var receiving: ContinuousClock.Instant?
        var isRetired: Bool = false
    }

    private static let unanswered: RPCError = RPCError(
        code: .unavailable,
        message: "the server has closed the connection before completing the HTTP/2 connection preface")

    let address: String
    private let route: Route
    private let disconnected: @Sendable () -> Void
    private let state: Mutex<State> = Mutex(State())

    /// - Parameter disconnected: called when a connection that had worked is lost.
    init(to address: String, _ route: Route, disconnected: @escaping @Sendable () -> Void) {
        self.address = address
        self.route = route
        self.disconnected = disconnected
    }

    var isAccepted: Bool { state.withLock { $0.isAccepted } }

    /// When the link was established; nil unless the link accepts new calls.
    var connectedSince: ContinuousClock.Instant? { state.withLock { $0.isRetired ? nil : $0.connected } }

    /// Whether responses have lately arrived in pieces, as large ones do.
    func isReceiving(within time: Duration) -> Bool {
        state.withLock { $0.receiving }.map { .now - $0 < time } ?? false
    }

    /// Connects, and returns when the connection has closed.
    /// - Parameter report: called once, when the server has answered or the attempt has failed.
    func run(report: @escaping @Sendable (Result<Client, any Error>) -> Void) async {
        let answered: EventLoopPromise<Void> = route.executor.loop.makePromise()
        do {
            let transport = try await Transport.wrapping(config: settings) { configure in
                try await route.connect(to: address) { channel in
                    channel.eventLoop.makeCompletedFuture { try self.prepare(channel, answered) }
                        .flatMap { configure(channel) }
                }
            }
            state.withLock { $0.isAccepted = true }
            let client = Client(transport: transport, grpc: GRPCClient(transport: transport))
            answered.futureResult.whenComplete { report($0.map { client }) }
            try? await client.grpc.runConnections()
        } catch {
            answered.fail(error)
            report(.failure(error))
        }
    }

    /// Closes the link once its calls in flight have finished. grpc-swift's own graceful shutdown is not used, because
    /// it would lose the calls that are waiting for the connection's first frame.
    func retire() { end { $0.drain() } }

    func abort() { end { $0.abort() } }

    private func end(_ how: @escaping @Sendable (Keepalive) -> Void) {
        let channel: (any Channel)? = state.withLock { state in
            state.isRetired = true
            return state.channel
        }
        guard let channel else { return }
        channel.eventLoop.execute { (try? channel.pipeline.syncOperations.handler(type: Keepalive.self)).map(how) }
    }

    private var settings: Transport.Config {
        .defaults { settings in
            settings.connection.keepalive = nil
            // Flush coalescing is off, because its timer would delay every call that is sent alone.
            settings.connection.flushCoalescing = nil
            settings.http2.authority = route.authority
            settings.http2.maxFrameSize = FrameFilter.maxFrameBytes
            settings.channelDebuggingCallbacks.onCreateHTTP2Stream = { [isSecure = route.isSecure] stream in
                stream.eventLoop.makeCompletedFuture { try CallStream.install(on: stream, isSecure: isSecure) }
            }
        }
    }

    private func prepare(_ channel: any Channel, _ answered: EventLoopPromise<Void>) throws {
        try state.withLock { state in
            if state.isRetired { throw CancellationError() }
            state.channel = channel
        }
        var hasWorked: Bool = false
        let keepalive = Keepalive(route.configuration) { [self] event in
            switch event {
            case .established:
                hasWorked = true
                state.withLock { $0.connected = .now }
                answered.succeed()
            case .receiving: state.withLock { $0.receiving = .now }
            case .draining: state.withLock { $0.connected = nil }
            case .closed(let error):
                let isRetired: Bool = state.withLock { state in
                    state.channel = nil
                    state.connected = nil
                    return state.isRetired
                }
                if hasWorked, !isRetired { disconnected() }
                answered.fail(error ?? Self.unanswered)
            }
        }
        try channel.pipeline.syncOperations.addHandler(keepalive)
        try route.wrap(channel)
    }
}
