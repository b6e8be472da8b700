internal import Platform
internal import Synchronization

/// A backup of one version of the database as a complete file, which is read in parts while commits continue. Snapshots
/// are made from such backups.
///
/// Both meta pages are valid and describe that version. As in bbolt's own copies, the second has the preceding
/// transaction id, or 0 if the first has 0. Pages that the version does not use are zeros, so all backups of a version
/// are equal and contain no deleted data. A part is returned only when every page in use up to its end has been
/// verified.
///
/// The backup ends with `close()`, or when its last reference is released. It expires when it pins more than
/// `Database.Options.maxPinnedBytes` of pages: `read` then throws `.readerExpired`. Any thread may use it.
public final class HotBackup: Sendable {
    private let transaction: ReadTransaction
    private let unused: PageSet
    /// The first page that has not been verified yet. It is never an overflow page of an earlier page.
    private let unverified: Mutex<UInt64> = Mutex(Layout.firstPage)

    init(_ transaction: ReadTransaction, free: Freelist) {
        self.transaction = transaction
        unused = free.allPages
        precondition(!unused.contains(transaction.version.meta.root), "the freelist is that of another version")
    }

    /// The size of the backup in bytes.
    public var size: Int64 { transaction.size }
    public var pageSize: Int { transaction.pageSize }
    /// The id of the transaction that committed the version.
    public var transactionID: UInt64 { transaction.transactionID }

    /// Ends the backup; a second call does nothing.
    public func close() { transaction.close() }

    /// Reads a part of the backup. Parts may be read in any size and order.
    /// - Returns: `count` bytes from `offset`, fewer only at the end of the backup.
    /// - Throws: `.corrupted` for a damaged page.
    /// - Complexity: O(count) if the parts are read in order. A page that extends beyond its part is read twice.
    public func read(at offset: Int64, count: Int) throws(BoltError) -> [UInt8] {
        guard let part = try part(at: offset, count: count) else { return [] }
        if isUnused(part) { return [UInt8](repeating: 0, count: part.count) }
        let file = transaction.database.file
        var bytes = try onDisk { () throws(DiskError) in try file.read(at: offset, count: part.count) }
        try checkComplete(part, count: bytes.count)
        var span = bytes.mutableSpan
        var raw = span.mutableBytes
        complete(part, in: &raw, from: 0)
        try checkStillOpen()
        try withBytes(bytes) { (bytes) throws(BoltError) in try verifyPages(through: part, bytes) }
        return bytes
    }

    /// Reads a part of the backup and appends it to `output`, which must have capacity for `count` more bytes. After an
    /// error the appended bytes are invalid.
    public func read(at offset: Int64, count: Int, into output: inout OutputRawSpan) throws(BoltError) {
        guard let part = try part(at: offset, count: count) else { return }
        precondition(output.freeCapacity >= part.count, "the caller's memory is too small")
        if isUnused(part) { return output.append(repeating: 0, count: part.count, as: UInt8.self) }
        let file = transaction.database.file
        let start = output.byteCount
        do throws(DiskError) { try file.read(at: offset, count: part.count, into: &output) } catch {
            throw .disk(error)
        }
        try checkComplete(part, count: output.byteCount - start)
        var raw = output.mutableBytes
        complete(part, in: &raw, from: start)
        try checkStillOpen()
        try withBytes(raw: output.bytes.extracting(droppingFirst: start)) { (bytes) throws(BoltError) in
            try verifyPages(through: part, bytes)
        }
    }

    /// Verifies all unverified pages that begin before the end of `part`. Pages that lie inside the part are checked in
    /// `bytes`, and the others are read from the file.
    private func verifyPages(through part: Range<Int>, _ bytes: PageBytes) throws(BoltError) {
        var loader: PageLoader = PageLoader(version: transaction.version) { (offset, count) throws(BoltError) in
            let read: [UInt8] = try onDisk { () throws(DiskError) in
                try self.transaction.database.file.read(at: offset, count: count)
            }
            // Report an expired backup as expired: its pages may have been reused, which would look like damage.
            try self.checkStillOpen()
            return read
        }
        loader.checkPinned = checkStillOpen
        try unverified.withLock { (id) throws(BoltError) in
            while case let start = Int(id) * pageSize, start < part.upperBound {
                if unused.contains(id) {
                    id += 1
                } else if part.contains(start), let length = try verify(id, in: bytes, at: start - part.lowerBound) {
                    id += UInt64(length)
                } else {
                    id += UInt64(try loader.load(id).count / pageSize)
                }
            }
        }
    }

