internal import Base
internal import Logging
internal import MartletConnections
internal import MartletHTTP2
internal import NIOCore
internal import Synchronization

/// Probes the members behind a TCP gateway while the gateway has clients that do not use TLS. With TLS it cannot probe,
/// because the gateway has no certificate. `GatewayHealth` decides when to probe, and what follows from the answers.
final class GatewayMonitor: Sendable {
    private struct State {
        /// The open channels to each member and to that member's clients, indexed like `urls`.
        var channels: [[ObjectIdentifier: any Channel]]
        var unfit: Set<Int> = []
        var lastConnection: NIODeadline = .distantPast
        /// The current period of probing and its event loop, or nil while the gateway does not probe.
        var run: (loop: any EventLoop, bound: NIOLoopBound<Run>)?
    }

    /// The state of one period of probing, which starts with the first client and ends when there has been no client
    /// for a while. It is used on one event loop.
    private final class Run {
        let loop: any EventLoop
        var health: GatewayHealth
        var probes: [Int: MemberProbe] = [:]
        var timer: Scheduled<Void>?
        var isOver: Bool = false

        init(_ health: GatewayHealth, on loop: any EventLoop) {
            self.health = health
            self.loop = loop
        }
    }

    private static let probeTime: TimeAmount = .seconds(2)
    /// After a client connects, the gateway probes the members for at least this long. That way it detects a failing
    /// member even if clients connect only briefly.
    private static let shortestRun: TimeAmount = .seconds(4)

    private let urls: [ServerURL]
    private let logger: Logger
    private let state: Mutex<State>

    init(_ urls: [ServerURL], logger: Logger) {
        self.urls = urls
        self.logger = logger
        state = Mutex(State(channels: urls.map { _ in [:] }))
    }

    var unfit: Set<Int> { state.withLock { $0.unfit } }

    /// Tracks a client connection without TLS to the member at `index`, and starts probing if necessary. Must be called
    /// on the connection's event loop.
    func add(_ client: any Channel, _ member: any Channel, at index: Int) {
        guard urls.count > 1, !urls.contains(where: \.isSecure) else { return }
        for channel in [client, member] {
            let key: ObjectIdentifier = ObjectIdentifier(channel)
            state.withLock { $0.channels[index][key] = channel }
            channel.closeFuture.whenComplete { [self] _ in state.withLock { $0.channels[index][key] = nil } }
        }
        let (loop, bound): (any EventLoop, NIOLoopBound<Run>) = state.withLock { state in
            state.lastConnection = .now()
            if let run = state.run { return (run.loop, run.bound) }
            let health: GatewayHealth = GatewayHealth(count: urls.count, unfit: state.unfit)
            let loop: any EventLoop = client.eventLoop
            let bound: NIOLoopBound<Run> = NIOLoopBound(Run(health, on: loop), eventLoop: loop)
            state.run = (loop, bound)
            return (loop, bound)
        }
        loop.execute { [self] in
            bound.value.health.connected(to: index)
            advance(bound.value)
        }
    }

    /// Carries out `actions`, sends the probes that are due, and sets the timer for the next ones.
    private func advance(_ run: Run, after actions: [GatewayHealth.Action] = []) {
        guard !run.isOver else { return }
        let now: NIODeadline = .now()
        run.timer?.cancel()
        run.isOver = state.withLock { state in
            state.unfit = run.health.unfit
            if state.channels.allSatisfy(\.isEmpty), now - state.lastConnection >= Self.shortestRun { state.run = nil }
            return state.run == nil
        }
        guard !run.isOver else {
            for probe in run.probes.values { probe.close() }
            return
        }
        let probes: [GatewayHealth.Action] = run.health.tick(at: now)
        // Set the timer before sending any probe. A probe that fails at once re-enters this method and sets a newer
        // timer, which must not be overwritten.
        if let next = run.health.nextTick {
            run.timer = run.loop.assumeIsolated().scheduleTask(deadline: max(next, now)) { [self] in advance(run) }
        }
        for action in actions + probes { perform(action, in: run) }
    }

    private func perform(_ action: GatewayHealth.Action, in run: Run) {
        switch action {
        case .probe(let index):
            probe(index, in: run) { [self] status in
                let fault: GatewayHealth.Fault? = status.map {
                    GatewayHealth.Fault($0.message, isTimeout: $0.code == GRPCStatus.deadlineExceeded)
                }
                advance(run, after: run.health.probeEnded(index, with: fault, at: .now()))
            }
        case .report(let index, let error):
            logger.warning(
                "an endpoint does not serve", metadata: ["address": "\(urls[index].address)", "error": "\(error)"])
        case .closeConnections(let index):
            let channels: [any Channel] = state.withLock { Array($0.channels[index].values) }
            if !channels.isEmpty {
                logger.warning("leaving an endpoint", metadata: ["address": "\(urls[index].address)"])
            }
            for channel in channels { channel.close(promise: nil) }
        }
    }

    /// Probes the member at `index` with a linearizable read, connecting first if necessary.
    /// - Parameter finish: receives the failure, or nil if the member serves.
    private func probe(_ index: Int, in run: Run, _ finish: @escaping (GRPCStatus?) -> Void) {
        func read(_ probe: MemberProbe) {
            probe.read(within: Self.probeTime) { fault in
                // After a timeout, reconnect for the next probe: the network may have lost only this connection.
                if fault?.code == GRPCStatus.deadlineExceeded { run.probes.removeValue(forKey: index)?.close() }
                finish(fault)
            }
        }
        if let probe = run.probes[index], probe.connection.takesCalls { return read(probe) }
        run.probes.removeValue(forKey: index)?.close()
        let url: ServerURL = urls[index]
        var settings: ClientConfiguration = ClientConfiguration()
        // A probe must take the same network path as the gateway's clients, so it uses no HTTP proxy.
        settings.connectTimeout = Self.probeTime
        settings.usesProxy = false
        GRPCClientConnection.connect(host: url.host, port: url.port, group: run.loop, configuration: settings)
            .assumeIsolated().whenComplete { result in
                switch result {
                case .failure(let error): finish(.retryable(NetworkErrorText.text(error)))
                case .success(let connection):
                    let probe: MemberProbe = MemberProbe(url, connection)
                    guard !run.isOver else { return probe.close() }
                    run.probes[index] = probe
                    read(probe)
                }
            }
    }
}
