internal import Base
internal import Logging
internal import MartletBackend
internal import MartletConnections
internal import MartletEtcdProto
internal import MartletIntegrity
internal import MartletMemberCore
internal import MartletTLS
internal import NIOCore
internal import NIOHTTP1
internal import NIOPosix
internal import Platform
internal import RaftCore

/// The state of a ``RaftTransport``: its peers, and the nodes that send to it but are not known members yet. All of it
/// lives on one event loop, so that a batch of outgoing messages costs one thread hop, whatever the number of peers.
final class TransportCore {
    let eventLoop: any EventLoop
    var identity: PeerIdentity
    let connector: PeerConnector
    let logger: Logger
    let clock: any Clock
    let storage: SnapshotStorage
    /// The threads that read and write databases, because the event loop must not wait for a disk.
    let diskThreads: NIOThreadPool
    let requestTimeout: TimeAmount
    let snapshotIdleTimeout: TimeAmount
    private(set) var host: (any PeerHost)?
    private(set) var peers: [Peer] = []
    private var remotes: [(id: MemberID, remote: Remote)] = []
    private(set) var removedMembers: Set<MemberID> = []
    private var snapshotsInFlight = 0
    var snapshotRateLimiter: SnapshotRateLimiter
    private var received: [Message] = []
    private var deliversSoon = false
    private(set) var isStopped = false
    /// True once the member is about to stop. No warning is logged then when it refuses incoming messages.
    var memberStops = false
    /// The peers that have refused a request because this member was removed from the cluster.
    private var reportersOfRemoval: Set<MemberID> = []
    /// The checksums of what this member's applied entries did. Martlet peers ask for them to detect diverging data.
    private(set) var checksumHeader: ChecksumHeader
    /// The traffic counters shared by all senders whose member ID is missing or unknown.
    private let unknownSenders = PeerMetrics(.none)
    private var databaseSyncs = NetworkStatistics().databaseSyncs
    private(set) var probes: PeerProbes?
    let idleConnections: IdleConnections
    private(set) lazy var reportCollector: PeerReportCollector = PeerReportCollector(self)
    private(set) lazy var identities: IdentityExchange = IdentityExchange(self)
    private(set) lazy var foreignCalls: ForeignCalls = ForeignCalls(self)
    /// The check of the callers' certificates, or nil if the transport has no ``PeerPortRule``.
    private(set) var admission: PeerAdmission?
    private var receivedDatabases = 0
    /// The memory budget for raft messages that are still arriving in POST requests. A `MsgSnap` counts without its
    /// database.
    var incoming = ByteBudget(limit: PeerLimits.incomingBytes)
    /// The number of databases that are being sent to members that have requested them.
    var databaseResponses = 0
    /// The callbacks that answer peers which have reported that this member's data differs from theirs, by report
    /// number. They are called when this member has checked its data.
    var divergenceReports: [UInt64: (SelfCheckResult?) -> Void] = [:]
    var lastDivergenceReport: UInt64 = 0

    init(_ settings: RaftTransport.Settings, identity: PeerIdentity, eventLoop: any EventLoop, logger: Logger) {
        self.identity = identity
        checksumHeader = ChecksumHeader(cluster: identity.clusterID, member: identity.localID)
        self.eventLoop = eventLoop
        self.logger = logger
        clock = settings.clock
        idleConnections = IdleConnections(limit: settings.connectionLimit.maximum, eventLoop: eventLoop)
        storage = SnapshotStorage(
            disk: settings.disk, clock: settings.clock, directory: settings.snapshotDirectory,
            check: settings.checkDatabase)
        diskThreads = settings.diskThreads
        snapshotRateLimiter = SnapshotRateLimiter(bytesPerSecond: settings.snapshotBytesPerSecond)
        requestTimeout = TimeAmount(settings.requestTimeout)
        snapshotIdleTimeout = TimeAmount(settings.snapshotIdleTimeout)
        connector = PeerConnector(
            eventLoop: eventLoop, dialTimeout: .seconds(1) + TimeAmount(settings.electionTimeout),
            tls: settings.dialTLS, source: settings.source)
        if let rule = settings.peerPortRule { admission = PeerAdmission(rule, core: self) }
    }

