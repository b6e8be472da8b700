internal import Base
internal import MartletApply
internal import MartletMembership
internal import RaftCore

// A committed membership change is applied and answered only when no restart can leave the cluster stuck behind it.
//
// A member that restarts without the commit index has the old membership, and must learn the index from a quorum of it.
// After one of two members has been removed, that quorum no longer exists. Two rules keep the remaining member from
// getting stuck:
//
// 1. A voter applies a change only when its own WAL has a durable commit index that covers the change.
// 2. A voter applies its own removal, and stops, only after another voter has applied it. The other voter shows this by
//    refusing the removed one's connections. Until then the removed voter serves no clients, but still votes and can
//    lead.
extension Member {
    /// Whether the next committed entry is a change of the membership that may not be applied yet.
    var isMembershipChangeHeld: Bool {
        guard let entry = entries.next, entry.type == .confChange else { return false }
        return awaitsCommitIndex(of: entry) || awaitsConfirmation(of: entry)
    }

    /// Whether this member's removal is committed, but the member keeps running until another voter has applied it.
    var isAwaitingOwnRemoval: Bool { context.node.deferredConfChange != nil }

    /// Starts what must happen before a committed membership change may be applied: the commit index is synced, and
    /// another voter confirms this member's own removal. Call this when raft has no further `Ready`.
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
        // A voter ignores a learner's report of its removal. The remaining voters must learn that the removal is
        // committed, and a learner cannot tell them.
        let isVoter: Bool = context.confState.voters.contains(context.localID)
        if isVoter, context.applier.cluster[peer]?.isLearner == true { return }
        reconfiguration.leave(context)
    }

    private func awaitsCommitIndex(of entry: Entry) -> Bool {
        guard entry.index > context.node.securedCommit, !reconfiguration.isRemoved,
            !context.configuration.has(.applyChangeBeforeSync)
        else { return false }
        // A learner applies the change without waiting for its WAL. No quorum depends on it, and an automated caller
        // uses it as soon as its promotion is answered.
        guard context.confState.voters.contains(context.localID) else { return false }
        // With more than two voters, a member whose WAL hangs applies the change without a sync. The others form a
        // quorum, and this member serves what they commit.
        return !health.isLogStalled || context.confState.voters.count <= 2
    }

    private func awaitsConfirmation(of entry: Entry) -> Bool {
        let voters: [MemberID] = context.confState.voters
        // `--force-new-cluster` removes the other members after this entry, so none would be left to confirm this
        // member's removal.
        guard !reconfiguration.isRemoved, voters.count > 1, voters.contains(context.localID),
            !(context.configuration.forcesNewCluster && !context.startup.isCaughtUp),
            !context.configuration.has(.leaveBeforeOthersKnow),
            let change = try? ConfChange(decoding: entry.data)
        else { return false }
        return change.type == .removeNode && change.nodeID == context.localID
    }
}
