internal import Platform

/// A transaction that changes the database. Only one can be open, and only one thread at a time may use it. It ends
/// with `commit()` or `rollback()`, and is rolled back when its last reference is released.
///
/// A change that fails halfway, because of a damaged page or a full address space, makes the transaction unusable: all
/// further operations and `commit()` throw that change's error. After a change that is merely refused, such as a key
/// that is too large, the transaction can continue.
///
/// Nothing is written to the file before `commit()`. Memory grows with the changes: split large batches into
/// transactions of some ten thousand operations. Reads here see the transaction's own changes.
public final class WriteTransaction {
    /// A large commit syncs after this many bytes, because one large sync would delay the syncs of other files, such as
    /// the WAL.
    private static let syncStep = 1 << 20
    /// Roughly the most syncs that one commit makes while it writes its pages. Commits grow when the disk falls behind,
    /// and a slow sync after every `syncStep` bytes would then limit the throughput.
    private static let maxSyncPieces: Int = 8

    private let database: Database
    private let pages: WritePages
    private let reclaimable: ReclaimableSpace
    /// The number of bytes written since the last sync.
    private var unsyncedBytes = 0
    /// The bytes of pages that store no checksum which the commit is to rewrite, in addition to its changes.
    package var backfillBytes: Int = 0
    /// The bucket that contains all others; it has no values itself.
    public let rootBucket: WritableBucket

    init(database: Database, meta: Meta, space: WriterSpace, reclaimable: ReclaimableSpace) {
        self.database = database
        self.reclaimable = reclaimable
        pages = WritePages(base: DatabaseVersion(source: database.source, meta: meta), space: space)
        rootBucket = WritableBucket(root: pages)
    }

    deinit { rollback() }

    /// The id that this transaction's version will have.
    public var transactionID: UInt64 { pages.base.meta.transactionID + 1 }

    // MARK: Top-level buckets

    /// The top-level bucket called `name`, or nil.
    public func bucket(_ name: [UInt8]) throws(BoltError) -> WritableBucket? { try rootBucket.bucket(name) }

    @discardableResult
    public func createBucketIfMissing(_ name: [UInt8]) throws(BoltError) -> WritableBucket {
        try rootBucket.createBucketIfMissing(name)
    }

    @discardableResult
    public func createBucket(_ name: [UInt8]) throws(BoltError) -> WritableBucket { try rootBucket.createBucket(name) }

    public func deleteBucket(_ name: [UInt8]) throws(BoltError) { try rootBucket.deleteBucket(name) }

    /// The bucket found by following names from the root bucket.
    /// - Throws: `.bucketNotFound` if one of them is missing.
    public func bucket(path: [[UInt8]]) throws(BoltError) -> WritableBucket {
        var bucket = rootBucket
        for name in path {
            guard let next = try bucket.bucket(name) else { throw .bucketNotFound }
            bucket = next
        }
        return bucket
    }

    // MARK: Items of top-level buckets, with the errors of `WritableBucket` and `.bucketNotFound`

    public func get(_ key: [UInt8], in bucket: [UInt8]) throws(BoltError) -> [UInt8]? {
        try self.bucket(path: [bucket]).get(key)
    }

    public func put(_ key: [UInt8], _ value: [UInt8], in bucket: [UInt8]) throws(BoltError) {
        try self.bucket(path: [bucket]).put(key, value)
    }

    @discardableResult
    public func delete(_ key: [UInt8], in bucket: [UInt8]) throws(BoltError) -> Bool {
        try self.bucket(path: [bucket]).delete(key)
    }

    public func putSorted(_ run: SortedRun, in bucket: [UInt8]) throws(BoltError) {
        try self.bucket(path: [bucket]).putSorted(run)
    }

    @discardableResult
    public func deleteSorted(_ keys: SortedRun, in bucket: [UInt8]) throws(BoltError) -> Int {
        try self.bucket(path: [bucket]).deleteSorted(keys)
    }

    // MARK: End

    /// Sets the free space, in bytes, that the file keeps when it shrinks. It applies to this commit and all later
    /// ones.
    package func setHeadroom(_ bytes: Int) { pages.space.vacuum.headroom = bytes / pages.pageSize }

    /// Discards all changes. Does nothing after the transaction has ended.
    public func rollback() {
        guard !pages.isEnded else { return }
        end(committed: nil, failure: nil)
    }

    private func end(committed space: WriterSpace?, failure: String?) {
        precondition(!pages.isEnded, "the lock of the next write transaction would be released")
        let fileSize = pages.space.fileSize
        database.endWrite(committed: space, fileSize: fileSize, chunks: pages.end(), failure: failure)
    }

