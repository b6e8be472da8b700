package import Platform

/// How much history automatic compaction keeps.
public enum HistoryRetention: Sendable, Equatable {
    /// Keeps the revisions of this period, which must be positive (`--auto-compaction-mode periodic`).
    case period(Duration)
    /// Keeps this number of revisions, which must be positive (`--auto-compaction-mode revision`).
    case revisions(Int64)
}

/// Decides when history is compacted and up to which revision, by etcd's rules. The member calls `due` at each tick.
///
/// With a period, the revision is sampled ten times an hour, or ten times per period if that is shorter. History is
/// then compacted once per period, and at least hourly. With a number of revisions, it is compacted every five minutes.
package struct AutoCompactor: Sendable {
    private static let longestInterval: Duration = .seconds(3600)
    private static let samples = 10
    private static let revisionInterval: Duration = .seconds(300)

    private let retention: HistoryRetention
    /// The time at which the store's revision is next sampled, or checked for a due compaction.
    private var next: Instant
    /// The sampled revisions, oldest first.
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

    /// Returns the revision to compact now, if any.
    /// - Parameters:
    ///   - revision: The store's current revision.
    ///   - isLeader: Whether this member leads. Only the leader compacts, but the others sample revisions so that they
    ///     can take over.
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
