package import Base
package import Logging
package import MartletConnections
package import MartletMemberCore
package import MartletTLS
package import NIOCore
internal import NIOHTTP1
package import NIOPosix
package import Platform
internal import Synchronization

/// The transport between the members of a cluster: raft messages, snapshots and other requests over HTTP/1.1, in the
/// protocol of etcd's members. Format: docs/formats/peer.md.
///
/// ```swift
/// let transport = RaftTransport(settings, eventLoop: group.next(), logger: logger)
/// let member = try MemberLoop.start(configuration, on: platform, network: transport, …)
/// try await transport.start(identity, host: member, listeningAt: ["http://127.0.0.1:2380"])
/// ```
///
/// The whole transport runs on one event loop. Work that the member submits before `start` is queued.
package final class RaftTransport: PeerNetwork {
    package struct Settings: Sendable {
        package var disk: any Disk
        package var clock: any Clock
        /// The directory of raft's snapshots, which also stores the databases that a leader sends.
        package var snapshotDirectory: String
        /// Checks each database that a leader sends, before it is kept.
        package var checkDatabase: DatabaseCheck
        package var diskThreads: NIOThreadPool
        package var electionTimeout: Duration
        /// Timeout of requests to a peer or to the member.
        package var requestTimeout: Duration
        /// The rate limit, in bytes per second, for all databases that are sent to peers together; 0 means no limit.
        package var snapshotBytesPerSecond: UInt64
        /// Counts the connections of peers.
        package var connectionLimit: ConnectionLimit
        /// The TLS configuration for this member's `https` peer URLs. If it is nil, the member cannot listen on such
        /// URLs.
        package var listenTLS: ServerTLS?
        /// The TLS configuration for dialling other members' `https` URLs. If it is nil, such URLs cannot be dialled.
        package var dialTLS: ClientTLS?
        /// The local address of the connections to other members, or nil to let the system choose.
        package var source: SocketAddress?
        /// Whether members without a verified certificate may fetch the database.
        package var servesDatabaseInsecurely: Bool
        /// How long the receiver of a snapshot may accept no data before the transfer fails. After the last byte, the
        /// receiver has this long to respond, plus as long again for each GiB.
        package var snapshotIdleTimeout: Duration = .seconds(60)
        /// Whether other processes may listen on the same ports.
        package var reusesPorts: Bool = false
        /// The rule that keeps clients' certificates from the peer port, or nil to admit all that pass `listenTLS`.
        package var peerPortRule: PeerPortRule?

        package init(
            disk: any Disk, clock: any Clock, snapshotDirectory: String, checkDatabase: @escaping DatabaseCheck,
            diskThreads: NIOThreadPool,
            electionTimeout: Duration = .milliseconds(1000), requestTimeout: Duration = .seconds(7),
            snapshotBytesPerSecond: UInt64 = 0, connectionLimit: ConnectionLimit? = nil, listenTLS: ServerTLS? = nil,
            dialTLS: ClientTLS? = nil, source: SocketAddress? = nil, servesDatabaseInsecurely: Bool = false
        ) {
            self.connectionLimit = connectionLimit ?? ConnectionLimit(maximum: PeerLimits.connections)
            self.snapshotBytesPerSecond = snapshotBytesPerSecond
            self.disk = disk
            self.clock = clock
            self.snapshotDirectory = snapshotDirectory
            self.checkDatabase = checkDatabase
            self.diskThreads = diskThreads
            self.electionTimeout = electionTimeout
            self.requestTimeout = requestTimeout
            self.listenTLS = listenTLS
            self.dialTLS = dialTLS
            self.source = source
            self.servesDatabaseInsecurely = servesDatabaseInsecurely
        }
    }

    private let settings: Settings
    private let eventLoop: any EventLoop
    private let logger: Logger
    private let core: NIOLoopBoundBox<TransportCore?>
    private let work: Mailbox<PeerWork>
    private let listeners = Mutex<[any Channel]>([])
    private let router = Mutex<ConnectionRouter?>(nil)

    package init(_ settings: Settings, eventLoop: any EventLoop, logger: Logger) {
        self.settings = settings
        self.eventLoop = eventLoop
        self.logger = logger
        core = NIOLoopBoundBox<TransportCore?>.makeEmptyBox(valueType: TransportCore.self, eventLoop: eventLoop)
        work = Mailbox(limit: PeerLimits.queuedWork)
    }

    package func send(_ work: consuming PeerWork) {
        var work = work
        switch self.work.offer(contentsOf: CollectionOfOne(work)) {
        case .first: wake()
        case .behindOthers: break
        case .refused:
            // The queue is full, so the event loop has been blocked for a long time. Drop the raft messages, which raft
            // tolerates. Queue the rest of `work` anyway, because it is never retried.
            work.messages = []
            if !work.isEmpty, self.work.post(contentsOf: CollectionOfOne(work)) { wake() }
        }
    }

    private func wake() {
        eventLoop.execute { [work, core] in
            // Before `start` there is no `TransportCore` yet, and the work stays in the queue.
            if let core = core.value { Self.performQueued(work, core) }
        }
    }

    package func flush() {
        guard !work.isEmpty, eventLoop.inEventLoop, let core = core.value else { return }
        Self.performQueued(work, core)
    }

    private static func performQueued(_ work: Mailbox<PeerWork>, _ core: TransportCore) {
        var batch: [PeerWork] = []
        work.drain(into: &batch)
        for work in batch { core.perform(work) }
    }

    /// Starts to process work and to listen for peers.
    /// - Throws: `PeerListenError` if one of the URLs cannot be bound.
    package func start(_ identity: PeerIdentity, host: any PeerHost, listeningAt urls: [String]) async throws {
        let settings = settings
        let logger = logger
        let boxed = core
        let mailbox = work
        let prepared: EventLoopPromise<Void> = eventLoop.makePromise()
        eventLoop.execute { [eventLoop] in
            let core = TransportCore(settings, identity: identity, eventLoop: eventLoop, logger: logger)
            boxed.value = core
            core.start(host)
            Self.performQueued(mailbox, core)
            guard let admission = core.admission else { return prepared.succeed() }
            admission.prepare { prepared.succeed() }
        }
        try await prepared.futureResult.get()
        for url in urls {
            guard let address = PeerAddress(url: url) else { throw PeerListenError(url: url, reason: "no address") }
            do {
                let channel = try await bind(address)
                listeners.withLock { $0.append(channel) }
            } catch {
                throw PeerListenError(url: url, reason: NetworkErrorText.text(error))
            }
            logger.info("serving peer traffic", metadata: ["address": "\(address.host)"])
        }
    }

    /// Fetches another member's database for a member that has not started.
    /// - Returns: the path of the durable file.
    package func fetchDatabase(from member: MemberID, at url: String, for identity: PeerIdentity) async throws -> String
    {
        let path: EventLoopPromise<String> = eventLoop.makePromise()
        eventLoop.execute { [settings, eventLoop, logger] in
            let core = TransportCore(settings, identity: identity, eventLoop: eventLoop, logger: logger)
            DatabaseFetch(from: member, core: core) { path.completeWith($0) }.start(url)
        }
        return try await path.futureResult.get()
    }

    /// Shares the peer port with another server, which from now on gets the connections that do not speak HTTP/1.
    ///
    /// etcd up to 3.5 answers gRPC on its peer ports, too.
    /// - Parameter divide: sets up each new connection. It installs the other server's handlers, or for HTTP/1 calls
    ///   the closure that it is given. Called on the transport's event loop.
    package func share(_ divide: @escaping ConnectionRouter) { router.withLock { $0 = divide } }

    private func bind(_ address: PeerAddress) async throws -> any Channel {
        let boxed = core
        let tls: ServerTLS?
        switch address {
        case .tls:
            guard let listenTLS = settings.listenTLS else { throw PeerFailure.noTLS }
            tls = listenTLS
        case .tcp, .unix: tls = nil
        }
        let servesDatabase = settings.servesDatabaseInsecurely || tls?.verifiesClients == true
        let listener = Listener(group: eventLoop, limit: settings.connectionLimit)
        return try await listener.bind(
            reusesPort: settings.reusesPorts,
            options: {
                $0.childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
                    .childChannelOption(.socketOption(.so_keepalive), value: 1)
                    .childChannelOption(
                        .writeBufferWaterMark,
                        value: .init(low: PeerLimits.streamBufferBytes / 2, high: PeerLimits.streamBufferBytes))
            },
            accepted: { [self] channel in
                guard let core = boxed.value, !core.isStopped else { throw PeerFailure.closed }
                let divide = router.withLock { $0 }
                core.idleConnections.accepted(channel, servesGRPC: divide != nil)
                try tls?.install(on: channel)
                if let divide {
                    try divide(channel) { channel in
                        guard let core = boxed.value else { throw PeerFailure.closed }
                        (try? channel.pipeline.syncOperations.handler(type: PeerGRPCGate.self))?.speaksHTTP1 = true
                        try Self.installHTTP1(on: channel, core, servesDatabase: servesDatabase)
                    }
                    if core.admission != nil { try channel.pipeline.syncOperations.addHandler(PeerGRPCGate(core)) }
                } else {
                    try Self.installHTTP1(on: channel, core, servesDatabase: servesDatabase)
                }
            }
        ) { bootstrap in
            switch address {
            case .tcp(let host, let port), .tls(let host, let port):
                bootstrap.bind(address: Listener.address(of: host), port: port)
            case .unix(let path): bootstrap.bind(unixDomainSocketPath: path, cleanupExistingSocketFile: true)
            }
        }.get()
    }

    private static func installHTTP1(
        on channel: any Channel, _ core: TransportCore, servesDatabase: Bool
    ) throws {
        let pipeline = channel.pipeline.syncOperations
        let bodyEncoder = ChunkedBodyEncoder()
        try pipeline.addHandler(bodyEncoder)
        try pipeline.addHandler(IdleStateHandler(readTimeout: PeerLimits.requestTimeout))
        try pipeline.addHTTP1Requests()
        try pipeline.addHandler(
            PeerServerHandler(core, core.endpoints, bodyEncoder: bodyEncoder, servesDatabase: servesDatabase))
    }

    /// Calls `body` with the transport's statistics, on the transport's event loop. If that loop has shut down, `body`
    /// is not called.
    package func withStatistics(_ body: @escaping @Sendable (NetworkStatistics) -> Void) {
        let boxed = core
        eventLoop.execute { body(boxed.value?.statistics ?? NetworkStatistics()) }
    }

    /// Asks the other members for their state. `body` is called on the transport's event loop, with the reports of the
    /// members that have answered in time.
    package func collectReports(_ body: @escaping @Sendable ([MemberID: JSON]) -> Void) {
        eventLoop.execute { [core] in
            guard let core = core.value else { return body([:]) }
            core.reportCollector.ask(body)
        }
    }

    /// Tells the transport that the member is about to stop. From then on, no warning is logged when the member refuses
    /// incoming messages.
    package func memberStops() {
        let boxed = core
        eventLoop.execute { boxed.value?.memberStops = true }
    }

    /// Closes all connections. Messages that the member sends afterwards are dropped.
    package func stop() async {
        let channels = listeners.withLock { listeners in
            defer { listeners = [] }
            return listeners
        }
        // Closing a closed channel throws, which is harmless.
        for channel in channels { try? await channel.close() }
        let boxed = core
        try? await eventLoop.submit { boxed.value?.stop() }.get()
        // Break a reference cycle: the `router` closure retains the client API server, which retains this transport.
        router.withLock { $0 = nil }
    }
}

/// A function that detects a new connection's protocol from its first bytes, and installs the handlers for it. For
/// HTTP/1 it calls `http1`, which installs the peer transport's handlers.
package typealias ConnectionRouter =
    @Sendable (_ channel: any Channel, _ http1: @escaping @Sendable (any Channel) throws -> Void) throws -> Void

/// The error for a peer URL on which the member cannot listen.
package struct PeerListenError: Error, CustomStringConvertible {
    package var url: String
    package var reason: String
    package var description: String { "cannot listen on \(url): \(reason)" }

    package init(url: String, reason: String) {
        self.url = url
        self.reason = reason
    }
}
