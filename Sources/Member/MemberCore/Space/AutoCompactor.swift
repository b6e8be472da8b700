package import Platform

/// How much history automatic compaction keeps.
public enum HistoryRetention: Sendable, Equatable {
    /// `--auto-compaction-mode periodic`: the revisions of this period; positive.
    case period(Duration)
    /// `--auto-compaction-mode revision`: this number of revisions; positive.
    case revisions(Int64)
}

/// Decides when history is compacted and up to which revision, by etcd's rules. With a period, the revision is sampled
/// ten times in an hour, or in the period if that is shorter, and history is compacted once in each period, at least
/// hourly. With a number of revisions, it is compacted every five minutes. A pure value, called with each tick.
package struct AutoCompactor: Sendable {
    private static let longestInterval: Duration = .seconds(3600)
    private static let samples = 10
    private static let revisionInterval: Duration = .seconds(300)

    private let retention: HistoryRetention
    /// When the next revision is sampled or checked.
    private var next: Instant
    /// The oldest first.
    private var noted: [Int64] = []
    private var lastCompaction: Instant
    private var hasCompacted = false
    private var lastRevision: Int64 = 0

    package init(_ retention: HistoryRetention, now: Instant) {
        self.retention = retention
        lastCompaction = now
        switch retention {
        case .period(let period):
            precondition(period > .zero, "history of no duration is to be kept")
            next = now
        case .revisions(let kept):
            precondition(kept > 0, "no revision is to be kept")
            next = now + Self.revisionInterval
        }
    }

    /// - Parameters:
    ///   - revision: the store's.
    ///   - isLeader: only the leader compacts; the others sample revisions, so that they can take over.
    /// - Returns: the revision to compact now, if any.
    package mutating func due(at now: Instant, revision: Int64, isLeader: Bool) -> Int64? {
        guard now >= next else { return nil }
        switch retention {
        case .revisions(let kept):
            next = now + Self.revisionInterval
            let target = revision - kept
            guard isLeader, target > 0, target != lastRevision else { return nil }
            lastRevision = target
            return target
        case .period(let period):
            let interval = min(period, Self.longestInterval)
            next = now + interval / Self.samples
            defer { note(revision, keeping: Int(period / (interval / Self.samples)) + 1) }
            guard isLeader, let target = noted.first, target != lastRevision,
                now - lastCompaction >= (hasCompacted ? interval : period)
            else { return nil }
            lastCompaction = now
            hasCompacted = true
            lastRevision = target
            return target
        }
    }

    private mutating func note(_ revision: Int64, keeping count: Int) {
        noted.append(revision)
        if noted.count > count { noted.removeFirst() }
        assert(noted.count <= count, "revisions from before the period are kept")
    }
}
