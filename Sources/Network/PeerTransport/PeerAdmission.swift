internal import Base
internal import Logging
internal import MartletConnections
internal import MartletMemberCore
internal import MartletMembership
internal import MartletTLS
internal import NIOCore
internal import NIOHTTP1

/// Enforces a ``PeerPortRule``: while it holds, the peer port serves only certificates that are valid for the host of a
/// member's peer URL. Used on its event loop only.
///
/// The transport reports the members and the cluster's record, and calls `admits` before each request. A connection
/// that has been admitted is closed when it no longer passes.
final class PeerAdmission {
    /// The pause between two reviews, the least pause between two rounds of questions to the peers, and their timeout.
    private static let interval: TimeAmount = .seconds(1)
    /// The least pause between two log lines about refusals. A refused member calls many times in a second.
    private static let logInterval: TimeAmount = .seconds(5)

    private unowned let core: TransportCore
    private let rule: PeerPortRule
    /// Each member's peer URLs, with those that it has had since this process started. A member runs at its former URL
    /// until it is restarted, and it must stay in the quorum so that a mistyped `member update` can be corrected.
    private var urls: [MemberID: Set<String>] = [:]
    private var admitted: [ObjectIdentifier: (channel: any Channel, names: CertificateNames)] = [:]
    /// The admitted connections that carry a member's raft stream, and that the rule would refuse.
    private var unfitStreams: Set<ObjectIdentifier> = [] {
        didSet { rule.wouldRefuseStream = !unfitStreams.isEmpty }
    }
    /// Whether this member's store has the record that requests the rule.
    private(set) var isRecorded: Bool = false
    /// Whether a peer has the record. A new member relies on this until it has received the record itself.
    private var isRecordedByPeer: Bool = false
    private var timer: Scheduled<Void>?
    private var nextRound: NIODeadline = .distantPast
    private var nextLine: NIODeadline = .distantPast

    init(_ rule: PeerPortRule, core: TransportCore) {
        self.rule = rule
        self.core = core
    }

    /// Finds out whether the rule holds, before the port opens. The member's first report of its state follows the
    /// record, if its store has one. A new member's store is empty, so its peers are asked instead.
    func prepare(then finish: @escaping () -> Void) {
        guard rule.isNeeded else { return finish() }
        core.endpoints.memberClient.statistics { [weak self] statistics in
            guard let self, !core.isStopped else { return finish() }
            let own: MemberStatistics.Member? = statistics?.members.first { $0.id == self.core.identity.localID }
            // The flags count only for a new member. A member with data may have their default, which is localhost.
            note(own?.peerURLs ?? (statistics == nil ? [] : core.identity.peerURLs), of: core.identity.localID)
            // A member has no name in its own store until it has caught up for the first time.
            guard !isRecorded, own?.name.isEmpty ?? true else { return finish() }
            askPeers { [weak self] isRecorded in
                self?.follow(peersRecord: isRecorded)
                finish()
            }
        }
    }

    func stop() {
        timer.take()?.cancel()
        admitted = [:]
    }

    // MARK: The cluster

    func note(_ peerURLs: [String], of id: MemberID) {
        if !core.removedMembers.contains(id) { urls[id, default: []].formUnion(peerURLs) }
    }

    func forget(_ id: MemberID) { urls[id] = nil }

    func follow(ownRecord isRecorded: Bool) {
        self.isRecorded = isRecorded
        isRecordedByPeer = false
        update()
    }

    /// - Parameter isRecorded: whether some peer has the record, or nil if none has answered.
    private func follow(peersRecord isRecorded: Bool?) {
        guard let isRecorded, !self.isRecorded else { return }
        isRecordedByPeer = isRecorded
        update()
    }

    private func update() {
        let isRequested: Bool = isRecorded || isRecordedByPeer
        guard rule.isRequested != isRequested else { return }
        rule.isRequested = isRequested
        timer.take()?.cancel()
        if rule.isNeeded {
            core.logger.info(
                isRequested
                    ? "the peer port admits only certificates that are valid for a member's peer URL"
                    : "the peer port admits every certificate of its authorities again")
        }
        // The review waits for the next task, because the members may be reported after the record.
        if isRequested { scheduleReview(in: .zero) }
    }

    // MARK: Connections

