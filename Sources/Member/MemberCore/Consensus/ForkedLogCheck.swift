internal import Base
internal import RaftCore

/// Detects a leader whose log contradicts an entry that this member has committed, which means that a majority has lost
/// acknowledged writes. Raft only rejects the append, so without a report the one member that still has those writes
/// would look like the faulty one.
struct ForkedLogCheck {
    private var reportedTerm: Term = .zero

    /// Logs an error, once per term, if the leader's append contradicts a committed entry.
    mutating func appendReceived(_ append: Message, _ context: MemberContext) {
        guard append.term == context.node.term, append.term > reportedTerm, append.index <= context.node.committed,
            let own = try? context.node.term(at: append.index), own != append.logTerm
        else { return }
        reportedTerm = append.term
        context.log(
            .error, "the leader has another entry than this member has committed; the cluster has lost writes",
            [
                "leader-id": "\(append.from)", "index": "\(append.index)", "local-entry-term": "\(own)",
                "leader-entry-term": "\(append.logTerm)",
                "advice": "stop this member and copy its data directory, which may be the only one with these writes",
            ])
    }
}
