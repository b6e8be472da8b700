internal import Platform
internal import Synchronization

/// An embedded key-value store in one file of bbolt's format: a copy-on-write B+tree with nested buckets, one writer at
/// a time, and readers on immutable versions. Readers and the writer do not block each other.
///
/// A commit writes new pages, makes them durable, and then switches to them by writing one of the two meta pages. A
/// crash therefore leaves either the old or the new version. Commits also move some pages from the end of the file into
/// free pages, and truncate the file when its end is free (`Vacuum`). See docs/formats/bolt.md.
///
/// Safe to use from any thread: one lock guards all mutable state and is never held during disk access. The write
/// transaction works on its own copy of the writer's state.
public final class Database: Sendable {
    let file: any DiskFile
    let source: PageSource
    let options: Options
    /// Damage that did not prevent `open`, for the caller to log, or nil if there was none. For example, one meta page
    /// was damaged, and the version on the other meta page was opened.
    public let openWarning: BoltError?
    private let state: Mutex<State>

    struct State {
        var meta: Meta
        /// The page count of the previous version, which the other meta page still describes.
        var previousPageCount: UInt64
        var readers = ReaderList()
        /// The writer's state as of the last commit; a write transaction takes a copy.
        var space: WriterSpace
        var isWriting = false
        var isClosed = false
        /// The error of a commit whose outcome is unknown. Once it is set, no write transaction may begin.
        var failure: String?

        /// Returns the size in bytes of the largest version that a meta page or a reader refers to. The file must not
        /// be truncated below this size.
        func shortestLength(pageSize: Int) -> Int64 {
            Int64(max(meta.pageCount, previousPageCount, readers.maxPageCount)) * Int64(pageSize)
        }

        /// Whether the next commits can move pages or truncate the file.
        func hasVacuumWork(pageSize: Int) -> Bool {
            let lasting = readers.lasting(current: meta.transactionID)
            return space.hasVacuumWork(
                pageCount: meta.pageCount, pageSize: pageSize, oldestReader: lasting.oldest ?? .max)
                || canCut(pageSize: pageSize)
        }

        /// Whether the file can be truncated once the older meta page is replaced.
        func canCut(pageSize: Int) -> Bool {
            let pages = max(meta.pageCount, readers.lasting(current: meta.transactionID).maxPageCount)
            let length = space.vacuum.cutLength(
                fileSize: space.fileSize, shortest: Int64(pages) * Int64(pageSize), pageSize: pageSize)
            return length != nil
        }
    }

    init(
        file: any DiskFile, source: PageSource, options: Options, meta: Meta, previousPageCount: UInt64,
        space: WriterSpace, openWarning: BoltError?
    ) {
        precondition(meta.pageSize == source.pageSize, "page ids would be mapped to wrong offsets")
        precondition(space.fileSize >= Int64(meta.pageCount) * Int64(meta.pageSize), "the file has all pages")
        self.file = file
        self.source = source
        self.options = options
        self.openWarning = openWarning
        source.verified.cover(meta.pageCount)
        state = Mutex(State(meta: meta, previousPageCount: previousPageCount, space: space))
    }

    public var path: String { source.path }
    public var pageSize: Int { source.pageSize }

    // MARK: Reading

    /// Begins a read transaction on the last committed version.
    /// - Parameter name: the reader's name in `readers`, such as the request that it serves.
    /// - Throws: `.closed`.
    public func beginRead(named name: String = "read") throws(BoltError) -> ReadTransaction {
        try read(named: name, copiesOnly: false).transaction
    }

    /// Begins a read transaction that verifies a page's checksum at every read, even if the page was verified recently.
    /// Use it to copy data out of the database.
    package func beginVerifiedRead(named name: String) throws(BoltError) -> ReadTransaction {
        try read(named: name, copiesOnly: false, verifiesEveryRead: true).transaction
    }

    /// The first damage that a reader or the writer has found since the file was opened. Once there is damage, commits
    /// stop moving pages to shrink the file.
    package var damage: BoltError? { source.damage.withLock { $0 } }

