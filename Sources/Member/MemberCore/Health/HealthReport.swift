internal import Platform

/// What a follower tells its leader about itself, in the `rejectHint` of a heartbeat response. A program that does not
/// know the field leaves it zero. Format: docs/formats/peer.md.
struct HealthReport: Equatable {
    /// False for such a program.
    private(set) var isMeasured: Bool = true
    var isDiskFull: Bool = false
    /// Its disk has lately fallen behind.
    var isStrained: Bool = false
    /// It is in quarantine, or has lately been too slow to lead.
    var declinesLeadership: Bool = false
    /// A write has run for an election timeout.
    var isStalled: Bool = false
    /// It stores no entries, and so counts for no quorum.
    var isDown: Bool = false
    /// Its longest recent sync or wait for the processor.
    var delay: Duration = .zero
    /// It has not caught up, is about to stop, or is slow to apply entries.
    var isUnready: Bool = false
    /// How many members it has no connection with.
    var unreachedPeers: Int = 0
    /// `--leader-priority`.
    var priority: Int16 = 0

    init() {}

    /// Whether it reports no trouble.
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

/// What a leader concludes from the reports, in the `rejectHint` of its heartbeats. etcd sends zero.
struct QuorumHealth: Equatable {
    /// The disks of a quorum are not full.
    var hasSpace: Bool = false
    /// No quorum keeps up, so clients would gain nothing by going to another member.
    var isStrained: Bool = false
    /// A member has a `--leader-priority` other than 0.
    var hasPriorities: Bool = false
    /// A bit for each voter that counts for no quorum, in the order of their IDs.
    var down: UInt32 = 0

    init(encoded: UInt64) {
        hasSpace = encoded & 1 != 0
        isStrained = encoded & 2 != 0
        down = UInt32(truncatingIfNeeded: encoded >> 8)
        hasPriorities = encoded & 4 != 0
    }

    var encoded: UInt64 { UInt64(down) << 8 | (hasSpace ? 1 : 0) | (isStrained ? 2 : 0) | (hasPriorities ? 4 : 0) }
}
