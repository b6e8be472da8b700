/// The contents of one commit: rows and applied index together. Created by `BufferedBackend.freeze()`.
public struct CommitBatch: Sendable {
    let changes: BackendChanges
    let headroom: Int
    /// The bytes of pages without a checksum that the commit rewrites in addition.
    let backfillBytes: Int

    /// The number of puts and deletes in the batch.
    public var operations: Int { changes.operations }
    public var byteCount: Int { changes.byteCount }
}

/// The size of the backend file and how much of it is in use, as of one commit.
public struct BackendStatistics: Sendable, Equatable {
    /// The bytes allocated to the file, including free pages.
    public var size: Int
    /// Bytes of the pages that the version uses; these count towards the quota.
    public var sizeInUse: Int
    /// Whether the file can still be shrunk: each commit, even an empty one, moves pages or truncates the file.
    public var hasReclaimWork: Bool
    /// The number of pages in use that store no checksum, because etcd wrote them.
    public var pagesWithoutChecksum: Int

    public init(size: Int, sizeInUse: Int, hasReclaimWork: Bool = false, pagesWithoutChecksum: Int = 0) {
        assert(0 <= sizeInUse && sizeInUse <= size, "\(sizeInUse) bytes in use of \(size)")
        self.size = size
        self.sizeInUse = sizeInUse
        self.hasReclaimWork = hasReclaimWork
        self.pagesWithoutChecksum = pagesWithoutChecksum
    }
}

/// The result of a commit; pass it to `BufferedBackend.committed(_:)`.
public struct CommitResult: Sendable {
    public var version: StoredVersion
    public var statistics: BackendStatistics { version.statistics }
}
