internal import Platform

/// The queues of requests that have reached the member but cannot proceed yet, and the writes in flight that they wait
/// for. Their limits are in `ClientLimits`; `Member+Admission.swift` moves the requests through them.
struct AdmissionQueues {
    var awaitingState: RequestsAwaitingState = RequestsAwaitingState()
    var awaitingBudget: WritesAwaitingBudget = WritesAwaitingBudget()
    var awaitingTokens: RequestsAwaitingTokens = RequestsAwaitingTokens()
    var writeBudget: WriteBudget
    var flights: TenantFlights = TenantFlights()
    var unsent: UnsentResponses = UnsentResponses()
    /// How long the write that is being admitted has waited in a tenant's queue.
    var waitOfWrite: Duration = .zero

    init(_ configuration: MemberConfiguration) { writeBudget = WriteBudget(size: configuration.writeBudgetBytes) }

    /// Stops counting a write as in flight, because it has been applied.
    /// - Returns: The write, if this member has counted it for a party.
    mutating func writeApplied(_ id: UInt64, at now: Instant) -> TenantFlights.Flight? {
        writeBudget.end(id)
        guard !flights.isEmpty, let flight = flights.end(id, at: now) else { return nil }
        awaitingBudget.wake(flight.party)
        return flight
    }

    /// Stops counting the writes that have been in flight for so long that they may be lost. The member calls this once
    /// a tick.
    mutating func expireWrites(_ configuration: MemberConfiguration, at now: Instant) {
        writeBudget.expire(after: configuration.electionTimeout, at: now)
        flights.expire(lost: configuration.electionTimeout, forgotten: configuration.requestTimeout, at: now)
        unsent.tidy()
        awaitingBudget.wakeAll()
    }

    /// Lets other writes take the place of those in flight, which may have been lost with the former leader.
    mutating func leaderChanged(_ configuration: MemberConfiguration, at now: Instant) {
        writeBudget.leaderChanged()
        flights.expire(lost: .zero, forgotten: configuration.requestTimeout, at: now)
        awaitingBudget.wakeAll()
    }
}
