internal import MartletClient
internal import MartletEtcdProto

/// Repeats a step of a membership change for as long as the cluster refuses it for a reason that passes. Members refuse
/// changes for some seconds after they have connected. They also refuse to promote a learner until that is safe.
enum MembershipRetry {
    private static let pause: Duration = .milliseconds(250)
    /// The refusals after which a step that reads the member list again can succeed, or find its work done.
    private static let transient: [EtcdError?] = [
        .learnerNotReady, .memberNotLearner, .memberNotFound, .peerURLExists, .notEnoughStartedMembers,
    ]

    /// Runs `step` until it returns a result, or a transient error persists past `deadline`.
    /// - Parameter waiting: receives each error after which the step is repeated.
    static func run<Outcome>(
        until deadline: ContinuousClock.Instant, waiting: (ClientError) -> Void = { _ in },
        _ step: () async throws -> Outcome?
    ) async throws -> Outcome {
        while true {
            do { if let result = try await step() { return result } } catch let error as ClientError
                where error.isTransient || error.isOutcomeUnknown || transient.contains(error.answer)
            {
                guard ContinuousClock.now < deadline else { throw error }
                waiting(error)
            }
            try await Task.sleep(for: pause)
        }
    }
}