    /// Makes the next read of each page verify its checksum again.
    ///
    /// The owner of a long-lived database calls this every few seconds. A page that was evicted from the page cache is
    /// then verified when it is loaded again, while a page in constant use is verified only once per interval.
    package func forgetVerifiedPages() { source.verified.removeAll() }

    /// Begins a backup of the last committed version, for a snapshot.
    /// - Parameter name: the backup's name in `readers`.
    /// - Throws: `.closed`.
    public func beginCopy(named name: String = "copy") throws(BoltError) -> HotBackup {
        precondition(!options.opensWithoutLock, "which pages are free is unknown")
        let (transaction, free) = try read(named: name, copiesOnly: true)
        return HotBackup(transaction, free: free)
    }

    /// Begins a read transaction, and returns it together with the freelist of the same version.
    func read(
        named name: String, copiesOnly: Bool, verifiesEveryRead: Bool = false
    ) throws(BoltError) -> (transaction: ReadTransaction, free: Freelist) {
        let (meta, reader, free) = try state.withLock { (state) throws(BoltError) -> (Meta, Reader, Freelist) in
            guard !state.isClosed else { throw .closed }
            let reader = Reader(name: name, meta: state.meta, copiesOnly: copiesOnly)
            state.readers.add(reader)
            return (state.meta, reader, state.space.free)
        }
        let version = DatabaseVersion(source: source, meta: meta, verifiesEveryRead: verifiesEveryRead)
        return (ReadTransaction(database: self, version: version, reader: reader), free)
    }

    func endRead(_ reader: Reader) {
        state.withLock { state in state.readers.remove(reader) }
    }

    // MARK: Writing

    /// Begins a write transaction. Only one may be open at a time.
    /// - Throws: `.writerActive` while there is another one, `.readOnly`, `.failed` after a commit whose outcome is
    ///   unknown, `.closed`.
    public func beginWrite() throws(BoltError) -> WriteTransaction {
        guard !options.readOnly, !options.opensWithoutLock else { throw .readOnly(file: path) }
        let (meta, space, reclaimable) = try state.withLock {
            (state) throws(BoltError) -> (Meta, WriterSpace, ReclaimableSpace) in
            guard !state.isClosed else { throw .closed }
            if let failure = state.failure { throw .failed(file: path, reason: failure) }
            guard !state.isWriting else { throw .writerActive }
            state.isWriting = true
            state.readers.expire(over: options.maxPinnedBytes / pageSize, state.space.free)
            // Make freed pages reusable once no reader's version uses them. Pages that the last commit freed wait for
            // one more commit, because the older meta page still leads to them.
            let oldest = state.readers.oldest ?? .max
            let current = state.meta.transactionID
            precondition(oldest <= current || oldest == .max, "a reader's version was never committed")
            if current > 0 { state.space.release(through: min(oldest, current - 1)) }
            let free = state.space.free
            let reclaimable = ReclaimableSpace(
                pages: free.pendingCount - free.pendingCount(after: oldest), canCut: state.canCut(pageSize: pageSize))
            return (state.meta, state.space, reclaimable)
        }
        return WriteTransaction(database: self, meta: meta, space: space, reclaimable: reclaimable)
    }

    /// Makes the opened version durable by writing and syncing its meta page again. If a commit's last sync failed,
    /// that page may exist only in the page cache, and a later sync would not write it. All other pages were durable
    /// before the meta page was written.
    ///
    /// Call it before anything relies on the version, such as the removal of the WAL that led to it.
    /// - Throws: as `beginWrite`, and `.disk`.
    public func rewriteMetaPage() throws(BoltError) {
        let transaction = try beginWrite()
        defer { transaction.rollback() }
        guard !options.noSync else { return }
        let position = Int64(state.withLock { $0.meta.page }) * Int64(pageSize)
        let page = try onDisk { () throws(DiskError) in try file.read(at: position, count: pageSize) }
        try onDisk { () throws(DiskError) in
            try file.write(page.span.bytes, at: position)
            try file.syncData()
        }
    }

