/// The writer's state between transactions: the freelist, the file's length, and memory for pages.
struct WriterSpace: Sendable {
    var free: Freelist
    /// The length of the file in bytes, which may be more than its pages need.
    var fileSize: Int64
    /// The page buffers that the next transaction can reuse.
    var chunks: [PageChunk] = []

    /// The totals over the checksums of the pages that the version uses.
    var totals: ChecksumTotals
    var vacuum = Vacuum()
    /// The position at which the backfill resumes, in the form of `Vacuum.position`.
    var backfillPosition: [[UInt8]] = []

    init(free: Freelist, fileSize: Int64, totals: ChecksumTotals) {
        self.free = free
        self.fileSize = fileSize
        self.totals = totals
    }

    /// Frees the pages that the transactions up to `transactionID` stopped using.
    mutating func release(through transactionID: UInt64) {
        vacuum.released(free.release(through: transactionID))
    }

    /// Whether shrinking the file needs further commits, either to move pages or to make vacated pages reusable.
    func hasVacuumWork(pageCount: UInt64, pageSize: Int, oldestReader: UInt64) -> Bool {
        let inUse = Int(pageCount) - free.freeCount - free.pendingCount
        let reclaimable = free.pendingCount - free.pendingCount(after: oldestReader)
        return vacuum.hasWork(pagesInUse: inUse, pageCount: pageCount, pageSize: pageSize, reclaimable: reclaimable)
    }

    /// The size of a standard `PageChunk` in bytes. A larger page gets a chunk of its own.
    static let chunkSize = 1 << 20
    /// The most `PageChunk` buffers that are kept between transactions, to be reused for the pages that a commit
    /// writes.
    static let maxChunks = 8
}

/// The space that the next commits can reclaim even if they change no data.
struct ReclaimableSpace {
    /// The number of freed pages that are not reusable yet, but will be in the next commits because no reader needs
    /// them.
    var pages: Int
    /// Whether the file can be truncated once the older meta page is replaced.
    var canCut: Bool
}
