package import Base
package import Logging
internal import MartletClientAPI
internal import MartletConnections
package import MartletMemberCore
internal import MartletMemberRuntime
internal import MartletOTLP
internal import MartletPeerTransport
internal import MartletPlatformLinux
internal import NIOCore
internal import NIOPosix
internal import Platform
internal import Synchronization

/// Runs a member with its listeners, from its start until its task is cancelled. It changes no process-wide state, and
/// leaves no thread, file or socket behind.
package struct MemberServer: Sendable {
    /// The resources of the process that the member may use.
    package struct Allowance: Sendable {
        package var eventLoops: Int
        /// How long open calls may take when the member stops.
        package var drain: Duration
        /// Returns the connection limits. It is called after the event loops have opened their file descriptors.
        package var connections: @Sendable () throws(ValueError) -> ConnectionBudget

        package init(
            eventLoops: Int, drain: Duration, connections: @escaping @Sendable () throws(ValueError) -> ConnectionBudget
        ) {
            self.eventLoops = eventLoops
            self.drain = drain
            self.connections = connections
        }
    }

    package enum Event: Sendable {
        /// The cluster is known, and the member is about to open its data directory. Before this event there is nothing
        /// to close.
        case opening
        /// The member has begun to serve clients.
        case ready(MemberID, ClusterID)
        /// The member cannot continue. `run` throws this error after it has closed everything.
        case failed(MemberError)
        case stopping
    }

    package enum End: Sendable {
        case cancelled
        /// The cluster has removed the member.
        case removed
    }

    /// The number of threads that read and write the databases of snapshots for peers.
    private static let diskThreads: Int = 2
    /// Serialises the creation of event loop groups, so that two members of one process do not count on the same free
    /// descriptors.
    private static let makingGroup: Mutex<Void> = Mutex(())

    private let configuration: ServerConfiguration
    private let allowance: Allowance
    private let logger: Logger
    private let report: @Sendable (Event) -> Void
    /// The function that receives each line of the audit log, or nil for no audit log. It must not block.
    package var audit: (@Sendable ([UInt8]) -> Void)?

    /// - Parameter report: receives the events of the member's life cycle, and must not block.
    package init(
        _ configuration: ServerConfiguration, allowance: Allowance, logger: Logger,
        report: @escaping @Sendable (Event) -> Void
    ) {
        self.configuration = configuration
        self.allowance = allowance
        self.logger = logger
        self.report = report
    }

    /// Starts the member, and serves until the task is cancelled or the member is removed.
    /// - Throws: why the member could not start or continue.
    package func run() async throws -> End {
        // The member runs on its own thread, because opening and closing a large data directory blocks for seconds.
        let executor: ThreadExecutor = try ThreadExecutor(named: "lifecycle")
        defer { executor.stop() }
        let task: Task<End, any Error> = Task(executorPreference: executor) {
            let parts: Parts = Parts()
            var result: Result<End, any Error>
            do { result = .success(try await serve(parts)) } catch { result = .failure(error) }
            if case .failure(let error) = result, Task.isCancelled, !(error is MemberError) {
                result = .success(.cancelled)
            }
            let end: End? = try? result.get()
            // The shutdown runs in a separate task, because a cancelled task cannot sleep.
            await Task(executorPreference: executor) { await close(parts, after: end) }.value
            return try result.get()
        }
        return try await withTaskCancellationHandler {
            try await task.value
        } onCancel: {
            task.cancel()
        }
    }

    /// The components that have been started so far, and that `close` must stop.
    private final class Parts: @unchecked Sendable {
        // SAFETY: used on the executor's one thread.
        var group: MultiThreadedEventLoopGroup?
        var diskThreads: NIOThreadPool?
        var member: ClusterMemberProcess?
        var tracer: OTLPTracer?
        var server: ClientServer?
        /// Whether the member has failed or been removed. Any thread may set it.
        let hasEnded: Atomic<Bool> = Atomic(false)
    }

    private enum Notice: Sendable {
        case ready
        case failed(MemberError)
        case removed
    }

    private var log: StartLog { StartLog(configuration: configuration, logger: logger) }

    private func serve(_ parts: Parts) async throws -> End {
        log.warn()
        log.logStart(processors: allowance.eventLoops)
        let (notices, notify): (AsyncStream<Notice>, AsyncStream<Notice>.Continuation) = AsyncStream.makeStream()
        let identity: (member: MemberID, cluster: ClusterID) = try await start(parts, notify)
        for await notice in notices {
            switch notice {
            case .ready:
                log.logReady()
                report(.ready(identity.member, identity.cluster))
            case .failed(let error):
                report(.failed(error))
                throw error
            case .removed: return .removed
            }
        }
        logger.info("closing etcd server", metadata: log.identity)
        return .cancelled
    }

    private func start(
        _ parts: Parts, _ notify: AsyncStream<Notice>.Continuation
    ) async throws -> (MemberID, ClusterID) {
        let tls: MemberTLS = try MemberTLS(configuration, logger: logger)
        let authentication: Authentication = try Authentication(configuration, logger: logger)
        let group: MultiThreadedEventLoopGroup = try Self.makeGroup(loops: allowance.eventLoops)
        parts.group = group
        let budget: ConnectionBudget = try allowance.connections()
        let diskThreads: NIOThreadPool = NIOThreadPool(numberOfThreads: Self.diskThreads)
        diskThreads.start()
        parts.diskThreads = diskThreads
        let settings: MemberConfiguration = try await MemberStart.settings(
            configuration, tls, logger, eventLoop: group.next(), blockingThreads: diskThreads)
        try await MemberStart.awaitDirectory(settings, logger)
        try Task.checkCancellation()
        report(.opening)
        var initialRoot: InitialRoot? = try InitialRoot(
            configuration.initialRootPasswordFile, settings, cost: authentication.passwordCost, logger: logger)
        let end: @Sendable (Notice) -> Void = { notice in
            parts.hasEnded.store(true, ordering: .relaxed)
            notify.yield(notice)
        }
        let peerLoop: any EventLoop = group.next()
        let member: ClusterMemberProcess = try await MemberStart.start(
            settings, configuration, tls, logger, eventLoop: peerLoop, diskThreads: diskThreads,
            connectionLimit: ConnectionLimit(maximum: budget.peers, logger: logger),
            onReady: { notify.yield(.ready) }, onFailure: { end(.failed($0)) }, onRemoved: { end(.removed) })
        parts.member = member
        try InitialRoot.recordJoin(settings)
        parts.tracer = try configuration.tracing.tracer(eventLoop: peerLoop, logger: logger)
        var clientServer: ClientServer.Configuration = configuration.clientServer
        clientServer.tracer = parts.tracer
        clientServer.audit = audit
        clientServer.tlsFiles = tls.reports
        clientServer.collectReports = { member.transport.collectReports($0) }
        if configuration.enablesConsole {
            clientServer.console = Console(files: ConsoleFiles.all) { member.transport.collectReports($0) }
        }
        let server: ClientServer = ClientServer(
            configuration: clientServer, member: member, group: group,
            limit: ConnectionLimit(maximum: budget.clients, logger: logger),
            authentication: authentication.inCluster(member.member.clusterID),
            processStatistics: { ProcessStatistics.current() }, logger: logger)
        parts.server = server
        for url in configuration.listenMetricsURLs {
            try await server.serveMetrics(at: url.listenAddress, tls: url.isSecure ? tls.metrics : nil)
        }
        let identity: (MemberID, ClusterID) = (member.member.memberID, member.member.clusterID)
        guard
            try await initialRoot?.enableAuthentication(at: member, unless: { parts.hasEnded.load(ordering: .relaxed) })
                ?? true
        else { return identity }
        try await listen(server, tls)
        if configuration.peerGRPC {
            member.transport.share { channel, http1 in try server.install(on: channel, http1: http1) }
        }
        return identity
    }

    /// Creates the event loops after checking that enough descriptors are free. NIO traps if it cannot open the three
    /// descriptors of a loop.
    private static func makeGroup(loops: Int) throws -> MultiThreadedEventLoopGroup {
        try makingGroup.withLock { _ in
            // Require three descriptors for each event loop, and 16 more for files that other threads open meanwhile.
            let open = ProcessStatistics.current().openDescriptors
            let limit = OpenFileLimit.current
            let needed: Int = open + 3 * loops + 16
            guard needed <= limit else {
                throw ValueError(
                    "file descriptor limit of etcd process is too low; please set higher "
                        + "(limit: \(limit), needed: more than \(needed))")
            }
            return MultiThreadedEventLoopGroup(numberOfThreads: loops)
        }
    }

    private func listen(_ server: ClientServer, _ tls: MemberTLS) async throws {
        for (address, urls) in configuration.clientListeners {
            try await server.serveClients(
                at: address, tls: urls.contains(where: \.isSecure) ? tls.clients : nil,
                acceptsPlain: !urls.allSatisfy(\.isSecure), servesHTTP: !configuration.servesHTTPApart)
        }
        for url in configuration.listenClientHTTPURLs {
            try await server.serveHTTP(at: url.listenAddress, tls: url.isSecure ? tls.plain : nil)
        }
    }

    /// Stops all components. The client listeners stop first, so that clients receive all remaining responses.
    /// - Parameter end: how the member ended, or nil after an error.
    private func close(_ parts: Parts, after end: End?) async {
        let hasRun: Bool = parts.member != nil
        if hasRun { report(.stopping) }
        await parts.server?.shutdown(drain: end == .cancelled ? allowance.drain : .zero)
        await parts.member?.stop()
        await parts.server?.failPendingCalls()
        await parts.tracer?.close()
        do {
            // The disk threads stop first, because their jobs complete on the event loops.
            try await parts.diskThreads?.shutdownGracefully()
            try await parts.group?.shutdownGracefully()
        } catch {
            logger.warning("cannot stop the event loops", metadata: ["error": "\(error)"])
        }
        parts.server = nil
        parts.member = nil
        parts.tracer = nil
        if hasRun, end != nil { logger.info("closed etcd server", metadata: log.identity) }
    }
}
