internal import Platform

/// What a follower tells its leader about itself, in the `rejectHint` of a heartbeat response. A program that does not
/// know the field leaves it zero, and so counts as healthy. Format: docs/formats/peer.md.
struct HealthReport: Equatable {
    var isDiskFull: Bool = false
    /// Its disk has lately fallen behind.
    var isStrained: Bool = false
    /// It is in quarantine, or has lately been too slow to lead.
    var declinesLeadership: Bool = false
    /// A write has run for an election timeout.
    var isStalled: Bool = false
    /// Its longest recent sync or wait for the processor.
    var delay: Duration = .zero

    init() {}

    init(encoded: UInt64) {
        (isDiskFull, isStrained, declinesLeadership) = (encoded & 1 != 0, encoded & 2 != 0, encoded & 4 != 0)
        isStalled = encoded & 8 != 0
        delay = .milliseconds(encoded >> 8 & 0xFFFF)
    }

    var encoded: UInt64 {
        let milliseconds = UInt64(min(delay.inNanoseconds / 1_000_000, 0xFFFF))
        return milliseconds << 8 | (isDiskFull ? 1 : 0) | (isStrained ? 2 : 0) | (declinesLeadership ? 4 : 0)
            | (isStalled ? 8 : 0)
    }
}

/// What a leader concludes from the reports, in the `rejectHint` of its heartbeats. With zero, as from etcd, a member
/// with a full or stalled disk refuses clients.
struct QuorumHealth: Equatable {
    /// The disks of a quorum are not full.
    var hasSpace: Bool = false
    /// No quorum keeps up, so clients would gain nothing by going to another member.
    var isStrained: Bool = false

    init(hasSpace: Bool, isStrained: Bool) { (self.hasSpace, self.isStrained) = (hasSpace, isStrained) }

    init(encoded: UInt64) { self.init(hasSpace: encoded & 1 != 0, isStrained: encoded & 2 != 0) }

    var encoded: UInt64 { (hasSpace ? 1 : 0) | (isStrained ? 2 : 0) }
}
