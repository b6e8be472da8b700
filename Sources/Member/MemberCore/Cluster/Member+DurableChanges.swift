internal import Base
internal import MartletApply
internal import MartletMembership
internal import RaftCore

// A committed change of the membership waits before it is applied, and so before it is answered.
//
// A member that restarts without a commit index asks a quorum of the former membership for it. After one of two members
// has been removed, that quorum no longer exists. So:
//
// 1. A voter applies a change only when its own log has a durable commit index that covers it.
// 2. A voter applies its own removal, and ends, only when another voter has applied it. That one says so by refusing
//    its connections. Until then it serves no clients, but it still votes and can lead.
extension Member {
    /// Whether the next committed entry is a change of the membership that may not be applied yet.
    var isMembershipChangeHeld: Bool {
        guard let entry = entries.next, entry.type == .confChange else { return false }
        return awaitsCommitIndex(of: entry) || awaitsConfirmation(of: entry)
    }

    /// Whether the cluster has committed this member's removal, and the member waits until another voter knows that.
    var isAwaitingOwnRemoval: Bool { context.node.deferredConfChange != nil }

    /// Does what a held change waits for. Called when raft has nothing more ready.
    func prepareMembershipChange(_ output: inout MemberOutput) {
        guard context.failure == nil, let entry = entries.next, entry.type == .confChange else {
            if isAwaitingOwnRemoval { context.node.deferredConfChange = nil }
            return
        }
        if entry.index > context.node.securedCommit, let work = context.node.secureCommitIndex() {
            output.log.append(work)
        }
        let deferred: LogIndex? = awaitsConfirmation(of: entry) ? entry.index : nil
        if deferred != nil, !isAwaitingOwnRemoval {
            context.log(
                .info, "this member has been removed; it ends when another voter confirms that",
                ["local-member-id": "\(context.localID)", "index": "\(entry.index)"])
        }
        context.node.deferredConfChange = deferred
    }

    /// A peer has refused this member as a removed one.
    func removalReported(by peer: MemberID) {
        // A learner cannot tell the remaining voters of the commit.
        let isVoter: Bool = context.confState.voters.contains(context.localID)
        if isVoter, context.applier.cluster[peer]?.isLearner == true { return }
        reconfiguration.leave(context)
    }

    private func awaitsCommitIndex(of entry: Entry) -> Bool {
        guard entry.index > context.node.securedCommit, !reconfiguration.isRemoved,
            !context.configuration.has(.applyChangeBeforeSync)
        else { return false }
        // No quorum depends on a learner, and an agent uses one as soon as its promotion has been answered.
        guard context.confState.voters.contains(context.localID) else { return false }
        // With more than two voters the others are a quorum, and a member whose log hangs serves what they commit.
        return !health.isLogStalled || context.confState.voters.count <= 2
    }

    private func awaitsConfirmation(of entry: Entry) -> Bool {
        let voters: [MemberID] = context.confState.voters
        // A forced start has removed the others behind this entry, so that none is left to confirm it.
        guard !reconfiguration.isRemoved, voters.count > 1, voters.contains(context.localID),
            !(context.configuration.forcesNewCluster && !context.startup.isCaughtUp),
            !context.configuration.has(.leaveBeforeOthersKnow),
            let change = try? ConfChange(decoding: entry.data)
        else { return false }
        return change.type == .removeNode && change.nodeID == context.localID
    }
}
