internal import Base
internal import Logging
internal import MartletConnections
internal import MartletIntegrity
internal import MartletMemberCore
internal import NIOCore
internal import NIOHTTP1
internal import Platform

/// Probes every peer at regular intervals, to learn whether it responds and how far its clock is off. A Martlet peer
/// also returns checksums of what its applied entries did, which reveal diverging data. Used on its event loop only.
final class PeerProbes {
    private let core: TransportCore
    private var timer: RepeatedTask?
    /// Which of each peer's spare connections (``StandbyConnections``) carries the next probe. They take turns.
    private var connectionIndex = 0
    /// The checksums of each peer's applied entries, as last passed on to this member.
    private var reportedChecksums: [MemberID: PeerChecksums] = [:]
    /// Whether each peer runs Martlet and not etcd, as last passed on to this member.
    private(set) var reportedAsMartlet: [MemberID: Bool] = [:]
    /// When each peer was last probed because it had asked for a probe.
    private var requestedProbes: [MemberID: Instant] = [:]

    init(_ core: TransportCore) { self.core = core }

    func start() {
        let bound = NIOLoopBound(self, eventLoop: core.eventLoop)
        // Each peer has several spare connections, which carry the probes in turn. Each of them gets one probe per
        // interval.
        let pause = TimeAmount.nanoseconds(PeerLimits.probingInterval.nanoseconds / Int64(StandbyConnections.count))
        timer = core.eventLoop.scheduleRepeatedTask(initialDelay: pause, delay: pause) { _ in
            bound.value.probeAll(headers: [:])
            bound.value.core.identities.forgetSilentStrangers()
            for peer in bound.value.core.peers where peer.hasStream { peer.connections.keepOne() }
        }
    }

    func stop() { timer?.cancel() }

    /// Asks every peer to probe this member now. The peers then learn this member's checksums and quarantine state
    /// (``ChecksumHeader``) without waiting for their next regular probe.
    func requestProbes() { probeAll(headers: [PeerHeader.from: core.identity.localID.description]) }

    /// Probes a peer that has asked for a probe. Anyone can send such a request, so each peer is probed at most once
    /// per ``PeerLimits/requestedProbeInterval``.
    func probeRequested(by id: MemberID) {
        guard let peer = core.peer(id) else { return }
        let now = core.now()
        if let last = requestedProbes[id], now - last < PeerLimits.requestedProbeInterval { return }
        requestedProbes[id] = now
        probe(peer, headers: [:])
    }

    /// Finds out whether a peer runs Martlet or etcd, and tells this member, unless a regular probe already has. The
    /// request uses a new connection, so that the spare connections stay free for urgent messages.
    func identify(_ id: MemberID, then finish: @escaping () -> Void) {
        guard reportedAsMartlet[id] == nil, let url = core.peer(id)?.urls.current else { return finish() }
        SinglePeerRequest.send(
            .GET, "/raft/probing", to: url, headers: [PeerHeader.checksums: ChecksumHeader.request],
            through: core.connector, timeout: PeerLimits.probeTimeout
        ) { [weak self] result in
            if case .success(let response) = result, response.status == 200 {
                self?.reportImplementation(in: response, of: id)
            }
            finish()
        }
    }

    private func probeAll(headers: HTTPHeaders) {
        let known = Set(core.peers.map(\.id))
        reportedChecksums = reportedChecksums.filter { known.contains($0.key) }
        reportedAsMartlet = reportedAsMartlet.filter { known.contains($0.key) }
        requestedProbes = requestedProbes.filter { known.contains($0.key) }
        connectionIndex = (connectionIndex + 1) % StandbyConnections.count
        for peer in core.peers { probe(peer, headers: headers) }
    }

    private func probe(_ peer: Peer, headers: HTTPHeaders) {
        var headers = headers
        headers.add(name: PeerHeader.checksums, value: ChecksumHeader.request)
        let request = PeerRequest(
            method: .GET, path: "/raft/probing", headers: headers, timeout: PeerLimits.probeTimeout)
        let id = peer.id
        peer.standbyConnections.send(request, roundRobinIndex: connectionIndex) { [weak self] in
            self?.probed(id, $0)
        }
    }

    private func probed(_ id: MemberID, _ result: Result<ReceivedResponse, any Error>) {
        guard let peer = core.peer(id) else { return }
        switch result {
        case .success(let response) where response.status == 200:
            if let header = IdentityHeader(in: response.headers) { core.identities.note(header) }
            reportChecksums(in: response, of: id)
            reportImplementation(in: response, of: id)
            peer.metrics.roundTrips.observe(response.roundTrip.inSeconds)
            guard let theirs = Self.milliseconds(of: response.body) else { return }
            // The peer read its clock about half a round trip ago.
            let difference = Duration.milliseconds(core.clock.unixMilliseconds() - theirs) - response.roundTrip / 2
            peer.metrics.clockDifference = difference.inSeconds
            if difference > PeerLimits.clockDifference || difference < .zero - PeerLimits.clockDifference {
                warn(
                    id, "prober found high clock drift",
                    ["clock-drift": "\(difference)", "rtt": "\(response.roundTrip)"])
            }
        case .success(let response): probeFailed(id, PeerFailure.status(response.status, ""))
        case .failure(let error): probeFailed(id, error)
        }
    }

    private func reportImplementation(in response: ReceivedResponse, of id: MemberID) {
        let isMartlet: Bool = response.headers.contains(name: PeerHeader.checksums)
        if reportedAsMartlet[id] != isMartlet, core.report(.program(of: id, isMartlet: isMartlet)) {
            reportedAsMartlet[id] = isMartlet
        }
    }

    /// Passes the checksums of a peer's applied entries from its probe response to this member, if they have changed.
    private func reportChecksums(in response: ReceivedResponse, of id: MemberID) {
        // Check the IDs in the header, because another member, or one of another cluster, may listen at the peer's
        // address.
        guard let header = response.headers.first(name: PeerHeader.checksums).flatMap({ ChecksumHeader($0) }),
            header.member == id, header.cluster == core.identity.clusterID,
            header.checksums != reportedChecksums[id] ?? PeerChecksums()
        else { return }
        if core.report(.applyChecksums(of: id, header.checksums)) { reportedChecksums[id] = header.checksums }
    }

    private func probeFailed(_ id: MemberID, _ error: any Error) {
        // Forget the clock difference: the peer's clock may have been stepped since it was measured.
        core.peer(id)?.metrics.clockDifference = nil
        warn(id, "prober detected unhealthy status", ["error": "\(NetworkErrorText.text(error))"])
    }

    private func warn(_ id: MemberID, _ message: Logger.Message, _ fields: Logger.Metadata) {
        let ids: Logger.Metadata = ["round-tripper-name": "RAFT_MESSAGE", "remote-peer-id": "\(id)"]
        core.logger.warning(message, metadata: ids.merging(fields) { $1 })
    }

    /// Returns the time, in milliseconds since 1970, in a probe response such as
    /// `{"OK":true,"Now":"2026-11-23T20:20:51.430793107Z"}`.
    private static func milliseconds(of body: [UInt8]) -> Int64? {
        guard let text = (try? JSON.parse(body))?["Now"]?.string else { return nil }
        return RFC3339.milliseconds(of: text)
    }
}
