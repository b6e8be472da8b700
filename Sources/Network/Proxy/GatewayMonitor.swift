internal import Base
internal import Logging
internal import MartletConnections
internal import MartletHTTP2
internal import NIOCore
internal import Synchronization

/// Probes a gateway's members while it has clients without TLS. With TLS it has no certificate to do so.
///
/// A member that fails while another one serves is tried last. If that happens twice in a row, its connections are
/// closed. Slowness counts for that only beside a member that is much quicker: all may be slow.
final class GatewayMonitor: Sendable {
    private struct State {
        /// By the member's index: the sockets to it, and to its clients.
        var channels: [[ObjectIdentifier: any Channel]]
        var unfit: Set<Int> = []
        var isRunning: Bool = false
    }

    /// The connections of the probes. Used on one event loop.
    private final class Rounds {
        var probes: [Int: MemberProbe] = [:]
        /// Those that have failed in the last round, in a way that counts.
        var outdone: Set<Int> = []
    }

    private static let probeTime: TimeAmount = .seconds(2)
    private static let quickTime: TimeAmount = .milliseconds(500)
    private static let pause: TimeAmount = .seconds(2)

    private let urls: [ServerURL]
    private let logger: Logger
    private let state: Mutex<State>

    init(_ urls: [ServerURL], logger: Logger) {
        self.urls = urls
        self.logger = logger
        state = Mutex(State(channels: urls.map { _ in [:] }))
    }

    var unfit: Set<Int> { state.withLock { $0.unfit } }

    /// Takes note of a connection without TLS, on its event loop.
    func add(_ client: any Channel, _ member: any Channel, at index: Int) {
        guard urls.count > 1, !urls.contains(where: \.isSecure) else { return }
        for channel in [client, member] {
            let key: ObjectIdentifier = ObjectIdentifier(channel)
            state.withLock { $0.channels[index][key] = channel }
            channel.closeFuture.whenComplete { [self] _ in state.withLock { $0.channels[index][key] = nil } }
        }
        if !state.withLock({ exchange(&$0.isRunning, with: true) }) { run(Rounds(), on: client.eventLoop) }
    }

    private func run(_ rounds: Rounds, on loop: any EventLoop) {
        let start: NIODeadline = .now()
        var faults: [Int: GRPCStatus] = [:]
        var (answers, hasQuickMember): (Int, Bool) = (0, false)
        for index in urls.indices {
            probe(index, rounds, on: loop) { [self] fault in
                (faults[index], answers) = (fault, answers + 1)
                if fault == nil, .now() - start <= Self.quickTime { hasQuickMember = true }
                guard answers == urls.count else { return }
                judge(faults.count == urls.count ? [:] : faults, hasQuickMember: hasQuickMember, rounds)
                loop.assumeIsolated().scheduleTask(in: Self.pause) { [self] in
                    let goesOn: Bool = state.withLock { state in
                        state.isRunning = state.channels.contains { !$0.isEmpty }
                        return state.isRunning
                    }
                    if goesOn { return run(rounds, on: loop) }
                    for probe in rounds.probes.values { probe.close() }
                }
            }
        }
    }

    private func judge(_ faults: [Int: GRPCStatus], hasQuickMember: Bool, _ rounds: Rounds) {
        let failed: Set<Int> = Set(faults.keys)
        let before: Set<Int> = state.withLock { exchange(&$0.unfit, with: failed) }
        for index in failed.subtracting(before).sorted() {
            logger.warning(
                "an endpoint does not serve",
                metadata: ["address": "\(urls[index].address)", "error": "\(faults[index]?.message ?? "")"])
        }
        let outdone: Set<Int> = failed.filter { hasQuickMember || faults[$0]?.code != GRPCStatus.deadlineExceeded }
        for index in exchange(&rounds.outdone, with: outdone).intersection(outdone).sorted() {
            let channels: [any Channel] = state.withLock { Array($0.channels[index].values) }
            if !channels.isEmpty {
                logger.warning("leaving an endpoint", metadata: ["address": "\(urls[index].address)"])
            }
            for channel in channels { channel.close(promise: nil) }
        }
    }

    /// - Parameter finish: gets nil if the member serves.
    private func probe(
        _ index: Int, _ rounds: Rounds, on loop: any EventLoop, _ finish: @escaping (GRPCStatus?) -> Void
    ) {
        func read(_ probe: MemberProbe) {
            probe.read(within: Self.probeTime) { fault in
                // The network may have lost this connection alone.
                if fault?.code == GRPCStatus.deadlineExceeded { rounds.probes.removeValue(forKey: index)?.close() }
                finish(fault)
            }
        }
        if let probe = rounds.probes[index], probe.connection.takesCalls { return read(probe) }
        rounds.probes.removeValue(forKey: index)?.close()
        let url: ServerURL = urls[index]
        var settings: ClientConfiguration = ClientConfiguration()
        settings.connectTimeout = Self.probeTime
        GRPCClientConnection.connect(host: url.host, port: url.port, group: loop, configuration: settings)
            .assumeIsolated().whenComplete { result in
                switch result {
                case .failure(let error): finish(.retryable(NetworkErrorText.text(error)))
                case .success(let connection):
                    let probe: MemberProbe = MemberProbe(url, connection)
                    rounds.probes[index] = probe
                    read(probe)
                }
            }
    }
}