    func now() -> Instant { clock.now() }

    private(set) lazy var endpoints = PeerEndpoints(self)

    /// Creates the writer for a database that is about to be received. Its file gets a unique name.
    func writeBehind(
        pause: @escaping (Bool) -> Void, failed: @escaping (any Error) -> Void
    ) -> DatabaseWriteBehind {
        receivedDatabases += 1
        return DatabaseWriteBehind(
            storage, number: receivedDatabases, threads: diskThreads, eventLoop: eventLoop, pause: pause, failed: failed
        )
    }

    /// Creates the reader for a database that is about to be sent. All such readers share one rate limit.
    func readAhead(of copy: BackendCopy, into bodyEncoder: any DatabaseWriter) -> DatabaseReadAhead {
        let pace = DatabaseReadAhead.Pace(pieceBytes: snapshotRateLimiter.pieceBytes) { [self] in
            snapshotRateLimiter.wait(for: $0, at: now())
        }
        return DatabaseReadAhead(copy, into: bodyEncoder, pace: pace, threads: diskThreads, eventLoop: eventLoop)
    }

    func start(_ host: any PeerHost) {
        self.host = host
        let probes = PeerProbes(self)
        self.probes = probes
        probes.start()
    }

    func stop() {
        isStopped = true
        probes?.stop()
        probes = nil
        idleConnections.stop()
        admission?.stop()
        reportCollector.close()
        for peer in peers { peer.stop() }
        peers = []
        for remote in remotes { remote.remote.pipeline.stop() }
        remotes = []
        divergenceReports = [:]
        host = nil
    }

    // MARK: Metrics

    /// Returns the metrics of a sender. All unknown senders share one set of metrics.
    func record(of id: MemberID?) -> PeerMetrics {
        guard let id else { return unknownSenders }
        return peer(id)?.record ?? remotes.first { $0.id == id }?.remote.record ?? unknownSenders
    }

    var statistics: NetworkStatistics {
        var statistics = NetworkStatistics()
        statistics.peers = (peers.map(\.statistics) + remotes.map { $0.remote.record.value }).sorted { $0.id < $1.id }
        statistics.unknownSenders = unknownSenders.value
        statistics.databaseSyncs = databaseSyncs
        return statistics
    }

    /// Records the duration of the final sync of a database that was received from another member.
    func count(_ database: DatabaseWriteBehind.Database) {
        databaseSyncs.observe(database.syncDuration.inSeconds)
    }

    // MARK: Work of the member

    func perform(_ work: PeerWork) {
        guard !isStopped else { return }
        for status in work.identityStatuses { identities.update(status) }
        for change in work.changes where !change.isRemoval { apply(change) }
        for message in work.messages { route(message) }
        for peer in peers where peer.hasQueued { peer.flush() }
        // Apply removals after sending, so that a removed member still gets the commit index of its removal.
        for change in work.changes where change.isRemoval { apply(change) }
        for snapshot in work.snapshots { send(snapshot) }
        for promotion in work.promotions { forward(promotion) }
        forward(work.leaseRequests)
        if work.asksVersions { requestVersions() }
        if let checksums = work.applyChecksums {
            let isUrgent = checksums.isQuarantined != checksumHeader.checksums.isQuarantined
            checksumHeader.checksums = checksums
            if isUrgent { probes?.requestProbes() }
        }
        for item in work.corruption { perform(item) }
    }

    func peer(_ id: MemberID) -> Peer? { peers.first { $0.id == id } }

    func probeRequested(by id: MemberID) { probes?.probeRequested(by: id) }

