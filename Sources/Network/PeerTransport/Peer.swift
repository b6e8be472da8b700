internal import Base
internal import Logging
internal import MartletMemberCore
internal import NIOCore
internal import Platform
internal import RaftCore

/// The transport's state for one other member: two raft streams in each direction, the queue of messages to POST while
/// no stream is open, and whether the member can be reached. Used on its event loop only.
final class Peer {
    let id: MemberID
    private let core: TransportCore
    var urls: PeerURLs
    private var appendStream: OutgoingStream?
    private var messageStream: OutgoingStream?
    private var readers: [StreamReader] = []
    private let pipeline: PostPipeline
    let standbyConnections: StandbyConnections
    private(set) var activity: PeerActivity = .unknown
    /// The URLs that have refused connections since the peer was last reached.
    private var refusedURLs: Set<String> = []
    private var hasReportedEnd = false
    /// The reason that was last logged for the peer's refusal to open a raft stream.
    private var loggedRefusal: String?
    private var loggedExpectation: String?
    /// The peer's counters. They exclude the bytes sent on streams that are still open, which ``statistics`` adds.
    let record: PeerMetrics
    var metrics: NetworkStatistics.Peer {
        _read { yield record.value }
        _modify { yield &record.value }
    }
    /// The raft messages that wait for the next ``flush()``. `appends` is for the `MsgApp` stream, and `others` has the
    /// rest.
    private var appends: [Message] = []
    private var others: [Message] = []
    /// Snapshots that are being sent to this peer.
    var snapshots: [SnapshotSender] = []
    var leaseRequests: LeaseRequestQueue = LeaseRequestQueue()
    let tunnel: CallTunnel
    /// The HTTP connections for client calls that are forwarded to this peer, but not over the raft streams.
    private(set) lazy var connections: ConnectionPool = ConnectionPool(
        core, urls: { [weak self] in self?.urls.urls ?? [] },
        stream: { [weak self] in self?.readers.lazy.compactMap(\.target).first })

    /// Whether client calls are forwarded to this peer inside raft messages, and not as HTTP requests of their own.
    /// Until the peer has dialled its streams, raft messages go as slow POSTs. An open connection in `connections` is
    /// preferred during that time.
    var takesCalls: Bool {
        appendStream?.takesCalls ?? messageStream?.takesCalls
            ?? (!connections.hasConnection && readers.contains(where: \.takesCalls))
    }
    var postsMessages: Bool { messageStream == nil }

    init(_ id: MemberID, urls: [String], core: TransportCore, record: PeerMetrics) {
        self.id = id
        self.core = core
        self.urls = PeerURLs(urls)
        self.record = record
        tunnel = CallTunnel(core, to: id)
        pipeline = PostPipeline(core, to: id, urls: PeerURLs(urls))
        standbyConnections = StandbyConnections(core, urls: PeerURLs(urls))
    }

    func start() {
        core.logger.info("starting remote peer", metadata: ["remote-peer-id": "\(id)"])
        pipeline.onOutcome = { [weak self] outcome in
            guard let self else { return }
            switch outcome {
            case .success: succeeded()
            case .failure(let error):
                metrics.sendFailures += 1
                failed("failed to post message: \(error)")
            }
        }
        for kind in StreamKind.allCases {
            let reader = StreamReader(kind, of: self, core: core)
            readers.append(reader)
            reader.start()
        }
    }

    func update(_ urls: [String]) {
        self.urls.replace(with: urls)
        pipeline.urls.replace(with: urls)
        standbyConnections.update(urls)
    }

    func stop() {
        for reader in readers { reader.stop() }
        closeOutgoingStreams()
        pipeline.stop()
        standbyConnections.close()
        connections.close()
        tunnel.retryAll()
        for sender in snapshots { sender.cancel() }
        core.logger.info("stopped remote peer", metadata: ["remote-peer-id": "\(id)"])
    }

    // MARK: Streams

    /// Starts to send on a stream that the peer has dialled. It replaces any earlier stream of the same kind.
    func attach(_ stream: OutgoingStream) {
        switch stream.kind {
        case .append:
            if replace(appendStream) { core.unreachable(id) }
            appendStream = stream
        case .message:
            if replace(messageStream) { core.unreachable(id) }
            messageStream = stream
        }
        tunnel.retryAll()
        succeeded()
        core.identities.announce(to: id)
        core.logger.info(
            "established TCP streaming connection with remote peer",
            metadata: [
                "stream-writer-type": "\(stream.kind.rawValue)", "local-member-id": "\(core.identity.localID)",
                "remote-peer-id": "\(id)",
            ])
    }

    func closeOutgoingStreams() {
        for stream in [appendStream, messageStream] { stream?.close() }
    }

    /// Closes a stream that is being replaced.
    /// - Returns: whether queued messages were lost with the stream.
    private func replace(_ stream: OutgoingStream?) -> Bool {
        guard let stream else { return false }
        retire(stream)
        return stream.close()
    }

    /// Adds the bytes that a closing stream has sent to the peer's counters, unless they have been added before.
    private func retire(_ stream: OutgoingStream) {
        guard stream === appendStream || stream === messageStream else { return }
        metrics.sentBytes += stream.sentBytes
    }

    var statistics: NetworkStatistics.Peer {
        var statistics = metrics
        for stream in [appendStream, messageStream] { statistics.sentBytes += stream?.sentBytes ?? 0 }
        return statistics
    }