    /// Returns whether a connection may be served. Its TLS handshake, if it has one, must have ended.
    func admits(_ channel: any Channel) -> Bool {
        let id = ObjectIdentifier(channel)
        // A plain listener next to one with TLS checks no certificates.
        guard admitted[id] == nil, TLSPeer.isSecure(channel) else { return true }
        let names: CertificateNames = TLSPeer.names(of: channel) ?? CertificateNames()
        guard belongsToMember(names) || !rule.isEnforced else {
            logRefusal(of: names, at: channel)
            // The caller may be a member that was added or moved while this one was behind. If that member leads, this
            // one cannot catch up before it admits the caller.
            if nextRound <= core.eventLoop.now { askPeers { _ in } }
            return false
        }
        admitted[id] = (channel, names)
        channel.closeFuture.assumeIsolated().whenComplete { [weak self] _ in
            self?.admitted[id] = nil
            self?.unfitStreams.remove(id)
        }
        return true
    }

    /// Notes that an admitted connection carries the raft stream of a member.
    func noteStream(on channel: any Channel) {
        let id = ObjectIdentifier(channel)
        if let names = admitted[id]?.names, !belongsToMember(names) { unfitStreams.insert(id) }
    }

    private func belongsToMember(_ names: CertificateNames) -> Bool { names.match(oneOf: urls.values.joined()) }

    private func scheduleReview(in delay: TimeAmount) {
        guard !core.isStopped else { return }
        timer = core.eventLoop.assumeIsolated().scheduleTask(in: delay) { [weak self] in self?.review() }
    }

    /// Closes the connections that no longer pass. It also looks for a renewed certificate of this member, so that the
    /// warning about an unfit one appears while the connections with the former one still last.
    private func review() {
        scheduleReview(in: Self.interval)
        guard rule.isEnforced else { return }
        _ = core.connector.tls?.reload()
        for (id, connection) in admitted where !belongsToMember(connection.names) {
            admitted[id] = nil
            logRefusal(of: connection.names, at: connection.channel)
            connection.channel.close(promise: nil)
        }
        if isRecordedByPeer { askPeers { [weak self] in self?.follow(peersRecord: $0) } }
    }

    private func logRefusal(of names: CertificateNames, at channel: any Channel) {
        guard nextLine <= core.eventLoop.now else { return }
        nextLine = core.eventLoop.now + Self.logInterval
        core.logger.warning(
            "rejected connection on peer endpoint",
            metadata: [
                "remote-addr": "\(NetworkErrorText.text(channel.remoteAddress))",
                "common-name": "\(names.commonName.prefix(128))",
                "error": "\(PeerRefusal.notMemberCertificate.text)",
                "remedy": "if it is a member's, issue it for that URL's host, or set --peer-cert-allowed-cn",
            ])
    }

    // MARK: Questions to the peers

    /// Asks all peers for their member lists, and notes the URLs in them. The answers can be trusted, because this
    /// member verifies the certificates of those that it dials.
    /// - Parameter finish: gets whether some peer has the record, or nil if none has answered.
    private func askPeers(then finish: @escaping (Bool?) -> Void) {
        nextRound = core.eventLoop.now + Self.interval
        let targets: [String] = core.peers.flatMap(\.urls.urls)
        if targets.isEmpty { return finish(nil) }
        var remaining: Int = targets.count
        var isRecorded: Bool?
        for url in targets {
            SinglePeerRequest.send(.GET, "/members", to: url, through: core.connector, timeout: Self.interval) {
                [weak self, weak core] result in
                if let response = try? result.get(), let cluster = ClusterDirectory.cluster(in: response),
                    cluster.id == core?.identity.clusterID
                {
                    for member in cluster.members { self?.note(member.peerURLs, of: member.id) }
                    isRecorded = isRecorded == true || response.headers.contains(name: PeerHeader.membersOnly)
                }
                remaining -= 1
                if remaining == 0 { finish(isRecorded) }
            }
        }
    }
}

/// Applies ``PeerAdmission`` to the gRPC that `--peer-grpc` serves at the peer port. It stands behind the handler that
/// detects the protocol. ``PeerServerHandler`` checks HTTP/1 itself, so that it can tell a caller why it is refused.
final class PeerGRPCGate: ChannelInboundHandler {
    typealias InboundIn = NIOAny

    private weak var core: TransportCore?
    /// Whether the connection has turned out to speak HTTP/1.
    var speaksHTTP1: Bool = false

    init(_ core: TransportCore) { self.core = core }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard speaksHTTP1 || core?.admission?.admits(context.channel) == true else {
            return context.close(promise: nil)
        }
        context.fireChannelRead(data)
    }
}
