internal import Platform

/// A member's measurements of its own health, and the policy that acts on them. `Member+Health.swift` updates both.
struct OwnHealth {
    var policy: HealthPolicy
    var delays: OwnDelays
    /// How long entries wait for a quorum (`commitWait`), and how long committed ones wait to be applied (`applyWait`).
    var commitWait: IndexWait = IndexWait()
    var applyWait: IndexWait = IndexWait()
    var learnerLags: LearnerLags = LearnerLags()
    /// Whether a WAL write had been running for three election timeouts at the last tick.
    var isLogStalled: Bool = false

    init(_ configuration: MemberConfiguration) {
        policy = HealthPolicy(electionTimeout: configuration.electionTimeout)
        delays = OwnDelays(tick: configuration.heartbeatInterval, electionTimeout: configuration.electionTimeout)
    }
}
