internal import Base

/// The membership that a node currently uses.
public struct MembershipConfig: Sendable, Hashable {
    /// The members that vote, in the incoming set and, in a joint configuration, the outgoing set.
    public internal(set) var voters = JointConfig()
    /// Whether the leader leaves the joint configuration automatically once it is applied.
    public internal(set) var autoLeave = false
    /// Members that receive the log and do not vote. They are in neither half of `voters`.
    public internal(set) var learners = MajorityConfig()
    /// Voters of the outgoing half that become learners when the cluster leaves the joint configuration.
    public internal(set) var learnersNext = MajorityConfig()

    /// Creates a configuration without members.
    public init() {}

    /// The membership in the form that snapshots use.
    public var confState: ConfState {
        ConfState(
            voters: voters.incoming.ids, learners: learners.ids, votersOutgoing: voters.outgoing.ids,
            learnersNext: learnersNext.ids, autoLeave: autoLeave)
    }
}

/// The membership, the progress of each member, and the votes of the current election.
package struct Tracker: Sendable {
    package var configuration = MembershipConfig()
    package var progress = ProgressMap()
    /// The responses to this node's vote requests, in the order of arrival. Only a member's first response counts.
    private var votes: [(id: MemberID, granted: Bool)] = []
    let maxInflightMessages: Int
    let maxInflightBytes: UInt64

    package init(maxInflightMessages: Int, maxInflightBytes: UInt64) {
        precondition(maxInflightMessages > 0, "no append could be sent")
        self.maxInflightMessages = maxInflightMessages
        self.maxInflightBytes = maxInflightBytes
    }

    var newInflights: Inflights { Inflights(maxCount: maxInflightMessages, maxBytes: maxInflightBytes) }

    /// Whether the cluster has exactly one voter.
    var isSingleton: Bool { configuration.voters.incoming.count == 1 && !configuration.voters.isJoint }

    /// The highest index that a quorum has acknowledged.
    func committedIndex() -> LogIndex {
        configuration.voters.committedIndex { id in
            guard let p = progress.position(id) else { return nil }
            return progress[at: p].match
        }
    }

    /// Whether the voters that have responded since the last check are a quorum.
    var quorumActive: Bool {
        configuration.voters.voteResult { id in
            guard let p = progress.position(id), !progress[at: p].isLearner else { return nil }
            return progress[at: p].recentActive
        } == .won
    }

    /// Whether the voters that have responded within the last `limit` ticks are a quorum.
    func quorumResponded(within limit: Int) -> Bool {
        configuration.voters.voteResult { id in
            guard let p = progress.position(id), !progress[at: p].isLearner else { return nil }
            return progress[at: p].silentTicks < limit
        } == .won
    }

    mutating func resetVotes() { votes.removeAll(keepingCapacity: true) }

    mutating func recordVote(_ id: MemberID, granted: Bool) {
        if votes.contains(where: { $0.id == id }) { return }
        votes.append((id, granted))
    }

    /// Counts the granted and rejected votes of the voters, and returns the outcome of the election so far.
    func tally() -> (granted: Int, rejected: Int, result: VoteResult) {
        var granted = 0
        var rejected = 0
        for vote in votes {
            guard let p = progress.position(vote.id), !progress[at: p].isLearner else { continue }
            if vote.granted { granted += 1 } else { rejected += 1 }
        }
        let result = configuration.voters.voteResult { id in votes.first { $0.id == id }?.granted }
        assert(result != .won || granted > configuration.voters.incoming.count / 2, "won with \(granted) votes")
        assert(result != .lost || rejected > 0, "lost without a rejection")
        return (granted, rejected, result)
    }

    /// Whether every member's progress is consistent with a leader's log that ends at `last`. O(members).
    func progressIsWithin(_ last: LogIndex) -> Bool {
        (0..<progress.count).allSatisfy { progress[at: $0].isConsistent(within: last) }
    }
}
