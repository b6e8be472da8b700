internal import Platform

/// The parts that judge a member's own health. `Member+Health.swift` feeds them.
struct OwnHealth {
    var backlog: DiskBacklog
    var slowness: Slowness
    /// How long entries wait here for a quorum, and committed ones to be applied.
    var commitWait: IndexWait = IndexWait()
    var applyWait: IndexWait = IndexWait()

    init(_ configuration: MemberConfiguration) {
        backlog = DiskBacklog(electionTimeout: configuration.electionTimeout)
        slowness = Slowness(tick: configuration.heartbeatInterval, electionTimeout: configuration.electionTimeout)
    }
}
