internal import Base
package import MartletEtcdProto
internal import Platform

/// What a member holds in memory because its disk is behind, and what follows when that reaches its bound. A pure
/// state machine: docs/internals/member.md, "A sick disk".
struct DiskBacklog {
    /// How far the log or the backend is behind.
    struct Part {
        /// Since its current write began.
        var stall: Duration
        /// Of its bound; 1 or more at the bound.
        var share: Double
    }

    /// Whether a quorum could serve the member's clients.
    enum Others { case keepingUp, strained, none }

    /// The member sends its clients to the others.
    private(set) var refusesClients: Bool = false
    /// Until when it tells its leader that its disk is behind.
    private var strainedUntil: Instant = Instant(nanoseconds: 0)
    private let electionTimeout: Duration

    init(electionTimeout: Duration) { self.electionTimeout = electionTimeout }

    func isStrained(at now: Instant) -> Bool { now < strainedUntil }

    /// Once a tick.
    /// - Parameter lag: how long committed entries wait to be applied here.
    mutating func update(log: Part, backend: Part, lag: Duration, _ others: Others, at now: Instant) {
        let (stall, share) = (max(log.stall, backend.stall), max(log.share, backend.share))
        // Early and for long: disks under the same load do not stall at the same moment.
        if stall >= electionTimeout / 2 || share >= 0.25 { strainedUntil = now + electionTimeout * 10 }
        // Before the bound, so that the requests under way are still applied.
        let isNearBound: Bool = stall >= electionTimeout && share >= 0.75
        // A leader that is etcd stops sending long before the bound.
        let isBehind: Bool = lag >= electionTimeout && (log.stall >= electionTimeout || share >= 1)
        let hasRecovered: Bool = lag < electionTimeout / 2 && share < 0.5
        // If no quorum keeps up, the load is too heavy and is only slowed. No load stalls one write for so long.
        let mayBegin: Bool = others == .keepingUp || stall >= electionTimeout * 10
        refusesClients = others != .none && (mayBegin && (isNearBound || isBehind) || refusesClients && !hasRecovered)
    }
}

extension EtcdError {
    package static let diskStalled: EtcdError = EtcdError(
        .unavailable, "martlet: the disk of this member is stalled or full; use another member")
    /// For a call that has had no effect. etcd's Go client repeats a change or a transaction at another member only
    /// after this code with exactly this text.
    package static let retryElsewhere: EtcdError = EtcdError(.unavailable, "there is no connection available")
}
