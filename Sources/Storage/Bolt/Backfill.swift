// A *backfill* rewrites the pages that bbolt wrote, so that each stores its checksum. It uses the vacuum's walk over
// all trees, one `VacuumStep` for each commit that asks for it. See docs/formats/bolt.md, "Backfill".

extension WritePages {
    /// A backfill pauses while readers pin the pages of this many of its steps, because the file would grow by every
    /// page that it rewrites.
    private static let maxPinnedSteps: Int = 8

    /// Whether this transaction should rewrite about `bytes` of the pages that store no checksum.
    func isBackfillDue(bytes: Int) -> Bool {
        guard bytes > 0, space.totals.pagesWithoutTrailer > 0 else { return false }
        // The pages that earlier commits than the last one have freed are pending only because a reader pins them.
        let pinned: Int = space.free.pendingCount - space.free.pendingCount(after: max(1, base.meta.transactionID) - 1)
        return pinned * pageSize <= Self.maxPinnedSteps * bytes
    }
}

extension Tree {
    /// Returns the replacement of a leaf page that stores no checksum, or the same page if it stores one.
    func backfilled(_ leaf: Page, _ step: inout VacuumStep) throws(BoltError) -> Child {
        if leaf.bytes.hasTrailer { return .page(leaf.id) }
        step.bytes += leaf.bytes.count
        // A copy takes exactly as many pages as the original, whereas a node may be split in another way.
        guard leaf.bytes.hasRoomForTrailer else { return try node(.page(leaf.id)) }
        return try copy(leaf, to: try pages.allocate(leaf.overflow + 1))
    }

    /// Whether `child` is a leaf that bbolt has filled too far for a checksum.
    func isTooFullForTrailer(_ child: Child) throws(BoltError) -> Bool {
        guard case .page(let id) = child else { return false }
        let page: Page = try pages.page(id)
        return page.isLeaf && !page.bytes.hasRoomForTrailer
    }
}
