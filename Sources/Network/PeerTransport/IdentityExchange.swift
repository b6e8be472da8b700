internal import Base
internal import MartletMemberCore
internal import NIOCore
internal import NIOHTTP1
internal import Platform

/// Carries ``IdentityHeader``s between this member and its peers. Used on its event loop only.
///
/// Every raft connection begins with the headers of both ends, so the member knows a peer's status before it gets that
/// peer's messages. A later change is announced in a probe of its own.
final class IdentityExchange {
    private unowned let core: TransportCore
    /// The latest header of each sender, as last passed on to the member.
    private var received: [MemberID: IdentityHeader] = [:]
    /// The senders that have sent a header since the last call of ``forgetSilentStrangers()``.
    private var heard: Set<MemberID> = []
    /// The peers to which an announcement is in flight, or waits to be repeated.
    private var announcing: Set<MemberID> = []
    /// The number of the last change that each peer is known to have received.
    private var delivered: [MemberID: UInt64] = [:]

    init(_ core: TransportCore) { self.core = core }

    // MARK: From peers

    /// Passes a sender's status to the member, if it is news and concerns this cluster.
    func note(_ header: IdentityHeader) {
        let sender = header.status.record.member
        guard header.status.record.cluster == core.identity.clusterID, sender != core.identity.localID else { return }
        let former = received[sender]
        if let former, former.run == header.run, former.change > header.change { return }
        if former == nil, received.count >= core.peers.count + PeerLimits.remotes {
            for id in received.keys.sorted() where core.peer(id) == nil { forget(id) }
        }
        received[sender] = header
        heard.insert(sender)
        guard former?.status != header.status else { return }
        core.report(.identity(of: sender, header.status))
        disconnectIfForeign(sender)
    }

    /// Handles the beginning of a raft connection, on which a missing header shows that the sender has no status.
    func connected(_ sender: MemberID, sending header: IdentityHeader?) {
        if let header { note(header) } else { forget(sender) }
    }

    /// Forgets a sender's status, because it has been removed, or has connected with a program that sends none.
    func forget(_ sender: MemberID) {
        delivered[sender] = nil
        heard.remove(sender)
        if received.removeValue(forKey: sender) != nil { core.report(.identity(of: sender, nil)) }
    }

    /// Forgets the senders that are no peers and have been silent since the last call, so that the member stops
    /// reporting one of another cluster once that has been shut down.
    func forgetSilentStrangers() {
        for id in received.keys.sorted() where core.peer(id) == nil && !heard.contains(id) { forget(id) }
        heard.removeAll(keepingCapacity: true)
    }

    /// Returns whether a header shows that its sender belongs to another cluster with this cluster's ID.
    func isForeign(_ header: IdentityHeader) -> Bool {
        guard let own = core.identity.header?.status.record else { return false }
        return header.status.record.cluster == own.cluster && own.conflicts(with: header.status.record)
    }

    private func disconnectIfForeign(_ id: MemberID) {
        if let header = received[id], isForeign(header) { core.peer(id)?.closeOutgoingStreams() }
    }

    // MARK: To peers

    /// Makes `status` this member's status in all further headers, and announces it to the connected peers.
    func update(_ status: IdentityStatus) {
        let former = core.identity.header
        core.identity.header = IdentityHeader(
            status, run: former?.run ?? UInt64(truncatingIfNeeded: core.now().nanoseconds),
            change: (former?.change ?? 0) + 1)
        for peer in core.peers {
            announce(to: peer.id)
            disconnectIfForeign(peer.id)
        }
    }

    /// Sends this member's header to a peer that understands it, until the peer has the latest one. A peer without a
    /// stream needs no announcement, because it gets the header when it connects.
    func announce(to id: MemberID) {
        // The first status of a run precedes all of its connections.
        guard let header = core.identity.header, header.change > delivered[id] ?? 1, received[id] != nil,
            let peer = core.peer(id), peer.hasStream, announcing.insert(id).inserted
        else { return }
        SinglePeerRequest.send(
            .GET, "/raft/probing", to: peer.urls.current ?? "", headers: [PeerHeader.identity: header.text],
            through: core.connector, timeout: PeerLimits.probeTimeout
        ) { [weak core] result in
            guard let core, !core.isStopped else { return }
            let isDelivered = (try? result.get())?.status == 200
            if isDelivered { core.identities.delivered[id] = header.change }
            let bound = NIOLoopBound(core, eventLoop: core.eventLoop)
            core.eventLoop.scheduleTask(in: isDelivered ? .zero : PeerLimits.redialInterval) {
                bound.value.identities.announcing.remove(id)
                bound.value.identities.announce(to: id)
            }
        }
    }
}
