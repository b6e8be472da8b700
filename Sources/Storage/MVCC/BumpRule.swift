/// Chooses the revision at which a cluster continues after it has lost some of its history, as in a restore.
///
/// Watchers miss writes if the new cluster uses a revision that they have already seen. That includes the revisions of
/// a cluster that was restored from the same data before, and of which the data know nothing. Only the clock can order
/// two such restores, so the new revision is derived from it.
package enum BumpRule {
    /// The bump for data whose revision is ahead of the clock's, and for members that must agree without a clock. It is
    /// more revisions than clients can have seen since a backup was made.
    package static let fallback: UInt64 = 1_000_000_000

    /// The start of 2025 in Unix milliseconds. Counted from there, revisions fit in 14 digits for 31 years. Lua clients
    /// such as APISIX print no more digits than that.
    private static let epoch: Int64 = 1_735_689_600_000
    private static let revisionsPerMillisecond: Int64 = 100

    /// Returns the revision that the clock gives at a time. It exceeds that of every cluster which has started at an
    /// earlier one, and has written less than 100,000 times a second since.
    package static func revision(atUnixMilliseconds time: Int64) -> Int64 {
        max(0, time - epoch) * revisionsPerMillisecond
    }

    /// Returns the revision at which a new cluster starts.
    /// - Parameters:
    ///   - known: the highest revision that the data know.
    ///   - byClock: the revision that the clock gives.
    package static func start(above known: Int64, byClock: Int64) -> Int64 {
        if startsAt(byClock, above: known, ratherThanAdding: fallback) { return byClock }
        // The number comes from a file, so the sum must not trap. Callers reject a revision that is too large.
        return Int64(clamping: Int128(known) + Int128(fallback))
    }

    /// Whether a new cluster starts at the clock's revision. It does not if its data are ahead of the clock, or if the
    /// clock has not been set, and so gives less than the bump.
    package static func startsAt(_ byClock: Int64, above known: Int64, ratherThanAdding bump: UInt64) -> Bool {
        byClock > known && byClock > bump
    }
}
