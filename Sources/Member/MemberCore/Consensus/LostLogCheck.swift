internal import Base
internal import Platform

/// Detects that this member's log lacks entries that it has acknowledged, because its directory was emptied or replaced
/// with an older copy. The member may also have forgotten a vote, and its leader never resends those entries.
struct LostLogCheck {
    /// The term and arrival time of the first heartbeat whose commit index was beyond this member's log. A valid
    /// heartbeat resets it to nil.
    private var first: (term: Term, time: Instant)?

    mutating func heartbeatAccepted() { first = nil }

    /// Stops the member once the leader's commit index has been beyond its log for an election timeout. The delay keeps
    /// a single forged message from stopping it.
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