    private func apply(_ change: PeerChange) {
        switch change {
        case .add(let id, let urls):
            guard id != identity.localID else { return }
            admission?.note(urls, of: id)
            if let peer = peer(id) { return peer.update(urls) }
            let known = remotes.first { $0.id == id }?.remote.record
            let peer = Peer(id, urls: urls, core: self, record: known ?? PeerMetrics(id))
            peers.append(peer)
            peers.sort { $0.id < $1.id }
            remotes.removeAll { entry in
                guard entry.id == id else { return false }
                entry.remote.pipeline.stop()
                return true
            }
            peer.start()
        case .remove(let id):
            removedMembers.insert(id)
            identities.forget(id)
            admission?.forget(id)
            guard let index = peers.firstIndex(where: { $0.id == id }) else { return }
            peers.remove(at: index).stop()
        case .restrict(let isRecorded): admission?.follow(ownRecord: isRecorded)
        }
    }

    private func route(_ message: Message) {
        if let peer = peer(message.to) { return peer.queue(message) }
        if let remote = remotes.first(where: { $0.id == message.to }) {
            // Ignore a full queue. The recipient is not a known member yet, so dropped messages to it are not counted.
            _ = remote.remote.pipeline.post(message)
            return
        }
        logger.debug(
            "ignored message send request; unknown remote peer target",
            metadata: ["type": "\(message.type)", "unknown-target-peer-id": "\(message.to)"])
    }

    private func send(_ snapshot: OutgoingSnapshot) {
        let id = snapshot.message.to
        guard let peer = peer(id), snapshotsInFlight < PeerLimits.snapshotsInFlight else {
            report(.snapshotSent(to: id, failed: true))
            return
        }
        snapshotsInFlight += 1
        peer.metrics.snapshotsSent.begin()
        let start = now()
        let metrics = peer.record
        let sender = SnapshotSender(snapshot, to: peer, core: self) { [weak self, weak peer] sender, error in
            guard let self else { return }
            snapshotsInFlight -= 1
            peer?.snapshots.removeAll { $0 === sender }
            metrics.value.snapshotsSent.end(after: error == nil ? (now() - start).inSeconds : nil)
            if let error {
                metrics.value.sendFailures += 1
                peer?.failed("failed to send database snapshot: \(NetworkErrorText.text(error))")
                unreachable(id)
            } else {
                peer?.succeeded()
            }
            report(.snapshotSent(to: id, failed: error != nil))
        }
        peer.snapshots.append(sender)
        sender.start()
    }

    // MARK: Reports to the member

    /// Passes an event of the transport to the member, and returns whether the member has accepted it.
    @discardableResult
    func report(_ report: PeerReport) -> Bool { host?.report(report, isIdle: false) ?? false }

    func unreachable(_ id: MemberID) { report(.unreachable(id)) }

    /// Returns the reason to refuse a posted message, or nil if it is accepted.
    func refusal(of message: Message) -> PeerRefusal? {
        if removedMembers.contains(message.from) { return .forbidden("cannot process message from removed member") }
        if message.to != identity.localID { return .forbidden("cannot process message to mismatch member") }
        return nil
    }

    /// Queues a received message for the member. The messages of one iteration of the event loop are delivered
    /// together.
    func receive(_ message: Message) {
        guard message.to == identity.localID else {
            logger.warning(
                "ignored message to mismatched member",
                metadata: ["from": "\(message.from)", "to": "\(message.to)", "type": "\(message.type)"])
            return
        }
        guard !removedMembers.contains(message.from) else { return }
        if message.carriesCalls { return receiveCalls(message) }
        received.append(message)
        if received.count >= PeerLimits.messagesPerBatch { return deliver() }
        guard !deliversSoon else { return }
        deliversSoon = true
        let bound = NIOLoopBound(self, eventLoop: eventLoop)
        eventLoop.execute {
            bound.value.deliversSoon = false
            bound.value.deliver()
        }
    }

