internal import Base
public import Logging
internal import MartletMemberCore
internal import MartletPlatformLinux
internal import MartletServerCore
public import ServiceLifecycle
internal import Synchronization

/// A whole member in this process, alone or in a cluster with other members of Martlet or etcd.
///
/// Call ``run()`` in a task of its own, or give the member to a `ServiceGroup`. It runs once; to start again on the
/// same data, make a new one.
public final class EmbeddedMember: Service {
    /// The identity and addresses of a member that has begun to serve clients, as ``EmbeddedMember/ready()`` returns
    /// them.
    public struct Readiness: Sendable, Hashable {
        /// The member's ID in its cluster.
        public let memberID: UInt64
        /// The cluster's ID.
        public let clusterID: UInt64
        /// The URLs at which the member listens for clients, with the chosen ports in place of 0.
        public let clientURLs: [String]
        /// The URLs at which the member listens for other members.
        public let peerURLs: [String]
        /// The URLs at which the member serves only metrics and health checks.
        public let metricsURLs: [String]
    }

    private struct State {
        var hasRun: Bool = false
        /// The result that `ready()` returns, or nil until the member is ready or has ended.
        var outcome: Result<Readiness, Failure>?
        var waiters: [Int: AsyncStream<Result<Readiness, Failure>>.Continuation] = [:]
        var lastWaiter: Int = 0
    }

    private let configuration: Configuration
    private let logger: Logger
    private let state: Mutex<State> = Mutex(State())

    /// Makes a member; nothing is opened before ``run()``.
    public init(_ configuration: Configuration, logger: Logger = Logger(label: "martlet")) {
        self.configuration = configuration
        self.logger = logger
    }

    /// Opens the data directory and serves, until the task is cancelled or its `ServiceGroup` shuts down. The member
    /// then lets open calls finish, hands over its leadership, closes its files and returns.
    /// - Throws: ``Failure`` if the member cannot start or continue. Everything is closed in that case too.
    public func run() async throws {
        let hasRun: Bool = state.withLock { state in
            defer { state.hasRun = true }
            return state.hasRun
        }
        guard !hasRun else { throw Failure(.configuration, "a member runs only once; make a new one") }
        do {
            if try await cancelWhenGracefulShutdown({ try await self.serve() }) == .removed {
                throw Failure(.removed, "the member has been removed from its cluster")
            }
            settle(.failure(Failure(.stopped, "the member has stopped")))
        } catch {
            let failure: Failure = Failure(error)
            settle(.failure(failure))
            throw failure
        }
    }

    /// Waits until the member serves clients, which requires a majority of its cluster to run. This method may be
    /// called before ``run()``, and from several tasks.
    /// - Throws: ``Failure`` once ``run()`` has ended, or `CancellationError`.
    @discardableResult public func ready() async throws -> Readiness {
        typealias Outcomes = AsyncStream<Result<Readiness, Failure>>
        let (outcomes, waiter): (Outcomes, Outcomes.Continuation) = Outcomes.makeStream()
        let number: Int = state.withLock { state in
            state.lastWaiter += 1
            if let outcome = state.outcome { waiter.yield(outcome) } else { state.waiters[state.lastWaiter] = waiter }
            return state.lastWaiter
        }
        defer { state.withLock { $0.waiters[number] = nil } }
        for await outcome in outcomes { return try outcome.get() }
        throw CancellationError()
    }

    private func serve() async throws -> MemberServer.End {
        let bound: Configuration = try configuration.withChosenPorts()
        // The addresses in `bound` hold the port reservations, so they must live as long as the member runs.
        defer { withExtendedLifetime(bound) {} }
        let settings: ServerConfiguration = try bound.settings()
        let allowance: MemberServer.Allowance = MemberServer.Allowance(
            eventLoops: bound.eventLoops ?? min(Parallelism.threads, 4), drain: bound.shutdownTimeout
        ) { ConnectionBudget(sharing: OpenFileLimit.current, clients: bound.maxClientConnections) }
        return try await MemberServer(settings, allowance: allowance, logger: logger) { [self] event in
            guard case .ready(let member, let cluster) = event else { return }
            let readiness: Readiness = Readiness(
                memberID: member.rawValue, clusterID: cluster.rawValue, clientURLs: bound.clientAddresses.map(\.url),
                peerURLs: bound.peerAddresses.map(\.url), metricsURLs: bound.metricsAddresses.map(\.url))
            settle(.success(readiness))
        }.run()
    }

    private func settle(_ outcome: Result<Readiness, Failure>) {
        let waiters: [AsyncStream<Result<Readiness, Failure>>.Continuation] = state.withLock { state in
            state.outcome = outcome
            return Array(state.waiters.values)
        }
        for waiter in waiters { waiter.yield(outcome) }
    }
}
