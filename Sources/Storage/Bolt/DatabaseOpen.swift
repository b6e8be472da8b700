public import Platform
internal import Synchronization

extension Database {
    /// Opens the file at `path`, or creates it with an empty root bucket if it is missing or has no bytes.
    ///
    /// Creation is crash-safe: the new file is prepared under the name `<path>.tmp.new` and renamed.
    /// - Throws: `.locked` if it is open elsewhere (the call does not wait), `.invalidDatabase`, `.versionMismatch`,
    ///   `.checksumError` when neither meta page is valid, `.corrupted` when the pages contradict the format, `.disk`.
    /// - Complexity: O(bytes in use): every page in use is read once, to check it and to find the free ones.
    public static func open(
        _ path: String, on disk: any Disk, options: Options = .init(), reader: (any OpenScanObserver)? = nil
    ) throws(BoltError) -> Database {
        guard Layout.isPageSize(options.pageSize) else {
            throw .invalidOptions(
                reason: "page size \(options.pageSize), expected a power of two in \(Layout.pageSizes)")
        }
        let file = try openOrCreate(path, on: disk, options: options)
        do { return try open(file, options: options, reader) } catch {
            // Ignore a failure to close the file, so that the caller gets the original error.
            try? file.close()
            throw error
        }
    }

    /// Runs the checks of `open` on a file that is already open, and leaves the file open.
    /// - Returns: a read transaction on the file's newest version.
    package static func verify(_ file: any DiskFile, reader: any OpenScanObserver) throws(BoltError) -> ReadTransaction
    {
        var options: Options = Options()
        options.readOnly = true
        options.mapCapacity = 0
        return try open(file, options: options, reader).beginRead()
    }

    private static func open(_ file: any DiskFile, options: Options, _ reader: (any OpenScanObserver)?)
        throws(BoltError)
        -> Database
    {
        let size = try onDisk { () throws(DiskError) in try file.size() }
        guard size > 0 else { throw .invalidDatabase(file: file.path, reason: "the file is empty") }
        let (meta, older, damage) = try Meta.load(file)
        try meta.validate(file: file.path, fileSize: size)
        precondition(older.map { $0.transactionID <= meta.transactionID } ?? true, "the newest version is opened")
        let mapping = try map(file, size: Int(size), wanted: options.mapCapacity, pageSize: meta.pageSize)
        precondition(mapping.capacity >= Int(meta.pageCount) * meta.pageSize, "the mapping has room for all pages")
        let source = PageSource(path: options.finalPath ?? file.path, pageSize: meta.pageSize, mapping: mapping)
        var reachable = Reachability(of: DatabaseVersion(source: source, meta: meta))
        reachable.reader = reader
        reachable.requestsPages = size > options.cacheBytes
        let free: Freelist =
            options.opensWithoutLock
            ? Freelist() : try freePages(&reachable, source, meta: meta, older: older, fileSize: size)
        var space = WriterSpace(free: free, fileSize: size, totals: reachable.totals)
        // Count all free pages as newly freed, so that the next commits shrink the file if it is too long. The previous
        // process may have exited before shrinking it, or may never shrink files.
        space.vacuum.released(free.freeCount)
        return Database(
            file: file, source: source, options: options, meta: meta,
            previousPageCount: older?.pageCount ?? meta.pageCount, space: space, openWarning: damage)
    }

    /// Maps the file and reserves address space for its growth. Reserves less than `wanted` if the process cannot get
    /// that much.
    private static func map(
        _ file: any DiskFile, size: Int, wanted: Int, pageSize: Int
    ) throws(BoltError) -> any DiskMapping {
        // Leave room for the file to more than double. One deletion can write a tombstone for every key, and a restart
        // must be able to replay that deletion.
        var capacity = max(wanted, size * 2 + size / 2)
        let least: Int = max(size + size / 2, 1 << 30)
        while true {
            do throws(DiskError) { return try file.map(capacity: capacity / pageSize * pageSize) } catch {
                guard case .system = error.reason, capacity > least else { throw .disk(error) }
                capacity = max(capacity / 2, least)
            }
        }
    }