    /// Makes the changes durable and then visible. It writes the new pages, syncs, writes the meta page and syncs
    /// again. A transaction without changes writes nothing and creates no version, unless there are pages to move or
    /// to backfill.
    ///
    /// If this throws, the changes are discarded. After an error in or after the first sync, the content of the disk is
    /// unknown, and no write transaction can begin until the file is opened again. A write that fails because the disk
    /// is full is an exception, and leaves the database writable.
    @discardableResult
    public func commit() throws(BoltError) -> CommitStatistics {
        do { try pages.checkOpen() } catch {
            rollback()
            throw error
        }
        var statistics = CommitStatistics()
        var isUnknown = false
        do throws(BoltError) {
            try vacuum(&statistics)
            try backfill()
            guard var meta = try newMeta() else {
                statistics.transactionID = pages.base.meta.transactionID
                cutFile(shortest: database.shortestLength, &statistics)
                end(committed: pages.space, failure: nil)
                return statistics
            }
            try pages.subtractFreedPages()
            try writePages(&statistics, &isUnknown)
            meta.addition = MetaAddition(pages.space.totals, pagesInUse: pages.pagesInUse)
            isUnknown = true
            try sync()
            do throws(BoltError) { try write(meta, &statistics) } catch {
                // A copy-on-write file system needs free space even to overwrite the meta page. On a full disk it
                // refuses the whole sector, so the old meta page is known to be intact.
                if case .disk(let cause) = error, cause.reason == .noSpace { isUnknown = false }
                throw error
            }
            try sync()
            precondition(unsyncedBytes == 0, "a reader must never see a version that a crash can undo")
            pages.noteCommit(meta.transactionID)
            let shortest = database.publish(meta, pages.space)
            statistics.transactionID = meta.transactionID
            statistics.pagesFreed = pages.freedCount
            cutFile(shortest: shortest, &statistics)
            end(committed: pages.space, failure: nil)
            return statistics
        } catch {
            end(committed: nil, failure: isUnknown ? error.description : nil)
            throw error
        }
    }

    /// Moves some pages from the end of the file into free pages, if shrinking the file is in progress or due.
    private func vacuum(_ statistics: inout CommitStatistics) throws(BoltError) {
        // Do not shrink a damaged file: the search for pages to move would reach the damaged page and fail this commit.
        guard database.options.vacuumBytes > 0, database.damage == nil else { return }
        if pages.isVacuumDue(reclaimable: 0) { pages.space.vacuum.begin(pagesInUse: Int(pages.pagesInUse)) }
        guard let position = pages.space.vacuum.position else { return }
        let limitScale: Int = Vacuum.limitScale(fileSize: pages.space.fileSize)
        var step = VacuumStep(
            cutoff: pages.space.vacuum.cutoff, byteLimit: database.options.vacuumBytes * limitScale,
            visitLimit: database.options.vacuumVisits * limitScale)
        let next = try rootBucket.vacuum(from: position[...], &step)
        precondition(step.visits > 0, "a sweep without progress never ends")
        pages.space.vacuum.advance(to: next, moved: step.pagesMoved, blocked: step.pagesBlocked)
        statistics.pagesMoved = step.pagesMoved
    }

    /// Rewrites about `backfillBytes` of the pages that store no checksum.
    private func backfill() throws(BoltError) {
        guard database.damage == nil, pages.isBackfillDue(bytes: backfillBytes) else { return }
        var step: VacuumStep = .backfill(byteLimit: backfillBytes, visitLimit: database.options.vacuumVisits)
        pages.space.backfillPosition = try rootBucket.vacuum(from: pages.space.backfillPosition[...], &step) ?? []
    }

    /// Lays out all changed pages and returns the new version's meta page, or nil if nothing changed. The caller sets
    /// the page's `addition` once the checksums of the written pages are known.
    private func newMeta() throws(BoltError) -> Meta? {
        let hasChanges = try rootBucket.write() != nil
        var meta = pages.base.meta
        let vacuums = database.options.vacuumBytes > 0
        let cuts = vacuums && pages.cutFreeTail(minimum: hasChanges ? 1 : Vacuum.worthCutting)
        // A stored freelist belongs to no tree, so the backfill's walk does not reach it. Any new version replaces it.
        let backfillsFreelist: Bool = meta.freelist != Layout.noFreelist && pages.isBackfillDue(bytes: backfillBytes)
        guard hasChanges || cuts || backfillsFreelist || (vacuums && isWorthAVersion) else { return nil }
        if meta.freelist != Layout.noFreelist {
            let run: PageRun = try database.source.freelist(meta).run
            pages.free(run.start, count: run.count)
        }
        meta.transactionID += 1
        meta.root = rootBucket.root.root
        meta.rootSequence = rootBucket.root.sequence
        precondition(!pages.space.free.isFree(meta.root), "the next transaction would overwrite the root page")
        meta.freelist = database.options.persistFreelist ? try pages.writeFreelist() : Layout.noFreelist
        meta.pageCount = pages.pageCount
        return meta
    }

