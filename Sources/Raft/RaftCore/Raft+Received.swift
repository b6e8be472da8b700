internal import Base

// A follower with a slow disk reports in its heartbeat responses which entries it has in memory. The leader goes on
// replicating from there, so that the follower can apply what others have committed. Such a report never moves the
// match index. It uses fields that etcd leaves empty and ignores: docs/internals/consensus.md.
extension Raft {
    /// Adds the last entry that is known to be the leader's, and whether an append could not be taken since.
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

    /// Takes what a heartbeat response says about the entries that its sender has in memory.
    /// - Returns: whether it has all entries and the commit index. The response to another append would only wait for
    ///   its disk.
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
