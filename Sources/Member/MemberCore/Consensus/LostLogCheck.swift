internal import Base
internal import Platform

/// Notices that this member's log lacks entries which it has acknowledged: its directory was emptied, or replaced by an
/// older copy. It may have forgotten a vote as well, and its leader never sends these entries again.
struct LostLogCheck {
    /// The first of an unbroken series of heartbeats whose commit index is beyond the log.
    private var first: (term: Term, time: Instant)?

    mutating func heartbeatAccepted() { first = nil }

    /// Ends the member once its leader has insisted for an election timeout: one forged message must not.
    mutating func heartbeatRefused(commit: LogIndex, lastIndex: LogIndex, _ context: MemberContext) {
        let facts: String = "the leader has committed entry \(commit) here, but the log ends at \(lastIndex)"
        guard let first, first.term == context.node.term else {
            self.first = (context.node.term, context.now)
            return context.log(.warn, "refused a Raft message", ["error": facts])
        }
        guard context.now - first.time >= context.configuration.electionTimeout else { return }
        context.fail(
            MemberError(
                .dataDirectory,
                "\(facts): the data directory was emptied or rolled back. Replace this member: run `etcdctl member "
                    + "remove \(context.localID)`, delete its data directory, run `etcdctl member add` with its name "
                    + "and peer URLs, and start it with --initial-cluster-state existing"))
    }
}