    /// Whether a commit without changes should still write a new version. A new version makes the pages that the last
    /// commit freed reusable. It also replaces the older meta page, which may be all that prevents a truncation.
    private var isWorthAVersion: Bool {
        let vacuum = pages.space.vacuum
        if reclaimable.canCut { return true }
        guard reclaimable.pages > 0 else { return false }
        return vacuum.isSettling || vacuum.position == nil && pages.isVacuumDue(reclaimable: reclaimable.pages)
    }

    /// Extends the file if needed and writes the new pages, with one call for each stretch of consecutive pages. The
    /// next sync makes the pages and the new length durable, before a meta page refers to them.
    /// - Parameter isUnknown: set to true if a sync fails, which leaves the content of the disk unknown.
    private func writePages(_ statistics: inout CommitStatistics, _ isUnknown: inout Bool) throws(BoltError) {
        let file = database.file
        let needed = Int64(pages.pageCount) * Int64(pages.pageSize)
        if needed > pages.space.fileSize {
            let growth = Vacuum.growth(needed, pageSize: pages.pageSize)
            let length = min(needed + growth, Int64(database.source.capacity))
            precondition(length >= needed, "pages were allocated beyond the reserved address space")
            try onDisk { () throws(DiskError) in try file.truncate(to: length) }
            pages.space.fileSize = length
        }
        var calls = 0
        var bytes = 0
        let step: Int = max(Self.syncStep, pages.laidOutPages * pages.pageSize / Self.maxSyncPieces)
        try pages.forEachStretch { (chunk, offset, count, position) throws(BoltError) in
            precondition(position >= Int64(Layout.firstPage) * Int64(pages.pageSize), "the meta pages are written last")
            precondition(position + Int64(count) <= needed, "a page lies behind the high-water mark")
            if unsyncedBytes + count > step, unsyncedBytes > 0 {
                isUnknown = true
                try sync()
                isUnknown = false
            }
            try onDisk { () throws(DiskError) in
                try chunk.write(from: offset, count: count, to: file, at: position)
            }
            calls += 1
            bytes += count
            unsyncedBytes += count
        }
        precondition(bytes == pages.laidOutPages * pages.pageSize, "a page was laid out and not written")
        statistics.writeCalls += calls
        statistics.bytesWritten += bytes
        statistics.pagesWritten += bytes / pages.pageSize
    }

    /// Truncates the file to drop pages that no version uses. The next commit's sync makes the new length durable. A
    /// crash before that sync may leave the old length, which is harmless.
    private func cutFile(shortest: Int64, _ statistics: inout CommitStatistics) {
        guard database.options.vacuumBytes > 0,
            let length = pages.space.vacuum.cutLength(
                fileSize: pages.space.fileSize, shortest: shortest, pageSize: pages.pageSize)
        else { return }
        do throws(DiskError) {
            try database.file.truncate(to: length)
            statistics.bytesTruncated = pages.space.fileSize - length
            pages.space.fileSize = length
        } catch {
            // A failed truncation does not fail the commit, which is already complete.
            pages.space.vacuum.isCutRefused = true
            statistics.truncationError = error
        }
    }

    private func write(_ meta: Meta, _ statistics: inout CommitStatistics) throws(BoltError) {
        precondition(unsyncedBytes == 0, "after a crash the meta page could refer to pages that were never written")
        let bytes = meta.encoded(page: meta.page)
        assert((try? Meta.decode(bytes, file: database.path)) == meta, "the next open would read another version")
        let position = Int64(meta.page) * Int64(pages.pageSize)
        try onDisk { () throws(DiskError) in try database.file.write(bytes.span.bytes, at: position) }
        unsyncedBytes += bytes.count
        statistics.writeCalls += 1
        statistics.bytesWritten += bytes.count
        statistics.pagesWritten += 1
    }

    private func sync() throws(BoltError) {
        if !database.options.noSync { try onDisk { () throws(DiskError) in try database.file.syncData() } }
        unsyncedBytes = 0
    }
}

extension WritePages {
    /// Lays out a freelist page with every page that the new version does not use. Returns its id.
    func writeFreelist() throws(BoltError) -> UInt64 {
        // Allocating the freelist's own pages can only shorten the list, so `most` is an upper bound of its length.
        let most = space.free.freeCount + space.free.pendingCount + freedCount
        let (id, writer) = try allocate(pagesNeeded(Layout.pageHeader + 8 + 8 * most))
        var list = space.free.allPages
        for run in freed { list.insert(run) }
        precondition(list.count <= most, "the freelist does not fit in its page")
        assert(!list.contains(id), "the freelist lists its own page as free")
        writer.header(id, flags: Layout.freelistFlag, count: min(list.count, 0xFFFF), pageSize: pageSize)
        var offset = Layout.pageHeader
        if list.count >= 0xFFFF {
            writer.put(UInt64(list.count), at: offset)
            offset += 8
        }
        list.forEach { page in
            writer.put(page, at: offset)
            offset += 8
        }
        writer.finish(from: offset)
        return id
    }
}
