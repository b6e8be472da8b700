internal import Base

// A follower with a slow disk reports in its heartbeat responses which entries it has in memory. The leader continues
// replicating from there, so that the follower can apply what others have committed. Such a report never moves the
// match index. It uses fields that etcd leaves empty and ignores; see docs/internals/consensus.md.
extension Raft {
    /// Fills in a heartbeat response with what this follower has received, durable or not. It reports the last entry
    /// known to match the leader's log, the commit index, and whether an append was rejected since the last report.
    mutating func reportReceived(in response: inout Message) {
        let last = log.last
        let index = last.term == term ? last.index : log.committed
        guard log.unstable.snapshot == nil, let term = log.term(at: index) else { return }
        response.index = index
        response.logTerm = term
        response.reject = hasRejectedAppend
        response.commit = log.committed
        hasRejectedAppend = false
    }

    /// Handles the fields of a heartbeat response in which a follower reports the entries that it has in memory.
    /// - Returns: whether the follower already has all entries and the commit index. Another append would then be
    ///   useless: the follower could not answer it until its disk catches up.
    mutating func handleReceived(_ m: Message, _ p: Int) -> Bool {
        guard m.index > .zero, m.index >= tracker.progress[at: p].match, tracker.progress[at: p].state != .snapshot,
            log.matches(EntryID(term: m.logTerm, index: m.index))
        else {
            tracker.progress[at: p].received = .zero
            return false
        }
        tracker.progress[at: p].noteReceived(m.index, hasGap: m.reject)
        var shared = SharedEntries()
        while sendAppend(p, &shared, sendIfEmpty: false) {}
        return m.index == log.lastIndex && m.commit == log.committed
    }
}
