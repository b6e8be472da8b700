internal import Base
internal import MartletApply
internal import MartletEtcdProto
internal import MartletMembership
internal import Platform
internal import RaftCore

/// The check of `--strict-reconfig-check`: whether a quorum still works after a change of the membership.
///
/// The member that receives a change from a client calls `checkAsReceiver`, and the leader calls `checkAsLeader` just
/// before it appends the change, once `isLeaderInformed`. Both must have applied the earlier changes
/// (docs/internals/consensus.md).
struct ReconfigurationCheck {
    /// How long a member must have been connected for the receiver of a change to count it as healthy.
    private static let healthInterval: Duration = .seconds(5)

    /// A member to which the leader has no working connection of its own counts only if it has answered within this
    /// many ticks. It may have connected to the leader, as a pod does that has no name in DNS yet.
    private static let answerTicks: Int = 2

    private let context: MemberContext
    /// How long a member must have been connected to count as healthy.
    private let connectedFor: Duration
    /// The members that have not answered the leader for an election timeout. Only the leader knows them.
    private let silent: [MemberID]
    /// The members that answer the leader although it cannot connect to them. Only the leader knows them.
    private let answering: [MemberID]

    private var cluster: RaftCluster { context.applier.cluster }

    /// Checks a client's change by etcd's rules.
    static func checkAsReceiver(_ change: MembershipChange, _ context: MemberContext) throws(EtcdError) {
        let check = ReconfigurationCheck(context: context, connectedFor: healthInterval, silent: [], answering: [])
        switch change {
        case .add(let member): try check.checkAddition(isLearner: member.isLearner)
        case .remove(let id): try check.checkRemoval(of: id)
        case .promote, .updatePeerURLs: break
        }
    }

    /// Returns whether the leader can tell which members run, for a change that arrived at `arrival`. A member that has
    /// just ended looks like one that answers without a connection, until it has missed some heartbeats.
    static func isLeaderInformed(since arrival: Instant, _ context: MemberContext) -> Bool {
        context.now - arrival >= context.configuration.heartbeatInterval * (answerTicks + 2)
            || answeringWithoutConnection(context).isEmpty
    }

    private static func answeringWithoutConnection(_ context: MemberContext) -> [MemberID] {
        let progress = context.node.status.progress
        return context.applier.cluster.members.map(\.id).filter { id in
            guard id != context.localID, context.peers.activity(of: id) == nil, let peer = progress[id] else {
                return false
            }
            return peer.match > .zero && peer.silentTicks <= answerTicks
        }
    }

    /// Checks a change against the membership to which it will be applied.
    ///
    /// The leader does not ask how old its connections are. The receiver has done that, and its own connections can be
    /// older, so the leader would refuse ordinary changes that a follower of etcd has no way to report.
    static func checkAsLeader(_ change: MembershipChange, _ context: MemberContext) throws(EtcdError) {
        assert(context.node.isLeader, "only the leader knows which members answer it")
        let cluster: RaftCluster = context.applier.cluster
        // An invalid change has no effect, and every member gives its client the reason when it applies the entry.
        guard (try? cluster.validate(change, learnerLimit: .max)) != nil else { return }
        let progress = context.node.status.progress
        let silent: [MemberID] = cluster.members.map(\.id).filter {
            $0 != context.localID && progress[$0]?.silentTicks ?? 0 >= context.configuration.electionTicks
        }
        let check = ReconfigurationCheck(
            context: context, connectedFor: .zero, silent: silent, answering: answeringWithoutConnection(context))
        switch change {
        case .add(let member): if !member.isLearner { try check.checkAddition(isLearner: false) }
        case .remove(let id): try check.checkRemoval(of: id)
        case .promote(let id): try check.checkPromotion(of: id)
        case .updatePeerURLs: break
        }
    }

    private func checkAddition(isLearner: Bool) throws(EtcdError) {
        let voters: [MemberID] = cluster.voters.map(\.id)
        if !isLearner, !cluster.isReadyToAddVoter {
            warn("rejecting member add request; not enough healthy members")
            throw .notEnoughStartedMembers
        }
        // When a learner is added, even voters that cannot store entries count as healthy. A learner changes no quorum,
        // and may be meant to replace a member with a degraded disk.
        let healthy: Int = voters.count { isLearner ? isConnected($0) : isHealthy($0) }
        guard voters.count > 1, healthy < RaftCluster.quorum(of: voters.count + 1) else { return }
        warn(
            "rejecting member add request; local member has not been connected to all peers, reconfigure breaks active "
                + "quorum")
        throw .unhealthy
    }

    private func checkRemoval(of id: MemberID) throws(EtcdError) {
        guard cluster[id]?.isLearner == false else { return }
        if !cluster.isReadyToRemoveVoter(id) {
            warn("rejecting member remove request; not enough healthy members", "requested-member-remove-id", id)
            throw .notEnoughStartedMembers
        }
        // An unreachable member may always be removed, because it is not part of the active quorum.
        if id != context.localID, context.peers.activity(of: id) == nil, !answering.contains(id) { return }
        let voters: [MemberID] = cluster.voters.map(\.id)
        let remaining: Int = voters.count(where: isHealthy) - (isDown(id) ? 0 : 1)
        guard remaining < RaftCluster.quorum(of: voters.count - 1) else { return }
        warn(
            "rejecting member remove request; local member has not been connected to all peers, reconfigure breaks "
                + "active quorum", "requested-member-remove", id)
        throw .unhealthy
    }

    private func checkPromotion(of id: MemberID) throws(EtcdError) {
        guard cluster.isReadyToPromote(id) else {
            warn("rejecting member promote request; not enough healthy members", "requested-member-promote-id", id)
            throw .notEnoughStartedMembers
        }
        // A learner that has stopped still has nearly all of the log, unless much has been written since.
        let isLearnerDown: Bool = context.health.reports(of: [id]).contains { $0.report.isDown }
        guard isLearnerDown || !isHealthy(id) else { return }
        let voters: [MemberID] = cluster.voters.map(\.id)
        guard voters.count(where: isHealthy) < RaftCluster.quorum(of: voters.count + 1) else { return }
        warn(
            "rejecting member promote request; the learner is down, reconfigure breaks active quorum",
            "requested-member-promote-id", id)
        throw .learnerNotReady
    }

    private func isHealthy(_ id: MemberID) -> Bool { isConnected(id) && !isDown(id) }

    /// Returns whether a member has been connected for long enough. This member always is.
    private func isConnected(_ id: MemberID) -> Bool {
        if id == context.localID || answering.contains(id) { return true }
        return context.peers.activity(of: id).map { context.now - $0 >= connectedFor } ?? false
    }

    /// Returns whether a member is known to store no entries, although it may be connected.
    private func isDown(_ id: MemberID) -> Bool {
        if id == context.localID { return context.health.own.isDown }
        return silent.contains(id) || context.health.isDown(id, among: context.node.configuration.voters.ids)
    }

    private func warn(_ message: String) { context.log(.warn, message, ["local-member-id": "\(context.localID)"]) }

    private func warn(_ message: String, _ field: String, _ id: MemberID) {
        context.log(.warn, message, ["local-member-id": "\(context.localID)", field: "\(id)"])
    }
}
