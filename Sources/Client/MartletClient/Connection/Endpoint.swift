package import Base
internal import GRPCCore
internal import Logging
internal import Synchronization

/// The address of one member, whether it serves, and when it is dialled again.
final class Endpoint: MonitoredEndpoint {
    /// What the client does for all its endpoints.
    struct Hooks {
        /// Runs a dial until its link has ended.
        let run: @Sendable (Dial) -> Void
        /// A connection that had worked has been lost.
        let disconnected: @Sendable () -> Void
        /// The endpoint of this name serves after it has failed.
        let recovered: @Sendable (String) -> Void
    }

    private struct State {
        var dial: Dial
        var calls: Int = 0
        /// When the first of the dials began that have brought no link.
        var diallingSince: ContinuousClock.Instant = .now
        /// Keeps the clients of a member that has failed from dialling in step.
        var jitter: Double = 1
        /// When the first of the calls began that have failed since the last success.
        var failingSince: ContinuousClock.Instant?
        /// The last of them got no response.
        var isSilent: Bool = false
        var isShutDown: Bool = false
    }

    /// NIO traps when a connection has used up its 2^30 numbers for streams.
    private static let maxCallsOfLink: Int = 1 << 28
    /// The pause after a failed dial. It stays short, since a member that restarts is back within seconds.
    private static let backoff: ClosedRange<Duration> = .milliseconds(100)...(.seconds(1))

    let name: String
    let isLocal: Bool
    let route: Route
    private let state: Mutex<State>
    private let hooks: Hooks
    private let longestFailure: Duration

    init(_ name: String, _ configuration: EtcdClient.Configuration, logger: Logger, _ hooks: Hooks) throws {
        let url = try endpointURL(name)
        self.name = name
        self.hooks = hooks
        let isSecure = url.isSecure || (configuration.tls != nil && !name.lowercased().hasPrefix("http://"))
        isLocal =
            url.isUnixSocket || ["localhost", "::1", "::", "0.0.0.0"].contains(url.host) || url.host.hasPrefix("127.")
        route = try Route(to: url, isSecure: isSecure, configuration, logger: logger)
        longestFailure = max(configuration.keepaliveTimeout.bounded, .seconds(1)) * 0.9
        state = Mutex(State(dial: Dial(route, disconnected: hooks.disconnected)))
    }

    var isSecure: Bool { route.isSecure }
    var executor: LoopExecutor { route.executor }
    private var dial: Dial { state.withLock { $0.dial } }

    func start() { hooks.run(dial) }

    /// Open calls finish, and those that wait for a connection fail.
    func shutDown() {
        state.withLock { $0.isShutDown = true }
        dial.retire()
    }

    /// Only calls and probes cause dials. During the pause after a failed one they get its error at once.
    func dialForCall() -> Dial {
        redial { state in
            state.calls += 1
            switch state.dial.outcome {
            case nil: return false
            case .linked(let link, _): return link.connectedSince == nil || state.calls > Self.maxCallsOfLink
            case .failed(_, let end):
                let pause = min(
                    max((end - state.diallingSince) * 0.6, Self.backoff.lowerBound), Self.backoff.upperBound)
                return ContinuousClock.now >= end + pause * state.jitter
            }
        }
    }

    /// It gets calls only when all others are suspect, too.
    var isSuspect: Bool { failingSince != nil }

    var failingSince: ContinuousClock.Instant? { state.withLock { $0.failingSince } }

    var timeUnreachable: Duration { state.withLock { $0.dial.link == nil ? .now - $0.diallingSince : .zero } }

    /// A call is answered there, if only with a refusal.
    var isResponsive: Bool { state.withLock { !$0.isSilent && $0.dial.link?.connectedSince != nil } }

    func isReceiving(within time: Duration) -> Bool { dial.link?.isReceiving(within: time) ?? false }

    func hasServed() {
        let hadFailed: Bool = state.withLock { state in
            state.isSilent = false
            return state.failingSince.take() != nil
        }
        if hadFailed { hooks.recovered(name) }
    }

    /// An endpoint that keeps failing is dialled anew: a balancer or its name may then lead to another member.
    func hasFailed(callBegunAt start: ContinuousClock.Instant, isSilent: Bool) {
        redial { state in
            let since = state.failingSince ?? start
            state.failingSince = since
            state.isSilent = isSilent
            guard let connected = state.dial.link?.connectedSince else { return false }
            return ContinuousClock.now - max(since, connected) >= longestFailure
        }
    }

    /// - Returns: the dial to use from now on.
    @discardableResult private func redial(if isDue: (inout State) -> Bool) -> Dial {
        let (former, current) = state.withLock { state in
            let former = state.dial
            guard isDue(&state), !state.isShutDown else { return (former, former) }
            if former.link != nil { state.diallingSince = .now }
            state.dial = Dial(route, disconnected: hooks.disconnected)
            state.calls = 0
            state.jitter = .random(in: 0.8...1.2)
            return (former, state.dial)
        }
        if former !== current {
            hooks.run(current)
            // A link that its server has ended still has to report its loss.
            if former.link?.connectedSince != nil { former.retire() }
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
