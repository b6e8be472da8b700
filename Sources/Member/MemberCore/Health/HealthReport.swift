internal import Platform

/// A follower's report on its own health, which it sends to the leader in the `rejectHint` of a heartbeat response. A
/// server that does not know the field leaves it zero. The format is in docs/formats/peer.md.
struct HealthReport: Equatable {
    /// Whether the follower has sent a real health report. It is false for a server, such as etcd, that leaves
    /// `rejectHint` zero.
    private(set) var isMeasured: Bool = true
    var isDiskFull: Bool = false
    /// Whether the member's disk has recently fallen behind.
    var isStrained: Bool = false
    /// Whether the member is quarantined for bad data, or has recently been too slow to lead.
    var declinesLeadership: Bool = false
    /// Whether one of the member's disk writes has been running for an election timeout.
    var isStalled: Bool = false
    /// Whether the member cannot store entries, and so cannot contribute to a quorum.
    var isDown: Bool = false
    /// The member's longest recent sync or wait for the CPU.
    var delay: Duration = .zero
    /// Whether the member has not caught up, is about to stop, or is slow to apply entries.
    var isUnready: Bool = false
    /// The number of peers to which the member has no connection.
    var unreachedPeers: Int = 0
    /// The member's `--leader-priority`.
    var priority: Int16 = 0

    init() {}

    /// Whether the report shows no problem at all.
    var isSound: Bool { !(isDiskFull || isStrained || declinesLeadership || isStalled || isDown || isUnready) }

    init(encoded: UInt64) {
        isDiskFull = encoded & 1 != 0
        isStrained = encoded & 2 != 0
        declinesLeadership = encoded & 4 != 0
        isStalled = encoded & 8 != 0
        isMeasured = encoded != 0
        isDown = encoded & 32 != 0
        delay = .milliseconds(encoded >> 8 & 0xFFFF)
        isUnready = encoded & 64 != 0
        unreachedPeers = Int(encoded >> 56 & 15)
        priority = Int16(truncatingIfNeeded: encoded >> 24)
    }

    var encoded: UInt64 {
        let milliseconds = UInt64(min(delay.inNanoseconds / 1_000_000, 0xFFFF))
        let disk: UInt64 = (isDiskFull ? 1 : 0) | (isStrained ? 2 : 0) | (isStalled ? 8 : 0) | (isDown ? 32 : 0)
        let role: UInt64 = (declinesLeadership ? 4 : 0) | (isMeasured ? 16 : 0) | (isUnready ? 64 : 0)
        let counts: UInt64 = UInt64(min(unreachedPeers, 15)) << 56 | UInt64(UInt16(bitPattern: priority)) << 24
        return counts | milliseconds << 8 | disk | role
    }
}

/// The leader's summary of the voters' health reports, which it sends in the `rejectHint` of its heartbeats. An etcd
/// leader sends zero.
struct QuorumHealth: Equatable {
    /// Whether a quorum of the voters has free disk space.
    var hasSpace: Bool = false
    /// Whether so many disks are behind that no quorum keeps up with the writes. Clients would then gain nothing by
    /// moving to another member.
    var isStrained: Bool = false
    /// Whether any member has a `--leader-priority` other than 0.
    var hasPriorities: Bool = false
    /// A bit for each voter, in the order of their IDs. It is set if the voter cannot store entries.
    var down: UInt32 = 0

    init(encoded: UInt64) {
        hasSpace = encoded & 1 != 0
        isStrained = encoded & 2 != 0
        down = UInt32(truncatingIfNeeded: encoded >> 8)
        hasPriorities = encoded & 4 != 0
    }

    var encoded: UInt64 { UInt64(down) << 8 | (hasSpace ? 1 : 0) | (isStrained ? 2 : 0) | (hasPriorities ? 4 : 0) }
}