    private func receiveCalls(_ message: Message) {
        guard let peer = peer(message.from) else { return }
        guard let frames = CallFrame.decode(message.context) else { return peer.metrics.receiveFailures += 1 }
        peer.tunnel.receive(frames)
    }

    /// Passes a received `MsgSnap` to the member, after all messages that arrived earlier. The snapshot's database is
    /// already durable.
    func receiveSnapshot(_ message: Message) {
        deliver()
        if !report(.snapshot(message)) {
            record(of: message.from).value.receiveFailures += 1
            if memberStops { return }
            logger.warning("dropped a received snapshot: the member is too busy", metadata: ["from": "\(message.from)"])
        }
    }

    private func deliver() {
        guard !received.isEmpty else { return }
        var batch: [Message] = []
        swap(&batch, &received)
        let count = batch.count
        // A small batch suggests that this event loop has no other work. It may then do the member's WAL write on its
        // own thread.
        let isIdle = count <= PeerLimits.idleBatch
        if host?.report(.messages(batch), isIdle: isIdle) != true {
            for message in batch { record(of: message.from).value.receiveFailures += 1 }
            if memberStops { return }
            logger.warning("dropped received messages: the member is too busy", metadata: ["count": "\(count)"])
        }
    }

    /// Handles a peer's report that this member has been removed from the cluster.
    func removed(reportedBy peer: MemberID) {
        guard reportersOfRemoval.insert(peer).inserted else { return }
        logger.error("the member has been permanently removed from the cluster", metadata: ["reported-by": "\(peer)"])
        report(.removedFromCluster(reportedBy: peer))
    }

    // MARK: Senders

    /// Remembers the URLs of a node that has sent a request but is not a known member, so that its raft messages can be
    /// answered.
    func remember(_ introduction: PeerIntroduction) {
        if let id = introduction.from { remember(id, introduction.peerURLs) }
    }

    private func remember(_ id: MemberID, _ urls: [String]) {
        guard id != .none, id != identity.localID, !urls.isEmpty, peer(id) == nil, !removedMembers.contains(id) else {
            return
        }
        if let known = remotes.first(where: { $0.id == id }) {
            known.remote.pipeline.urls.replace(with: urls)
            return
        }
        // A connection that is still open may deliver a request after the transport has stopped.
        guard !isStopped else { return }
        // If too many non-members are remembered, forget the oldest. Its next request registers it again.
        if remotes.count >= PeerLimits.remotes { remotes.removeFirst().remote.pipeline.stop() }
        remotes.append((id, Remote(id, urls: urls, core: self)))
    }

    // MARK: Requests

    /// Sends the leader a request to promote a learner.
    private func forward(_ promotion: ForwardedPromotion) {
        guard let leader = peer(promotion.leader) else {
            report(.promoted(number: promotion.number, .timeout))
            return
        }
        if leader.takesCalls { return leader.tunnel.send(promotion) }
        var request = PeerRequest(
            method: .POST, path: "/members/promote/\(promotion.learner.rawValue)", timeout: requestTimeout)
        if let token = promotion.token { request.headers.add(name: "Authorization", value: token) }
        leader.connections.send(request) { [weak self] result in
            let error: EtcdError? =
                switch result {
                case .success(let response): PromotionResponse.error(status: response.status, body: response.body)
                case .failure: .timeout
                }
            self?.report(.promoted(number: promotion.number, error))
        }
    }

    private func requestVersions() {
        let round = VersionRound(count: peers.count) { [weak self] versions in self?.report(.versions(versions)) }
        for peer in peers {
            let id = peer.id
            PeerVersions.request(from: id, urls: peer.urls.urls, through: connector, timeout: requestTimeout) {
                [weak self] answer in
                // A Martlet peer reports an etcd version too. So tell the member whether the peer is Martlet or etcd
                // before passing on that version.
                guard answer.server != nil, let probes = self?.probes else { return round.add(answer) }
                probes.identify(id) { round.add(answer) }
            }
        }
    }
}