    /// Removes a stream whose connection has closed.
    func detach(_ stream: OutgoingStream) {
        let lostMessages = stream.close()
        retire(stream)
        if appendStream === stream { appendStream = nil }
        if messageStream === stream { messageStream = nil }
        tunnel.retryAll()
        if lostMessages { core.unreachable(id) }
        core.logger.warning(
            "lost TCP streaming connection with remote peer",
            metadata: [
                "stream-writer-type": "\(stream.kind.rawValue)", "local-member-id": "\(core.identity.localID)",
                "remote-peer-id": "\(id)",
            ])
    }

    // MARK: Sending

    var hasQueued: Bool { !appends.isEmpty || !others.isEmpty }

    /// Queues a raft message for the next ``flush()``.
    func queue(_ message: Message) {
        if message.type == .append {
            appends.append(message)
        } else {
            others.append(message)
            // Also post `MsgTimeoutNow` on an idle spare connection. A partitioned leader sends that message when it
            // steps down, and its streams are stuck then. Receiving the message twice is harmless.
            if message.type == .timeoutNow { standbyConnections.post(message) }
        }
    }

    func queue(amongAppends message: Message) { appends.append(message) }

    /// Sends the queued raft messages, with one write for each stream.
    func flush() {
        var isComplete = true
        if !appends.isEmpty {
            isComplete = send(appends, over: appendStream ?? messageStream)
            appends.removeAll(keepingCapacity: true)
        }
        if !others.isEmpty {
            isComplete = send(others, over: messageStream) && isComplete
            others.removeAll(keepingCapacity: true)
        }
        if !isComplete {
            metrics.sendFailures += 1
            core.unreachable(id)
        }
    }

    private func send(_ messages: [Message], over stream: OutgoingStream?) -> Bool {
        if let stream { return stream.send(messages) }
        var isComplete = true
        for message in messages where !pipeline.post(message) { isComplete = false }
        return isComplete
    }

    // MARK: Activity

    /// Whether any raft stream from or to the peer is open. Streams can stay open while a new dial fails.
    var hasStream: Bool { appendStream != nil || messageStream != nil || readers.contains(where: \.isAttached) }

    func succeeded() {
        refusedURLs = []
        hasReportedEnd = false
        loggedRefusal = nil
        guard case .active = activity else {
            core.logger.info("peer became active", metadata: ["peer-id": "\(id)"])
            let now = core.now()
            activity = .active(since: now)
            metrics.isActive = true
            core.report(.activity(of: id, since: now))
            standbyConnections.open()
            return
        }
    }

    /// Records that one of the peer's URLs has refused a connection. The peer is reported as stopped only when all its
    /// URLs refuse and no stream is open. A refusal alone is no proof: a proxy may refuse new connections while old
    /// ones still work.
    func refused(at url: String) {
        refusedURLs.insert(url)
        guard !hasReportedEnd, urls.urls.allSatisfy(refusedURLs.contains), !hasStream else { return }
        hasReportedEnd = true
        core.report(.ended(id))
    }

    /// Logs that a raft stream was refused for a reason that will last until the configuration changes. Each reason is
    /// logged once, and not at every dial.
    func refused(because failure: PeerFailure) {
        // Log the peer's response text unchanged, because container entrypoint scripts wait for that text in the log.
        let reason = if case .status(_, let text) = failure { text } else { "\(failure)" }
        guard loggedRefusal != reason else { return }
        loggedRefusal = reason
        core.logger.warning(
            "request sent was ignored by remote peer",
            metadata: [
                "remote-peer-id": "\(id)", "local-member-id": "\(core.identity.localID)",
                "local-member-cluster-id": "\(core.identity.clusterID)", "error": "\(reason)",
            ])
    }

    /// Logs that the peer expects another member ID at this member's URL, which means that the member was replaced.
    /// Container entrypoint scripts wait for this log line.
    func expectsAnotherMember(_ expected: String) {
        guard exchange(&loggedExpectation, with: expected) != expected else { return }
        core.logger.warning(
            "ignored streaming request; ID mismatch",
            metadata: [
                "local-member-id": "\(core.identity.localID)", "remote-peer-id-from": "\(id)",
                "remote-peer-id-header": "\(expected)",
            ])
    }

    func failed(_ reason: String) {
        switch activity {
        case .active:
            metrics.isActive = false
            metrics.disconnections += 1
            core.logger.warning(
                "peer became inactive (message send to peer failed)",
                metadata: ["peer-id": "\(id)", "error": "\(reason)"])
            core.report(.activity(of: id, since: nil))
        case .unknown, .inactive: core.logger.debug("\(reason)", metadata: ["peer-id": "\(id)"])
        }
        activity = .inactive
    }
}

/// Whether a peer can be reached.
enum PeerActivity: Equatable {
    case unknown
    case active(since: Instant)
    case inactive
}

/// A node that sends raft messages to this member, but is not in this member's view of the cluster yet. It has no raft
/// streams, so each message to it is sent as a POST.
final class Remote {
    let pipeline: PostPipeline
    let record: PeerMetrics

    init(_ id: MemberID, urls: [String], core: TransportCore) {
        pipeline = PostPipeline(core, to: id, urls: PeerURLs(urls))
        record = PeerMetrics(id)
    }
}