    private static func openOrCreate(
        _ path: String, on disk: any Disk, options: Options
    ) throws(BoltError) -> any DiskFile {
        if options.opensWithoutLock { return try onDisk { () throws(DiskError) in try disk.open(path, .read) } }
        if let file = try openExisting(path, on: disk, options: options) { return file }
        // If the file has been renamed to a temporary name, another process is in the middle of replacing it. An empty
        // file created now would take the real database's place.
        guard try onDisk({ () throws(DiskError) in try ReplaceableFile(path, on: disk).asidePath() }) == nil else {
            throw .locked(file: path)
        }
        let file = try onDisk { () throws(DiskError) in try disk.open(path + ".tmp.new", .create) }
        try lock(file)
        // Look for the database again: the process that held the lock before may have renamed the temporary file to
        // `path`. The locked file is then the database, and must not be truncated.
        if let existing = try openExisting(path, on: disk, options: options) {
            try? file.close()
            return existing
        }
        try onDisk { () throws(DiskError) in
            try file.truncate(to: 0)
            try file.write(emptyDatabase(pageSize: options.pageSize).span.bytes, at: 0)
            try file.sync()
            try disk.rename(path + ".tmp.new", to: path)
            try disk.syncDirectory(parent(of: path))
            try file.close()
        }
        guard let created = try openExisting(path, on: disk, options: options) else {
            throw .invalidDatabase(file: path, reason: "the file was emptied or removed while it was being created")
        }
        return created
    }

    /// Opens and locks the file at `path`, or returns nil if there is none. An empty file, which another writer's crash
    /// may leave, counts as missing unless the database is opened read-only.
    private static func openExisting(
        _ path: String, on disk: any Disk, options: Options
    ) throws(BoltError) -> (any DiskFile)? {
        if !options.readOnly {
            guard try onDisk({ () throws(DiskError) in try disk.exists(path) }) else { return nil }
        }
        let file = try onDisk { () throws(DiskError) in try disk.open(path, options.readOnly ? .read : .readWrite) }
        try lock(file)
        let size = try onDisk { () throws(DiskError) in try file.size() }
        if size > 0 || options.readOnly { return file }
        try onDisk { () throws(DiskError) in try file.close() }
        return nil
    }

    private static func lock(_ file: any DiskFile) throws(BoltError) {
        do { try onDisk { () throws(DiskError) in try file.lock(.flock) } } catch {
            try? file.close()
            throw error
        }
    }

    /// Returns the bytes of a new database: two meta pages, and an empty leaf as the root bucket.
    private static func emptyDatabase(pageSize: Int) -> [UInt8] {
        let leaf = PageChunk(capacity: pageSize)
        let writer = leaf.writer(at: 0, count: pageSize)
        writer.header(2, flags: Layout.leafFlag, count: 0, pageSize: pageSize)
        writer.finish(from: Layout.pageHeader)
        var totals: ChecksumTotals = ChecksumTotals()
        totals.add(PageChecksum(value: writer.bytes.storedChecksum, isStored: true))
        var bytes = [UInt8](repeating: 0, count: 3 * pageSize)
        for page in 0..<2 {
            let meta = Meta(
                pageSize: pageSize, root: 2, pageCount: 3, transactionID: UInt64(page),
                addition: MetaAddition(totals, pagesInUse: 3))
            let encoded = meta.encoded(page: UInt64(page))
            assert((try? Meta.decode(encoded, file: "")) == meta, "the new file could not be opened")
            bytes.replaceSubrange(page * pageSize..<page * pageSize + encoded.count, with: encoded)
        }
        bytes.replaceSubrange(2 * pageSize..<3 * pageSize, with: leaf.bytes(at: 0, count: pageSize).array)
        return bytes
    }

