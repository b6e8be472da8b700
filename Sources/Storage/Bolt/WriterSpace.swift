/// The writer's state between transactions: the freelist, the file's length, and memory for pages.
struct WriterSpace: Sendable {
    var free: Freelist
    /// Length of the file in bytes, which may be more than its pages need.
    var fileSize: Int64
    /// Chunks that the next transaction can reuse.
    var chunks: [PageChunk] = []

    /// Whether every page that the version reaches has a checksum.
    var isChecksummed: Bool
    var vacuum = Vacuum()

    init(free: Freelist, fileSize: Int64, isChecksummed: Bool) {
        self.free = free
        self.fileSize = fileSize
        self.isChecksummed = isChecksummed
    }

    /// Frees the pages that the transactions up to `transactionID` stopped using.
    mutating func release(through transactionID: UInt64) {
        vacuum.released(free.release(through: transactionID))
    }

    /// Whether the next commits have pages to move, or free pages to wait for.
    func hasVacuumWork(pageCount: UInt64, pageSize: Int, oldestReader: UInt64) -> Bool {
        let inUse = Int(pageCount) - free.freeCount - free.pendingCount
        let reclaimable = free.pendingCount - free.pendingCount(after: oldestReader)
        return vacuum.hasWork(pagesInUse: inUse, pageCount: pageCount, pageSize: pageSize, reclaimable: reclaimable)
    }

    /// Bytes of a chunk; a larger page gets its own chunk.
    static let chunkSize = 1 << 20
    /// Chunks kept between transactions: for the pages that are changed, moved or passed to the file.
    static let maxChunks = 8
}

/// Space that a commit releases even if it changes nothing.
struct ReclaimableSpace {
    /// Pages that the next commits can use.
    var pages: Int
    /// Whether the file can be cut once the older meta page is replaced.
    var canCut: Bool
}
