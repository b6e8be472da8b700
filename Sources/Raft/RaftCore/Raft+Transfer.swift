internal import Base

extension Raft {
    /// Starts a leadership transfer to a member, on the leader.
    mutating func transferLeadership(to target: MemberID) {
        guard let p = tracker.progress.position(target) else {
            return debug("\(id) no progress available for \(target)")
        }
        transferLeader(to: target, p)
    }

    mutating func transferLeader(to target: MemberID, _ p: Int) {
        assert(role == .leader, "only a leader transfers leadership")
        if tracker.progress[at: p].isLearner {
            return debug("\(id) is learner. Ignored transferring leadership")
        }
        if transferee != .none {
            if transferee == target {
                return info(
                    "\(id) [term \(term)] transfer leadership to \(target) is in progress, ignores request to same node \(target)"
                )
            }
            info("\(id) [term \(term)] abort previous transferring leadership to \(transferee)")
            transferee = .none
        }
        if target == id { return debug("\(id) is already leader. Ignored transferring leadership to self") }
        info("\(id) [term \(term)] starts to transfer leadership to \(target)")
        // The transfer is aborted after one election timeout.
        electionElapsed = 0
        transferee = target
        if tracker.progress[at: p].match == log.lastIndex {
            send(Message(type: .timeoutNow, to: target))
            info("\(id) sends MsgTimeoutNow to \(target) immediately as \(target) already has up-to-date log")
        } else {
            sendAppend(p)
        }
    }

    /// Makes this follower forget its leader, so that it grants pre-votes at once. The term and the election timer are
    /// unchanged.
    mutating func forgetLeader() {
        guard role == .follower else { return }
        if config.readOnly == .leaseBased { return error("ignoring MsgForgetLeader due to ReadOnlyLeaseBased") }
        if leader != .none {
            info("\(id) forgetting leader \(leader) at term \(term)")
            leader = .none
            trace(.leaderChanged(leader))
        }
    }

    /// Forgets a leader whose process has ended, and schedules a campaign before the election timeout. The first voter
    /// campaigns after two ticks, the second after four, and so on, so that they do not split the vote.
    mutating func leaderHasEnded() {
        guard role == .follower, leader != .none else { return }
        let ended = leader
        forgetLeader()
        guard leader == .none else { return }
        preVoteRetries = ElectionOrder.retries
        let order = ElectionOrder(of: id, after: ended, among: tracker.configuration.voters.ids)
        electionElapsed = max(electionElapsed, randomizedElectionTimeout - 2 * (order.place + 1))
    }
}