    /// Makes a newly committed version the current one. The meta page and the freelist change under one lock, because a
    /// new reader must get both from the same version.
    /// - Returns: the length in bytes below which the file may not be truncated yet.
    func publish(_ meta: Meta, _ space: WriterSpace) -> Int64 {
        state.withLock { state in
            precondition(state.isWriting, "only the write transaction publishes a version")
            precondition(meta.transactionID == state.meta.transactionID + 1, "transaction ids count the commits")
            precondition(space.fileSize >= Int64(meta.pageCount) * Int64(pageSize), "the file has all pages")
            state.previousPageCount = state.meta.pageCount
            source.verified.cover(meta.pageCount)
            state.meta = meta
            state.space = space
            return state.shortestLength(pageSize: pageSize)
        }
    }

    /// The length in bytes below which the file may not be truncated.
    var shortestLength: Int64 { state.withLock { $0.shortestLength(pageSize: pageSize) } }

    /// Ends the write transaction.
    /// - Parameters:
    ///   - committed: the writer's state after a commit; nil if the transaction was rolled back.
    ///   - fileSize: the file's length in bytes, after a commit as after a rollback.
    ///   - chunks: the page buffers that the next transaction can reuse.
    ///   - failure: the error of a commit whose outcome is unknown, which prevents all further write transactions.
    func endWrite(committed: WriterSpace?, fileSize: Int64, chunks: [PageChunk], failure: String?) {
        precondition(committed == nil || failure == nil, "a commit either succeeds or fails")
        state.withLock { state in
            precondition(state.isWriting, "the write transaction ends once")
            precondition(chunks.count <= WriterSpace.maxChunks, "the memory kept between transactions is bounded")
            precondition(fileSize >= Int64(state.meta.pageCount) * Int64(pageSize), "the file was cut too short")
            if let committed { state.space = committed }
            state.space.fileSize = fileSize
            state.space.chunks = chunks
            state.space.vacuum.commitEnded()
            if let failure { state.failure = failure }
            state.isWriting = false
        }
    }

    // MARK: Statistics

    public var statistics: Statistics {
        let isDamaged: Bool = damage != nil
        return state.withLock { state in
            let pages = Int64(state.meta.pageCount)
            let free = state.space.free
            precondition(
                Int64(free.freeCount + free.pendingCount) + Int64(Layout.firstPage) < pages,
                "a version uses its meta pages and its root page")
            return Statistics(
                transactionID: state.meta.transactionID, pageSize: pageSize, size: pages * Int64(pageSize),
                bytesInUse: (pages - Int64(free.freeCount + free.pendingCount)) * Int64(pageSize),
                fileSize: state.space.fileSize, freePages: free.freeCount, pendingPages: free.pendingCount,
                openReaders: state.readers.count, oldestReader: state.readers.oldest,
                hasReclaimWork: !options.readOnly && options.vacuumBytes > 0 && state.failure == nil && !isDamaged
                    && state.hasVacuumWork(pageSize: pageSize),
                pagesWithoutChecksum: state.space.totals.pagesWithoutTrailer)
        }
    }

    /// The open read transactions, oldest first, with the bytes that each one pins. Use it to log readers that stay
    /// open too long.
    public var readers: [ReaderReport] {
        state.withLock { state in
            state.readers.reports(current: state.meta.transactionID, state.space.free, pageSize: pageSize)
        }
    }

    /// Closes the file and releases its lock; no transaction can begin after that. Open read transactions can still
    /// read, but backups fail. A second call does nothing.
    /// - Throws: `.writerActive` while a write transaction is open; the database then stays open.
    public func close() throws(BoltError) {
        let first = try state.withLock { (state) throws(BoltError) -> Bool in
            guard !state.isClosed else { return false }
            guard !state.isWriting else { throw .writerActive }
            state.isClosed = true
            return true
        }
        if first { try onDisk { () throws(DiskError) in try file.close() } }
    }
}
