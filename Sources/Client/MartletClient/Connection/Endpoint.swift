package import Base
internal import GRPCCore
internal import Logging
internal import NIOCore
internal import NIOPosix
internal import Synchronization

/// The address of one member, whether it serves, and the link to it.
final class Endpoint: MonitoredEndpoint {
    /// What the client does for all its endpoints.
    struct Hooks {
        /// Runs a link until it has been shut down.
        let run: @Sendable (Link) -> Void
        /// A connection that had worked has been lost.
        let disconnected: @Sendable () -> Void
    }

    private struct State {
        var link: Link
        var calls: Int = 0
        /// When the first of the calls began that have failed since the last success.
        var failingSince: ContinuousClock.Instant?
        /// The last of them got no response.
        var isSilent: Bool = false
        var isShutDown: Bool = false
    }

    /// NIO traps when a connection has used up its 2^30 numbers for streams.
    private static let maxCallsOfLink: Int = 1 << 28

    let name: String
    let isSecure: Bool
    let isLocal: Bool
    let executor: LoopExecutor
    private let state: Mutex<State>
    private let dial: @Sendable () throws -> Link
    private let run: @Sendable (Link) -> Void
    private let longestFailure: Duration
    private let connectTimeout: Duration

    init(_ name: String, _ configuration: EtcdClient.Configuration, logger: Logger, _ hooks: Hooks) throws {
        let url = try endpointURL(name)
        self.name = name
        isSecure = url.isSecure || (configuration.tls != nil && !name.lowercased().hasPrefix("http://"))
        isLocal =
            url.isUnixSocket || ["localhost", "::1", "::", "0.0.0.0"].contains(url.host) || url.host.hasPrefix("127.")
        executor = LoopExecutor.of((configuration.eventLoops ?? MultiThreadedEventLoopGroup.singleton).next())
        longestFailure = max(configuration.keepaliveTimeout.bounded, .seconds(1)) * 0.9
        connectTimeout = configuration.connectTimeout
        let tls = configuration.tls ?? EtcdClient.TLS()
        let handshake = isSecure ? try tls.handshake(offering: ["h2"], logger: logger) : nil
        dial = { [executor] in
            try Link(to: url, configuration, handshake, on: executor, disconnected: hooks.disconnected)
        }
        run = hooks.run
        state = Mutex(State(link: try dial()))
    }

    func start() { run(link) }

    /// Open calls finish, and those that wait for a connection fail.
    func shutDown() {
        state.withLock { $0.isShutDown = true }
        link.retire()
    }

    var link: Link { state.withLock { $0.link } }

    func linkForCall() -> Link {
        redial { state in
            state.calls += 1
            return state.calls > Self.maxCallsOfLink
        }
    }

    /// It gets calls only when all others are suspect, too.
    var isSuspect: Bool { state.withLock { $0.failingSince != nil } }

    /// A call is answered there, if only with a refusal.
    var isResponsive: Bool { state.withLock { !$0.isSilent && $0.link.connectedSince != nil } }

    func isReceiving(within time: Duration) -> Bool { link.isReceiving(within: time) }

    func hasServed() { state.withLock { ($0.failingSince, $0.isSilent) = (nil, false) } }

    /// An endpoint that keeps failing is dialled anew: a balancer or its name may then lead to another member.
    /// grpc-swift does not look a name up again while its address refuses connections.
    func hasFailed(callBegunAt start: ContinuousClock.Instant, isSilent: Bool) {
        redial { state in
            let since = state.failingSince ?? start
            (state.failingSince, state.isSilent) = (since, isSilent)
            guard let connected = state.link.connectedSince else {
                return ContinuousClock.now - max(since, state.link.made) >= connectTimeout
            }
            return ContinuousClock.now - max(since, connected) >= longestFailure
        }
    }

    /// - Returns: the link to use from now on.
    @discardableResult private func redial(if isDue: (inout State) -> Bool) -> Link {
        let (former, current) = state.withLock { state in
            let former = state.link
            // With the settings that have worked before, it cannot fail.
            if isDue(&state), !state.isShutDown, let link = try? dial() { (state.link, state.calls) = (link, 0) }
            return (former, state.link)
        }
        if former !== current {
            run(current)
            former.retire()
        }
        return current
    }
}

/// Reads an endpoint in any of the spellings that a client takes.
package func endpointURL(_ name: String) throws(ClientError) -> ServerURL {
    var text: String = name
    if !name.contains("://") {
        // `unix:path` is gRPC's spelling.
        let isSocket: Bool = name.hasPrefix("unix:") || name.hasPrefix("unixs:")
        text = isSocket ? name.replacing(":", with: "://", maxReplacements: 1) : "http://\(name)"
    }
    // Go's client ignores a path.
    if text.lowercased().hasPrefix("http") {
        text = text.split(separator: "/", omittingEmptySubsequences: false).prefix(3).joined(separator: "/")
    }
    text = text.replacing("://:", with: "://localhost:")
    do { return try ServerURL(text) } catch { throw ClientError(.configuration, "endpoint: \(error)") }
}

/// The text that says most: gRPC wraps errors in several of its own.
func innermostCause(of error: any Error) -> String {
    switch error {
    case let error as RPCError: error.cause.map(innermostCause) ?? error.message
    case let error as RuntimeError: error.cause.map(innermostCause) ?? error.message
    default: "\(error)"
    }
}
