internal import Platform

/// What a member measures of itself, and the policy that acts on it. `Member+Health.swift` feeds them.
struct OwnHealth {
    var policy: HealthPolicy
    var delays: OwnDelays
    /// How long entries wait here for a quorum, and committed ones to be applied.
    var commitWait: IndexWait = IndexWait()
    var applyWait: IndexWait = IndexWait()
    /// A write of the log has run for three election timeouts, as of the last tick.
    var isLogStalled: Bool = false

    init(_ configuration: MemberConfiguration) {
        policy = HealthPolicy(electionTimeout: configuration.electionTimeout)
        delays = OwnDelays(tick: configuration.heartbeatInterval, electionTimeout: configuration.electionTimeout)
    }
}
