internal import Base
internal import MartletApply
internal import MartletMVCC
internal import MartletMembership
internal import Platform
internal import RaftCore

// These methods handle the network's reports, and hand outgoing messages and peer changes to the network.
extension Member {
    /// Registers the peers known at start-up.
    func addInitialPeers() {
        let cluster = context.applier.cluster
        addPeers()
        for id in cluster.removed { context.outgoing.changes.append(.remove(id)) }
        guard cluster.members.isEmpty else { return }
        for member in context.configuration.joining?.members ?? [] where member.id != context.localID {
            context.outgoing.changes.append(.add(member.id, peerURLs: member.peerURLs))
        }
    }

    private func addPeers() {
        for member in context.applier.cluster.members where member.id != context.localID {
            context.outgoing.changes.append(.add(member.id, peerURLs: member.peerURLs))
        }
    }

    func handle(_ report: PeerReport) {
        switch report {
        case .messages(let received):
            let dropped = droppedMessageType
            for message in received where identity.admits(message, context) {
                if message.type == .snapshot {
                    refuseBareSnapshot(message)
                } else {
                    messages.receive(message, dropping: dropped, context)
                }
            }
        case .snapshot(let message): if identity.admits(message, context) { messages.receive(message, context) }
        case .unreachable(let id): context.node.reportUnreachable(id)
        case .snapshotSent(let id, let failed): snapshots.sent(to: id, failed: failed, context)
        case .activity(let id, let since):
            context.peers.setActivity(of: id, since: since)
            guard since != nil else { break }
            contact.requestComparison(context)
            versions.peerBecameReachable(context)
        case .ended(let id): processEnded(of: id)
        case .versions(let answers): versions.received(answers, context)
        case .program(let id, let isMartlet):
            context.peers.setProgram(of: id, isMartlet: isMartlet)
            context.chooseTokenForm()
        case .applyChecksums(let id, let account):
            if !identity.isForeign(id) { integrity.received(account, from: id, context) }
        case .identity(let id, let status): identity.received(status, from: id, context)
        case .calledByOtherCluster(let call): loneBootstrap.called(call, context)
        case .corruption(let report):
            integrity.handle(report, context)
            refuseClientsInQuarantine()
        case .promoted(let number, let error): reconfiguration.forwardedAnswer(number, error, context)
        case .leasesAnswered(let all):
            for (number, answer) in all { leases.forwardedAnswer(number, answer, &rounds, context) }
        case .removedFromCluster(let peer): removalReported(by: peer)
        }
    }

    /// Logs and drops a snapshot message that came without its database. Raft would replace the log with a snapshot
    /// whose state is missing, and the member could neither continue nor restart.
    private func refuseBareSnapshot(_ message: Message) {
        context.log(
            .warn, "refused a snapshot that came without its database",
            [
                "local-member-id": "\(context.localID)", "from": "\(message.from)",
                "snapshot-index": "\(message.snapshot?.metadata.index ?? .zero)",
            ])
    }

    private func processEnded(of id: MemberID) {
        guard id == context.node.leader, !context.node.isLeader else { return }
        context.log(
            .warn, "the leader's process has ended; not waiting for the election timeout",
            ["local-member-id": "\(context.localID)", "leader-id": "\(id)", "term": "\(context.node.term)"])
        context.node.leaderHasEnded()
    }

    /// Sends raft's messages, except those to removed members and those that the cluster's identity rules out. A
    /// snapshot message is queued until the backend file can be sent with it.
    func send(_ outgoing: [Message]) {
        for message in outgoing where !context.applier.cluster.isRemoved(message.to) && identity.maySend(message) {
            if message.type == .snapshot {
                snapshots.send(message, context)
            } else {
                messages.send(message, context)
            }
        }
    }

    // MARK: - Membership

    /// Updates the network and the per-peer state after a membership change has been applied.
    func membershipChanged(_ change: MembershipChange) {
        switch change {
        case .add(let member):
            assert(context.applier.cluster[member.id] != nil, "member \(member.id) is not in the membership")
            guard member.id != context.localID else { return }
            context.outgoing.changes.append(.add(member.id, peerURLs: member.peerURLs))
        case .updatePeerURLs(let id, let urls):
            assert(context.applier.cluster[id]?.peerURLs == urls, "member \(id) has other URLs in the membership")
            if id != context.localID { context.outgoing.changes.append(.add(id, peerURLs: urls)) }
        case .promote(let id):
            assert(context.applier.cluster[id]?.isLearner == false, "member \(id) is still a learner")
        case .remove(let id):
            assert(context.applier.cluster.isRemoved(id), "member \(id) is still in the membership")
            guard id != context.localID else { return }
            messages.removing(id, at: context.now)
            forget(id)
            context.outgoing.changes.append(.remove(id))
        }
    }

    /// Updates the network and the per-peer state after another member's database, with its member list, has replaced
    /// this member's.
    func membershipReplaced(_ former: RaftCluster) {
        let cluster = context.applier.cluster
        assert(cluster.localID == former.localID, "the new store is that of member \(cluster.localID)")
        for member in former.members where cluster[member.id] == nil {
            forget(member.id)
            context.outgoing.changes.append(.remove(member.id))
        }
        for id in cluster.removed where !former.isRemoved(id) { context.outgoing.changes.append(.remove(id)) }
        addPeers()
        if cluster.isRemoved(context.localID) { reconfiguration.leave(context) }
    }

    private func forget(_ peer: MemberID) {
        context.peers.forget(peer)
        context.leaderLease.forget(peer)
        integrity.settleDivergence(with: peer, context)
        snapshots.forget(peer)
    }
}
