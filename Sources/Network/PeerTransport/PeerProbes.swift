internal import Base
internal import Logging
internal import MartletConnections
internal import MartletIntegrity
internal import MartletMemberCore
internal import NIOCore
internal import NIOHTTP1
internal import Platform

/// Probes every peer at regular intervals, to learn whether it responds, how far its clock is off, and, for a Martlet
/// member, its apply checksums. Used on its event loop only.
final class PeerProbes {
    private let core: TransportCore
    private var timer: RepeatedTask?
    /// The round-robin index of the standby connection that the next probes use.
    private var connectionIndex = 0
    /// The checksums of each peer that were last reported to the member.
    private var reportedChecksums: [MemberID: PeerChecksums] = [:]
    /// Whether each peer was last reported as a Martlet.
    private(set) var reportedAsMartlet: [MemberID: Bool] = [:]
    /// When each peer was last probed at its request.
    private var requestedProbes: [MemberID: Instant] = [:]

    init(_ core: TransportCore) { self.core = core }

    func start() {
        let bound = NIOLoopBound(self, eventLoop: core.eventLoop)
        // Probes use the peer's standby connections one after the other.
        let pause = TimeAmount.nanoseconds(PeerLimits.probingInterval.nanoseconds / Int64(StandbyConnections.count))
        timer = core.eventLoop.scheduleRepeatedTask(initialDelay: pause, delay: pause) { _ in
            bound.value.probeAll(headers: [:])
            for peer in bound.value.core.peers where peer.hasStream { peer.connections.keepOne() }
        }
    }

    func stop() { timer?.cancel() }

    /// Asks every peer to probe this member now, so that the peers read its ``ChecksumHeader`` before their next
    /// regular probe.
    func requestProbes() { probeAll(headers: [PeerHeader.from: core.identity.localID.description]) }

    /// Probes a peer that has requested it. Anyone can send such a request, so there is a limit for each peer
    /// (``PeerLimits/requestedProbeInterval``).
    func probeRequested(by id: MemberID) {
        guard let peer = core.peer(id) else { return }
        let now = core.now()
        if let last = requestedProbes[id], now - last < PeerLimits.requestedProbeInterval { return }
        requestedProbes[id] = now
        probe(peer, headers: [:])
    }

    /// Finds out whether a peer is Martlet or etcd and reports it to the member, unless a probe already has. It uses a
    /// connection of its own, so that the standby connections stay free.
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

    /// Reports the apply checksums of a peer to the member, when they are new.
    private func reportChecksums(in response: ReceivedResponse, of id: MemberID) {
        // Another member, or one of another cluster, may listen at the address.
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