    /// Verifies page `id`, which starts at `offset` in `bytes`.
    /// - Returns: the page's length in pages, or nil if the page does not end inside `bytes`.
    private func verify(_ id: UInt64, in bytes: PageBytes, at offset: Int) throws(BoltError) -> Int? {
        let version: DatabaseVersion = transaction.version
        guard offset + pageSize <= bytes.count else { return nil }
        let length: Int = try version.source.length(
            of: id, header: bytes.slice(offset, pageSize), pageCount: version.meta.pageCount)
        guard offset + length * pageSize <= bytes.count else { return nil }
        try version.verify(id, bytes.slice(offset, length * pageSize), checkPinned: checkStillOpen)
        return length
    }

    /// Throws if the transaction has ended or expired while pages were being read. As in a seqlock, the fence ensures
    /// that the pages are read before the transaction's state is checked. It pairs with the fence in
    /// `ReaderList.expire`.
    private func checkStillOpen() throws(BoltError) {
        atomicMemoryFence(ordering: .acquiring)
        try transaction.checkOpen()
    }

    /// Returns the requested byte range, clamped to the end of the backup, or nil if nothing of it is left.
    ///
    /// The transaction is checked before and after a part is read: once it has expired, its pages may have been reused
    /// during the copy.
    private func part(at offset: Int64, count: Int) throws(BoltError) -> Range<Int>? {
        precondition(offset >= 0 && count >= 0, "a part begins inside the file")
        try transaction.checkOpen()
        let count = Int(min(Int64(count), max(0, size - offset)))
        return count > 0 ? Int(offset)..<Int(offset) + count : nil
    }

    private func pages(of part: Range<Int>) -> ClosedRange<Int> {
        precondition(!part.isEmpty, "an empty part has no last page")
        return part.lowerBound / pageSize...(part.upperBound - 1) / pageSize
    }

    /// Whether the part consists of unused pages only, which are zeros.
    private func isUnused(_ part: Range<Int>) -> Bool {
        let pages = pages(of: part)
        return pages.lowerBound >= 2 && pages.allSatisfy { unused.contains(UInt64($0)) }
    }

    private func checkComplete(_ part: Range<Int>, count: Int) throws(BoltError) {
        precondition(count <= part.count, "the disk returned more than was requested")
        guard count < part.count else { return }
        throw .corrupted(
            file: transaction.database.file.path, page: UInt64(pages(of: part).lowerBound),
            reason: "expected \(part.count) bytes at offset \(part.lowerBound), found \(count)")
    }

    /// Turns bytes of the file into bytes of the backup: zeroes the unused pages and rewrites the meta pages.
    /// - Parameter start: the offset of the part in `bytes`.
    private func complete(_ part: Range<Int>, in bytes: inout MutableRawSpan, from start: Int) {
        assert(start + part.count == bytes.byteCount, "the part is the end of what was read")
        let pages = pages(of: part)
        for page in pages where unused.contains(UInt64(page)) {
            for i in (page * pageSize..<(page + 1) * pageSize).clamped(to: part) {
                bytes.storeBytes(of: 0, toByteOffset: start + i - part.lowerBound, as: UInt8.self)
            }
        }
        guard pages.lowerBound < 2 else { return }
        let metas = metaPages()
        for i in part.clamped(to: 0..<metas.count) {
            bytes.storeBytes(of: metas[i], toByteOffset: start + i - part.lowerBound, as: UInt8.self)
        }
    }

    private func metaPages() -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: 2 * pageSize)
        for page in 0..<2 {
            var meta = transaction.version.meta
            if page == 1, meta.transactionID > 0 { meta.transactionID -= 1 }
            let encoded = meta.encoded(page: UInt64(page))
            bytes.replaceSubrange(page * pageSize..<page * pageSize + encoded.count, with: encoded)
        }
        return bytes
    }
}
