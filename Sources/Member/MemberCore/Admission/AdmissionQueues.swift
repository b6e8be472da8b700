internal import Platform

/// The queues of requests that have reached the member but cannot proceed yet, and the writes in flight that they wait
/// for. Their limits are in `ClientLimits`; `Member+Admission.swift` moves the requests through them.
struct AdmissionQueues {
    var awaitingState: RequestsAwaitingState = RequestsAwaitingState()
    var awaitingBudget: WritesAwaitingBudget = WritesAwaitingBudget()
    var awaitingTokens: RequestsAwaitingTokens = RequestsAwaitingTokens()
    var writeBudget: WriteBudget
    var flights: TenantFlights = TenantFlights()

    init(_ configuration: MemberConfiguration) { writeBudget = WriteBudget(size: configuration.writeBudgetBytes) }

    /// Stops counting a write as in flight, because it has been applied.
    /// - Returns: The write's party, if this member has counted it for one.
    mutating func writeApplied(_ id: UInt64, at now: Instant) -> Party {
        writeBudget.end(id)
        guard !flights.isEmpty, let party = flights.end(id, at: now) else { return .outside }
        awaitingBudget.wake(party)
        return party
    }

    /// Stops counting the writes that have been in flight for so long that they may be lost. The member calls this once
    /// a tick.
    mutating func expireWrites(_ configuration: MemberConfiguration, at now: Instant) {
        writeBudget.expire(after: configuration.electionTimeout, at: now)
        flights.expire(lost: configuration.electionTimeout, forgotten: configuration.requestTimeout, at: now)
        awaitingBudget.wakeAll()
    }

    /// Lets other writes take the place of those in flight, which may have been lost with the former leader.
    mutating func leaderChanged(_ configuration: MemberConfiguration, at now: Instant) {
        writeBudget.leaderChanged()
        flights.expire(lost: .zero, forgotten: configuration.requestTimeout, at: now)
        awaitingBudget.wakeAll()
    }
}
