/// Requests whose simple tokens were created by entries that this member has not applied yet: a client may log in at
/// one member and continue at another. A request waits for its entry, or for a read index that shows that the cluster
/// has no such entry.
struct RequestsAwaitingTokens {
    struct Waiting {
        var id: PendingID
        var request: ClientRequest
        /// The index of the entry that created the token.
        var index: UInt64
        /// The read index round after which the member has the entry, if it exists; see `ReadRounds.requestRound`.
        var round: UInt64
    }

    private var waiting: [Waiting] = []
    /// No waiting request needs a log index below this one.
    private var earliestIndex: UInt64 = .max

    mutating func append(_ request: Waiting) {
        assert(request.request.deadline != nil, "a request without a deadline could wait for ever")
        assert(waiting.last.map { $0.round <= request.round } ?? true, "the first request has not the earliest round")
        waiting.append(request)
        earliestIndex = min(earliestIndex, request.index)
    }

    func hasReady(applied: UInt64, round: UInt64) -> Bool {
        earliestIndex <= applied || waiting.first.map { $0.round <= round } ?? false
    }

    /// Removes the requests whose entry or read index round has been applied, and returns them in the order of their
    /// arrival.
    mutating func takeReady(applied: UInt64, round: UInt64) -> [Waiting] {
        hasReady(applied: applied, round: round) ? take { $0.index <= applied || $0.round <= round } : []
    }

    mutating func keep(where isWaiting: (PendingID) -> Bool) { _ = take { !isWaiting($0.id) } }

    private mutating func take(where isLeaving: (Waiting) -> Bool) -> [Waiting] {
        if waiting.isEmpty { return [] }
        let leaving: [Waiting] = waiting.filter(isLeaving)
        waiting.removeAll(where: isLeaving)
        earliestIndex = waiting.lazy.map(\.index).min() ?? .max
        return leaving
    }
}
