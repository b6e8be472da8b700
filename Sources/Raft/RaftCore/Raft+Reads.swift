internal import Base

extension Raft {
    /// Whether an entry of this leader's term is committed. Until then, the leader's commit index may be lower than
    /// what earlier leaders have committed, so it cannot serve reads.
    private var hasCommittedInTerm: Bool { log.term(at: log.committed) == term }

    /// Handles a read request on the leader.
    mutating func readIndex(_ request: ReadOnly.Request) {
        assert(role == .leader, "only a leader handles read requests")
        if hasCommittedInTerm || has(.readBeforeTermCommit) {
            confirmLeadership(for: request)
        } else {
            pendingReads.append(request)
        }
    }

    /// Resumes the read requests that waited for the first commit of this leader's term.
    mutating func releasePendingReads() {
        if pendingReads.isEmpty { return }
        guard hasCommittedInTerm else {
            return error("pending MsgReadIndex should be released only after first commit in current term")
        }
        let requests = pendingReads
        pendingReads = []
        for request in requests { confirmLeadership(for: request) }
    }

    private mutating func confirmLeadership(for request: ReadOnly.Request) {
        var request = request
        request.index = log.committed
        // The only voter needs no confirmation, because no other leader can be elected without its vote.
        let decidesAlone = tracker.isSingleton && tracker.configuration.voters.contains(id)
        if decidesAlone || config.readOnly == .leaseBased || has(.readWithoutQuorum) { return respond(to: request) }
        if config.countsReaderForQuorum, isQuorum(with: request.from) { return respond(to: request) }
        readOnly.add(request)
        readOnly.acknowledge(id, counter: readOnly.counter)
        broadcastHeartbeat()
    }

    /// Whether this leader and `peer` form a quorum. If so, a read request from `peer` needs no heartbeat round,
    /// because a newer leader would need the vote of one of the two. This node was still in its term after the read
    /// began, and `peer` accepts the response only if it has not entered a later term either. Only voters are
    /// counted, because an election does not need a learner.
    private func isQuorum(with peer: MemberID) -> Bool {
        guard peer != .none, peer != id else { return false }
        return tracker.configuration.voters.committedIndex { $0 == id || $0 == peer ? LogIndex(1) : nil } == LogIndex(1)
    }

    /// Counts a heartbeat response as a confirmation that this node was the leader when it sent the heartbeat.
    mutating func confirmReads(_ m: Message) {
        guard config.readOnly == .safe, let counter = ReadOnly.counter(m.context) else { return }
        readOnly.acknowledge(m.from, counter: counter)
        for request in readOnly.removeConfirmed(tracker.configuration.voters) { respond(to: request) }
    }

    private mutating func respond(to request: ReadOnly.Request) {
        assert(request.entries.count == 1, "a read request carries its context in one entry")
        assert(request.index > .zero && request.index <= log.committed, "a read at \(request.index) is not committed")
        if request.from == .none || request.from == id {
            readStates.append(ReadState(index: request.index, context: request.entries.first?.data ?? []))
        } else {
            send(
                Message(
                    type: .readIndexResponse, to: request.from, index: request.index, entries: request.entries))
        }
    }
}