    /// Rebuilds the freelist by walking all reachable pages. Pages that no version uses are free. Pages that only the
    /// older meta page reaches count as freed by the newest transaction. They are not reused yet, so the older version
    /// stays readable until its meta page is replaced.
    ///
    /// The walk reads every page in use and verifies its checksum, and then the sum of the checksums: each start
    /// checks the whole file.
    private static func freePages(
        _ reachable: inout Reachability, _ source: PageSource, meta: Meta, older: Meta?, fileSize: Int64
    ) throws(BoltError) -> Freelist {
        try reachable.walk()
        if meta.freelist != Layout.noFreelist {
            let (run, stored, checksum) = try source.freelist(meta)
            for page in stored where reachable.contains(page) {
                throw source.corrupted(meta.freelist, "the freelist holds page \(page), which is in use")
            }
            try reachable.insert(run)
            reachable.add(checksum, of: run.start)
        }
        if let addition = meta.addition, addition.pagesInUse != UInt64(reachable.count) + Layout.firstPage {
            throw source.corrupted(
                meta.page,
                "\(addition.pagesInUse) pages should be in use, but \(reachable.count + Int(Layout.firstPage)) are")
        }
        if let mismatch = reachable.totals.mismatch(with: meta) { throw source.corrupted(meta.page, mismatch) }
        var free = Freelist()
        var pending: [PageRun] = []
        let old = previousPages(source, newest: reachable, older: older, fileSize: fileSize)
        for page in Layout.firstPage..<meta.pageCount where !reachable.contains(page) {
            if old?.contains(page) == true {
                pending.append(PageRun(start: page, count: 1))
            } else {
                free.insert(PageRun(start: page, count: 1))
            }
        }
        free.addPending(pending, transactionID: meta.transactionID)
        precondition(
            UInt64(free.freeCount + free.pendingCount + reachable.count) + Layout.firstPage == meta.pageCount,
            "every page is free, pending or in use")
        return free
    }

    /// Collects the pages that only the older of the two meta pages leads to. An interrupted writer may have reused
    /// some of them already, as bbolt does. Damage therefore ends the search but is not an error.
    private static func previousPages(
        _ source: PageSource, newest: Reachability, older: Meta?, fileSize: Int64
    ) -> Reachability? {
        guard let older, (try? older.validate(file: source.path, fileSize: fileSize)) != nil else { return nil }
        var old = Reachability(of: DatabaseVersion(source: source, meta: older), apartFrom: newest)
        try? old.walk()
        source.damage.withLock { $0 = nil }
        return old
    }
}

extension PageSource {
    /// Reads the stored freelist. Returns the pages that the list occupies, the page ids that it contains, and its
    /// checksum.
    func freelist(_ meta: Meta) throws(BoltError) -> (run: PageRun, pages: [UInt64], checksum: PageChecksum) {
        let bytes = try span(meta.freelist, pageCount: meta.pageCount)
        guard bytes.u16(at: 8) == Layout.freelistFlag else {
            throw corrupted(meta.freelist, "flags \(hex(UInt64(bytes.u16(at: 8)))), expected a freelist (0x10) page")
        }
        var count = UInt64(bytes.u16(at: 10))
        var start = Layout.pageHeader
        if count == 0xFFFF {
            count = bytes.u64(at: start)
            start += 8
        }
        let checksum: PageChecksum = try DatabaseVersion(source: self, meta: meta).verify(meta.freelist, bytes)
        guard count <= UInt64(bytes.count - start) / 8 else {
            throw corrupted(meta.freelist, "\(count) page ids do not fit in \(bytes.count) bytes")
        }
        var pages: [UInt64] = []
        pages.reserveCapacity(Int(count))
        for index in 0..<Int(count) {
            let page = bytes.u64(at: start + 8 * index)
            guard page >= Layout.firstPage, page < meta.pageCount, pages.last.map({ $0 < page }) ?? true else {
                throw corrupted(meta.freelist, "page id \(page) at position \(index) is out of range or order")
            }
            pages.append(page)
        }
        return (PageRun(start: meta.freelist, count: bytes.count / pageSize), pages, checksum)
    }
}
