package import Base
internal import Logging
internal import Synchronization

/// The address of one member, with its health and its current connection. An attempt gets the connection from
/// `dialForCall()`, and its result is reported with `hasServed()` or `hasFailed(callBegunAt:isSilent:)`.
final class Endpoint: MonitoredEndpoint {
    /// The callbacks from an endpoint to its client. All endpoints of a client share them.
    struct Hooks {
        /// Runs a connection attempt, and then the resulting connection until it closes.
        let run: @Sendable (Dial) -> Void
        /// Called when an established connection has been lost.
        let disconnected: @Sendable () -> Void
        /// Called with the endpoint's name when the endpoint serves again after a failure.
        let recovered: @Sendable (String) -> Void
    }

    private struct State {
        var dial: Dial
        /// When the current run of unsuccessful dials began.
        var diallingSince: ContinuousClock.Instant = .now
        /// A random factor for the backoff, so that the clients of a failed member do not all redial at the same time.
        var jitter: Double = 1
        /// The start time of the first call that has failed since the last success.
        var failingSince: ContinuousClock.Instant?
        /// Whether the last failed call got no response at all.
        var isSilent: Bool = false
        var isShutDown: Bool = false
    }

    /// The pause after a failed dial. It stays short, since a member that restarts is back within seconds.
    private static let backoff: ClosedRange<Duration> = .milliseconds(100)...(.seconds(1))

    let name: String
    let isLocal: Bool
    let route: Route
    private let state: Mutex<State>
    private let hooks: Hooks
    private let longestFailure: Duration

    init(
        _ name: String, _ configuration: EtcdClient.Configuration, pingInterval: PingInterval, logger: Logger,
        _ hooks: Hooks
    ) throws {
        let url = try endpointURL(name)
        self.name = name
        self.hooks = hooks
        let isSecure = url.isSecure || (configuration.tls != nil && !name.lowercased().hasPrefix("http://"))
        isLocal =
            url.isUnixSocket || ["localhost", "::1", "::", "0.0.0.0"].contains(url.host) || url.host.hasPrefix("127.")
        route = try Route(to: url, isSecure: isSecure, configuration, pingInterval: pingInterval, logger: logger)
        longestFailure = max(configuration.keepaliveTimeout.bounded, .seconds(1)) * 0.9
        state = Mutex(State(dial: Dial(route, disconnected: hooks.disconnected)))
    }

    var isSecure: Bool { route.isSecure }
    private var dial: Dial { state.withLock { $0.dial } }

    func start() { hooks.run(dial) }

    /// Takes the endpoint out of use. Calls in flight finish, and calls that are waiting for a connection fail.
    func shutDown() {
        state.withLock { $0.isShutDown = true }
        dial.retire()
    }

    /// Returns the connection attempt that a call should use, and starts a new one if needed. The endpoint never
    /// reconnects in the background. During the backoff after a failure, this returns the failed attempt, so the call
    /// fails at once.
    func dialForCall() -> Dial {
        redial { state in
            switch state.dial.outcome {
            case nil: return false
            case .linked(let link): return link.connectedSince == nil
            case .failed(_, let end):
                let pause = min(
                    max((end - state.diallingSince) * 0.6, Self.backoff.lowerBound), Self.backoff.upperBound)
                return ContinuousClock.now >= end + pause * state.jitter
            }
        }
    }

    /// Whether the endpoint has failed since its last success. A suspect endpoint gets calls only when all other
    /// endpoints are suspect too.
    var isSuspect: Bool { failingSince != nil }

    var failingSince: ContinuousClock.Instant? { state.withLock { $0.failingSince } }

    var timeUnreachable: Duration { state.withLock { $0.dial.link == nil ? .now - $0.diallingSince : .zero } }

    /// Whether the endpoint is connected and answers calls, even if only with refusals.
    var isResponsive: Bool { state.withLock { !$0.isSilent && $0.dial.link?.connectedSince != nil } }

    func isReceiving(within time: Duration) -> Bool { dial.link?.isReceiving(within: time) ?? false }

    func hasServed() {
        let hadFailed: Bool = state.withLock { state in
            state.isSilent = false
            return state.failingSince.take() != nil
        }
        if hadFailed { hooks.recovered(name) }
    }

    /// Records a failed call. An endpoint that keeps failing is redialled, because a load balancer or a new DNS lookup
    /// may then lead to another member.
    func hasFailed(callBegunAt start: ContinuousClock.Instant, isSilent: Bool) {
        redial { state in
            let since = state.failingSince ?? start
            state.failingSince = since
            state.isSilent = isSilent
            guard let connected = state.dial.link?.connectedSince else { return false }
            return ContinuousClock.now - max(since, connected) >= longestFailure
        }
    }

    /// Starts a new dial if `isDue` returns true, and returns the dial to use from now on.
    @discardableResult private func redial(if isDue: (inout State) -> Bool) -> Dial {
        let (former, current) = state.withLock { state in
            let former = state.dial
            guard isDue(&state), !state.isShutDown else { return (former, former) }
            if former.link != nil { state.diallingSince = .now }
            state.dial = Dial(route, disconnected: hooks.disconnected)
            state.jitter = .random(in: 0.8...1.2)
            return (former, state.dial)
        }
        if former !== current {
            hooks.run(current)
            // The former connection is shut down only if it is still live. If the server has closed it, it must be left
            // to report the disconnection.
            if former.link?.connectedSince != nil { former.retire() }
        }
        return current
    }
}

/// Parses an endpoint in any of the forms that the client accepts.
package func endpointURL(_ name: String) throws(ClientError) -> ServerURL {
    var text: String = name
    if !name.contains("://") {
        // `unix:path` is gRPC's spelling.
        let isSocket: Bool = name.hasPrefix("unix:") || name.hasPrefix("unixs:")
        text = isSocket ? name.replacing(":", with: "://", maxReplacements: 1) : "http://\(name)"
    }
    // The path of an HTTP URL is dropped, because etcd's Go client ignores it too.
    if text.lowercased().hasPrefix("http") {
        text = text.split(separator: "/", omittingEmptySubsequences: false).prefix(3).joined(separator: "/")
    }
    text = text.replacing("://:", with: "://localhost:")
    do { return try ServerURL(text) } catch { throw ClientError(.configuration, "endpoint: \(error)") }
}
