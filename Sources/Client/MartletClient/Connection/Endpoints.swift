internal import Logging
internal import Synchronization

/// The client's configured endpoints, and those that it has discovered from the member list. `next(avoidsSilent:)`
/// chooses one of them for each attempt.
final class Endpoints: Sendable {
    private struct State {
        /// The endpoints discovered from the member list; empty unless the client follows the membership.
        var members: [Endpoint] = []
        var turn: Int = .random(in: 0..<1 << 16)
    }

    /// Records whether "all endpoints fail" has been logged and no endpoint has recovered since.
    private final class Outage: Sendable {
        let isReported: Atomic<Bool> = Atomic(false)
    }

    /// How long all endpoints must fail before the client logs a warning. This is longer than most elections.
    private static let shortestOutage: Duration = .seconds(2)

    private let outage: Outage = Outage()
    private let given: [Endpoint]
    private let state: Mutex<State> = Mutex(State())
    private let make: @Sendable (String) throws -> Endpoint
    private let dials: AsyncStream<Dial>
    private let logger: Logger

    init(_ configuration: EtcdClient.Configuration, logger: Logger, disconnected: @escaping @Sendable () -> Void) throws
    {
        guard !configuration.endpoints.isEmpty else { throw ClientError(.configuration, "no endpoint") }
        let (dials, sink) = AsyncStream<Dial>.makeStream()
        let hooks = Endpoint.Hooks(run: { sink.yield($0) }, disconnected: disconnected) { [outage] name in
            guard outage.isReported.exchange(false, ordering: .relaxed) else { return }
            logger.info("an endpoint serves again", metadata: ["endpoint": "\(name)"])
        }
        self.dials = dials
        let pingInterval: PingInterval = PingInterval(configuration.keepaliveInterval, logger: logger)
        make = { try Endpoint($0, configuration, pingInterval: pingInterval, logger: logger, hooks) }
        given = try configuration.endpoints.map(make)
        self.logger = logger
        for endpoint in given { endpoint.start() }
    }

    /// The endpoints that calls normally go to: the discovered ones, or the configured ones if none are discovered.
    var current: [Endpoint] { state.withLock { $0.members.isEmpty ? given : $0.members } }

    var hasChoice: Bool { given.count > 1 || state.withLock { $0.members.contains { $0 !== given[0] } } }

    var all: [Endpoint] {
        let members = state.withLock { $0.members }
        return members + given.filter { own in !members.contains { $0 === own } }
    }

    /// Chooses the endpoint for an attempt, round-robin. Endpoints from the member list are preferred. If none of them
    /// answers, the configured endpoints are used, because members may advertise addresses that the client cannot
    /// reach.
    /// - Parameter avoidsSilent: whether to prefer endpoints that refuse calls over those that hang. This matters only
    ///   when all endpoints are failing, as in an election.
    func next(avoidsSilent: Bool) -> Endpoint {
        let (turn, members) = state.withLock { state in
            state.turn = (state.turn &+ 1) & .max
            return (state.turn, state.members)
        }
        if members.isEmpty, given.count == 1 { return given[0] }
        var usable = members.filter { !$0.isSuspect }
        if usable.isEmpty { usable = given.filter { !$0.isSuspect } }
        if usable.isEmpty, avoidsSilent { usable = all.filter(\.isResponsive) }
        if usable.isEmpty { usable = all }
        return usable[turn % usable.count]
    }

    /// Logs one warning each time that all endpoints keep failing. Calls such as `mirror` and `withLock` retry without
    /// throwing, so the outage would otherwise be invisible.
    func warnIfAllFail(after error: ClientError) {
        let all = self.all
        let onset: ContinuousClock.Instant = .now - Self.shortestOutage
        guard all.allSatisfy({ $0.failingSince.map { $0 <= onset } ?? false }),
            !outage.isReported.exchange(true, ordering: .relaxed)
        else { return }
        logger.warning("all endpoints fail", metadata: ["endpoints": "\(all.map(\.name))", "error": "\(error)"])
    }

    /// Runs the connections of all endpoints until the task is cancelled.
    func run() async {
        await withTaskCancellationHandler {
            await withDiscardingTaskGroup { group in
                for await dial in dials {
                    group.addTask(executorPreference: dial.route.executor) { await dial.run() }
                }
            }
        } onCancel: {
            for endpoint in all { endpoint.shutDown() }
        }
    }

    /// Replaces the discovered endpoints with `urls`. Only one task at a time may call this method.
    func follow(_ urls: [String]) {
        let known = all
        let members = Set(urls).sorted().compactMap { url -> Endpoint? in
            if let same = known.first(where: { $0.name == url }) { return same }
            do {
                let endpoint = try make(url)
                // A client that was configured with only TLS endpoints must never send its password in the clear.
                guard endpoint.isSecure || given.contains(where: { !$0.isSecure }) else { return nil }
                // Members advertise `localhost` by default, which on another machine may be another cluster.
                guard !endpoint.isLocal || given.contains(where: \.isLocal) else { return nil }
                endpoint.start()
                return endpoint
            } catch {
                logger.warning("cannot use a member's address", metadata: ["endpoint": "\(url)", "error": "\(error)"])
                return nil
            }
        }
        let former = state.withLock { state in
            defer { state.members = members }
            return state.members
        }
        guard !former.elementsEqual(members, by: ===) else { return }
        logger.info("following the membership", metadata: ["endpoints": "\(members.map(\.name))"])
        for endpoint in former where !(members + given).contains(where: { $0 === endpoint }) {
            endpoint.shutDown()
        }
    }
}
