/// Faults that can be injected in a debug build, to show that the checkers of the property tests detect them.
///
/// Each is a plausible mistake of a Raft implementation. In a release build `Raft.has(_:)` is the constant false, and
/// the faulty code is removed.
package enum SeededFault: String, Sendable, CaseIterable {
    /// Commits an entry of an older term by counting copies (Raft thesis, figure 3.7).
    case commitOlderTerm
    /// Counts the leader's own copy of an entry towards the quorum before that copy is durable.
    case countOwnUndurable
    /// Acknowledges an append before it is durable.
    case acknowledgeBeforeDurable
    /// Sends a vote before it is durable.
    case voteBeforeDurable
    /// Requests votes before its own term and vote are durable.
    case requestVotesBeforeDurable
    /// Grants a second vote in the same term.
    case voteTwice
    /// Grants a vote to a candidate whose log is not up to date.
    case voteForStaleLog
    /// Accepts an append without checking its previous entry.
    case skipPreviousCheck
    /// Keeps a follower's entries that conflict with the leader's, and appends the new entries after them.
    case keepConflicts
    /// Sends a commit index beyond the follower's match index in a heartbeat.
    case heartbeatCommitUnclamped
    /// Counts only the incoming set of a joint configuration.
    case ignoreOutgoingVoters
    /// Accepts a configuration change while another is not applied.
    case manyPendingConfChanges
    /// Changes several voters in one step.
    case changeManyVotersAtOnce
    /// Serves a read before a quorum has confirmed the leader.
    case readWithoutQuorum
    /// Serves a read before an entry of the leader's term is committed.
    case readBeforeTermCommit
    /// Campaigns without raising the term.
    case reuseTerm
}

extension Raft {
    @inline(__always) var hasFault: Bool {
        #if DEBUG
            config.fault != nil
        #else
            false
        #endif
    }

    @inline(__always) func has(_ fault: SeededFault) -> Bool {
        #if DEBUG
            config.fault == fault
        #else
            false
        #endif
    }
}
