internal import Base
internal import MartletApply
internal import MartletMembership
internal import RaftCore

// A committed membership change waits before it is applied, and therefore before it is answered.
//
// A member that restarts without the commit index asks a quorum of the former membership for it. After one of two
// members has been removed, that quorum no longer exists. Two rules prevent this:
//
// 1. A voter applies a change only when its own WAL has a durable commit index that covers the change.
// 2. A voter applies its own removal, and stops, only when another voter has applied the removal and shows that by
//    refusing its connections. Until then the removed voter serves no clients, but still votes and can lead.
extension Member {
    /// Whether the next committed entry is a change of the membership that may not be applied yet.
    var isMembershipChangeHeld: Bool {
        guard let entry = entries.next, entry.type == .confChange else { return false }
        return awaitsCommitIndex(of: entry) || awaitsConfirmation(of: entry)
    }

    /// Whether the cluster has committed this member's removal, and the member waits until another voter knows that.
    var isAwaitingOwnRemoval: Bool { context.node.deferredConfChange != nil }

    /// Starts the work that a held membership change waits for: syncing the commit index, or getting a removal
    /// confirmed. The caller invokes this when raft has nothing more ready.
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

    /// Handles a peer's report that this member has been removed from the cluster.
    func removalReported(by peer: MemberID) {
        // A voter ignores a learner's report, because a learner cannot tell the remaining voters about the commit.
        let isVoter: Bool = context.confState.voters.contains(context.localID)
        if isVoter, context.applier.cluster[peer]?.isLearner == true { return }
        reconfiguration.leave(context)
    }

    private func awaitsCommitIndex(of entry: Entry) -> Bool {
        guard entry.index > context.node.securedCommit, !reconfiguration.isRemoved,
            !context.configuration.has(.applyChangeBeforeSync)
        else { return false }
        // A learner need not wait: no quorum depends on it, and an agent uses it as soon as its promotion is answered.
        guard context.confState.voters.contains(context.localID) else { return false }
        // A member whose WAL hangs need not wait if there are more than two voters: the others form a quorum, and it
        // serves what they commit.
        return !health.isLogStalled || context.confState.voters.count <= 2
    }

    private func awaitsConfirmation(of entry: Entry) -> Bool {
        let voters: [MemberID] = context.confState.voters
        // `--force-new-cluster` removes the other members after this entry, so none would be left to confirm the
        // removal.
        guard !reconfiguration.isRemoved, voters.count > 1, voters.contains(context.localID),
            !(context.configuration.forcesNewCluster && !context.startup.isCaughtUp),
            !context.configuration.has(.leaveBeforeOthersKnow),
            let change = try? ConfChange(decoding: entry.data)
        else { return false }
        return change.type == .removeNode && change.nodeID == context.localID
    }
}
