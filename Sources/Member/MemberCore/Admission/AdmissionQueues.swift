/// The queues of requests that have reached the member but cannot proceed yet. Each queue is named for what it waits
/// for. Their limits are in `ClientLimits`; `Member+Admission.swift` moves the requests through them.
struct AdmissionQueues {
    var awaitingState: RequestsAwaitingState = RequestsAwaitingState()
    var awaitingBudget: WritesAwaitingBudget = WritesAwaitingBudget()
    var awaitingTokens: RequestsAwaitingTokens = RequestsAwaitingTokens()
    var writeBudget: WriteBudget

    init(_ configuration: MemberConfiguration) { writeBudget = WriteBudget(size: configuration.writeBudgetBytes) }
}
