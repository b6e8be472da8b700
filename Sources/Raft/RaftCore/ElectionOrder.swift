internal import Base

/// The order in which voters campaign after they lose their leader: by ascending ID, starting after the leader's and
/// wrapping around.
///
/// With random timeouts the first of two followers campaigns after 1.33 election timeouts on average, and sometimes all
/// campaign at once. With this order no voter campaigns before the others' leader leases have expired, and each one has
/// time to win before the next starts. See docs/internals/consensus.md.
package struct ElectionOrder: Equatable {
    /// The ticks between two voters' campaigns, if the election timeout is long enough. The nodes' ticks are not
    /// synchronised, so the real gap may be one tick shorter, which is still enough for two message round trips.
    package static let spacing = 3
    /// How many times a voter retries its pre-vote requests, one tick apart, because peers whose leader lease expires a
    /// little later ignore the first requests. Retries are harmless: a pre-vote request changes no term and no vote.
    package static let retries = 4
    /// The number of ticks for which a voter does not campaign after it has granted a pre-vote.
    package static let backoff = 2

    /// The number of voters that campaign before this one.
    package let place: Int
    /// The number of voters, not counting the lost leader.
    package let count: Int

    /// Computes the place of voter `id` in the order that follows the loss of `leader`.
    /// - Parameter voters: all voters, in ascending order.
    package init(of id: MemberID, after leader: MemberID, among voters: [MemberID]) {
        let behind = voters.count { $0 > leader && $0 < id }
        let ahead = voters.count { $0 < leader && $0 < id }
        let upper = voters.count { $0 > leader }
        place = id > leader ? behind : upper + ahead
        count = voters.count { $0 != leader }
        assert(place <= count, "place \(place) among \(count) voters")
    }

    /// Returns how many ticks this voter waits without a leader before it campaigns. Like a random timeout, the wait is
    /// between one and two election timeouts, because other voters grant no votes during the first timeout. Returns nil
    /// if that range is too small to give each voter a different tick.
    package func timeout(electionTicks: Int) -> Int? {
        let availableTicks = electionTicks - 2
        let gaps = count - 1
        guard availableTicks >= gaps, availableTicks >= 0 else { return nil }
        let delay = gaps * Self.spacing <= availableTicks ? place * Self.spacing : place * availableTicks / gaps
        assert(place >= count || delay <= availableTicks, "a voter campaigns later than with a random timeout")
        return electionTicks + 1 + delay
    }
}

extension Raft {
    private var graceTicks: Int { config.outlastsShortPauses ? config.electionTicks / 2 : 0 }

    /// The ticks after which this node campaigns.
    var electionTimeout: Int {
        guard config.ordersCampaigns else { return randomizedElectionTimeout }
        if role == .preCandidate && preVoteRetries > 0 { return 1 }
        guard role == .follower, leader != .none else { return randomizedElectionTimeout }
        let order = ElectionOrder(of: id, after: leader, among: tracker.configuration.voters.ids)
        // `graceTicks` is extra time for a paused leader to resume. Ticks that this node missed while it waited for the
        // CPU count towards that time.
        let grace = max(0, graceTicks - missedTicks)
        return order.timeout(electionTicks: config.electionTicks).map { $0 + grace } ?? randomizedElectionTimeout
    }

    /// Updates the number of pre-vote retries left, before a campaign. A follower that has just lost its leader gets
    /// the full number, and each retry of a pre-candidate uses one.
    mutating func countPreVoteRetries() {
        if role == .follower && leader != .none {
            preVoteRetries = ElectionOrder.retries
        } else if role == .preCandidate && preVoteRetries > 0 {
            preVoteRetries -= 1
        }
    }

    /// Delays this node's campaign, so that the node to which it granted its pre-vote has time to win.
    mutating func backOff() { backoffTicks = ElectionOrder.backoff }

    /// Schedules this node's campaign after it refused its vote to `other`, whose log is behind. The delay gives
    /// `other` time to win with the remaining votes.
    mutating func scheduleCampaign(after other: MemberID) {
        let order = ElectionOrder(of: id, after: other, among: tracker.configuration.voters.ids)
        electionElapsed = max(electionElapsed, electionTimeout - ElectionOrder.backoff - order.place)
    }

    /// Counts the ticks since each peer's last response, and steps down if no quorum has responded within an election
    /// timeout (plus the extra wait of `Config.outlastsShortPauses`). The leader first sends `timeoutNow` to the most
    /// up-to-date voter. If that message arrives, the followers need not wait for their own timeouts.
    mutating func checkQuorumEachTick() {
        precondition(role == .leader, "only a leader checks its quorum")
        if !hasHeardQuorum { hasHeardQuorum = tracker.quorumActive }
        for p in 0..<tracker.progress.count where tracker.progress.ids[p] != id {
            tracker.progress[at: p].silentTicks += 1
            if tracker.progress[at: p].silentTicks >= config.electionTicks {
                tracker.progress[at: p].recentActive = false
            }
        }
        // A new leader waits two election timeouts for its first responses. They need a whole round trip, and its
        // election shows only that a round trip takes at most two timeouts.
        let timeout: Int = config.electionTicks + (hasHeardQuorum ? graceTicks : config.electionTicks)
        if tracker.quorumResponded(within: timeout) { return }
        warn("\(id) stepped down to follower since quorum is not active")
        if let mostUpToDateVoter {
            info("\(id) sends MsgTimeoutNow to \(mostUpToDateVoter), which may still hear it")
            send(Message(type: .timeoutNow, to: mostUpToDateVoter))
        }
        becomeFollower(term, leader: .none)
    }

    /// The voter with the highest known match index; among equals, the one that responded last.
    private var mostUpToDateVoter: MemberID? {
        var best: (id: MemberID, progress: Progress)?
        for voter in tracker.configuration.voters.ids where voter != id {
            guard let progress = tracker.progress[voter] else { continue }
            if let best, (best.progress.match, -best.progress.silentTicks) >= (progress.match, -progress.silentTicks) {
                continue
            }
            best = (voter, progress)
        }
        return best?.id
    }
}
