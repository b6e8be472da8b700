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
        let coming = free.pendingCount - free.pendingCount(after: oldestReader)
        return vacuum.hasWork(pagesInUse: inUse, pageCount: pageCount, pageSize: pageSize, coming: coming)
    }

    /// Bytes of a chunk; a larger page gets its own chunk.
    static let chunkSize = 1 << 20
    /// Chunks kept between transactions: enough for a batch of 10,000 small puts.
    static let maxChunks = 8
}

/// Space that a commit releases even if it changes nothing.
struct ComingSpace {
    /// Pages that the next commits can use.
    var pages: Int
    /// Whether the file can be cut once the older meta page is replaced.
    var canCut: Bool
}

/// The pages of one write transaction: allocated, laid out in memory, freed. Nothing is written to the file here.
///
/// Invariants: a page laid out here has exactly one live slot; pages of committed versions are only listed in `freed`,
/// and never laid out again by the same transaction.
final class WritePages {
    let base: DatabaseVersion
    let source: PageSource
    var space: WriterSpace
    private(set) var pageCount: UInt64
    /// Pages of the committed version that this one stops using.
    private(set) var freed: [PageRun] = []
    private(set) var freedCount = 0
    /// Bytes of deleted items.
    var deletedBytes: Int = 0
    /// Unused bytes of the leaves that have lost items. A leaf that has lost all is freed, and needs no sweep.
    var unusedLeafBytes: Int = 0
    /// Pages in live slots, which the commit writes.
    private(set) var laidOutPages = 0
    private var slots: [Slot] = []
    private var slotOfPage: [UInt64: Int] = [:]
    private var chunks: [PageChunk] = []
    private var chunkUsed = 0
    private(set) var isEnded = false
    /// The error of a change that failed halfway: pages may be freed that are in use, so nothing may be committed.
    private var failure: BoltError?
    /// Whether the transaction has neither ended nor failed.
    private var isUsable = true

    /// Where a page with its overflow is laid out.
    private struct Slot {
        let page: UInt64
        let pages: Int
        let chunk: Int
        let offset: Int
        var isLive = true
    }

    init(base: DatabaseVersion, space: WriterSpace) {
        self.base = base
        self.source = base.source
        self.space = space
        pageCount = base.meta.pageCount
    }

    var pageSize: Int { source.pageSize }
    /// Bytes of a page for header, elements, keys and values; the checksum takes the rest.
    var pageRoom: Int { source.pageSize - PageChecksum.byteCount }
    /// Pages for `size` bytes and the checksum.
    func pageNumber(_ size: Int) -> Int { (size + PageChecksum.byteCount + pageSize - 1) / pageSize }
    /// Pages that this version uses: the meta pages, and all that were not freed.
    var pagesInUse: UInt64 {
        pageCount - UInt64(space.free.freeCount + space.free.pendingCount + freedCount)
    }

    /// Whether a sweep should begin once `coming` more pages are free.
    func isVacuumDue(coming: Int) -> Bool {
        space.vacuum.isDue(
            pagesInUse: Int(pagesInUse), pageCount: pageCount, pageSize: pageSize, coming: coming)
    }

    /// - Throws: `.transactionEnded`, or the error of a change that failed halfway.
    @inline(__always) func checkOpen() throws(BoltError) {
        guard isUsable else { throw failure ?? .transactionEnded }
    }

    /// Refuses all further operations with `error`, after a change that failed halfway.
    func fail(_ error: BoltError) {
        precondition(!isEnded, "no change runs after the end")
        failure = error
        isUsable = false
    }

    /// The page `id` as this transaction sees it.
    func page(_ id: UInt64) throws(BoltError) -> Page {
        if let index = slotOfPage[id] {
            let slot = slots[index]
            precondition(slot.isLive && slot.page == id, "the memory of a freed page would be read")
            let bytes = chunks[slot.chunk].bytes(at: slot.offset, count: slot.pages * pageSize)
            return try Page(bytes: bytes, id: id, source: source)
        }
        return try base.page(id)
    }

    /// Allocates `count` neighbouring pages and memory to lay them out in.
    /// - Throws: `.full` if they lie beyond the reserved address space.
    func allocate(_ count: Int) throws(BoltError) -> (page: UInt64, writer: PageWriter) {
        if let free = space.free.allocate(count) { return layOut(free, count) }
        let page = pageCount
        guard pageCount + UInt64(count) <= UInt64(source.capacity / pageSize) else {
            throw .full(file: source.path, capacity: source.capacity)
        }
        pageCount += UInt64(count)
        return layOut(page, count)
    }

    /// Allocates `count` neighbouring pages that end at or before page `limit`; nil if none are free there.
    func allocate(_ count: Int, below limit: UInt64) -> (page: UInt64, writer: PageWriter)? {
        space.free.allocate(count, below: limit).map { layOut($0, count) }
    }

    private func layOut(_ page: UInt64, _ count: Int) -> (page: UInt64, writer: PageWriter) {
        precondition(!isEnded, "the memory belongs to the next transaction")
        precondition(slotOfPage[page] == nil, "the page was allocated before")
        precondition(page + UInt64(count) <= pageCount, "a free page lies behind the high-water mark")
        let length = count * pageSize
        if chunks.isEmpty || chunkUsed + length > chunks[chunks.count - 1].capacity { addChunk(length) }
        let slot = Slot(page: page, pages: count, chunk: chunks.count - 1, offset: chunkUsed)
        chunkUsed += length
        slotOfPage[page] = slots.count
        slots.append(slot)
        laidOutPages += count
        return (page, chunks[slot.chunk].writer(at: slot.offset, count: length))
    }

    private func addChunk(_ length: Int) {
        if length <= WriterSpace.chunkSize, let chunk = space.chunks.popLast() {
            assert(chunk.capacity == WriterSpace.chunkSize, "only chunks of the standard size are kept")
            chunks.append(chunk)
        } else {
            chunks.append(PageChunk(capacity: max(length, WriterSpace.chunkSize)))
        }
        chunkUsed = 0
    }

    /// Frees a page with its overflow. One laid out in this transaction can be reused at once.
    func free(_ page: UInt64, count: Int) {
        precondition(page >= Layout.firstPage && page + UInt64(count) <= pageCount, "the page is not in this version")
        let run = PageRun(start: page, count: count)
        if let index = slotOfPage.removeValue(forKey: page) {
            precondition(slots[index].pages == count, "the page was allocated with another overflow")
            slots[index].isLive = false
            laidOutPages -= count
            space.free.insert(run)
        } else {
            freed.append(run)
            freedCount += count
        }
    }

    /// Lowers the high-water mark below the free pages at the end, as far as the file keeps its room. Does nothing for
    /// fewer than `minimum` of them.
    func cutFreeTail(minimum: Int) -> Bool {
        let tail = min(space.free.freeTail(of: pageCount), space.free.freeCount - space.vacuum.room)
        guard tail >= max(1, minimum) else { return false }
        pageCount -= UInt64(tail)
        precondition(pageCount > Layout.firstPage, "the root page is in use")
        space.free.removeTail(from: pageCount)
        return true
    }

    /// Calls `body` for each stretch of neighbouring pages that also neighbour each other in memory, in page order.
    func forEachStretch(
        _ body: (_ chunk: PageChunk, _ offset: Int, _ count: Int, _ position: Int64) throws(BoltError) -> Void
    ) throws(BoltError) {
        let live = slots.filter(\.isLive).sorted { $0.page < $1.page }
        assert(zip(live, live.dropFirst()).allSatisfy { $0.page + UInt64($0.pages) <= $1.page }, "two pages overlap")
        assert(!freed.contains { slotOfPage[$0.start] != nil }, "a page of a committed version would be overwritten")
        var index = 0
        while index < live.count {
            let first = live[index]
            var pages = first.pages
            index += 1
            while index < live.count, live[index].chunk == first.chunk, live[index].page == first.page + UInt64(pages),
                live[index].offset == first.offset + pages * pageSize
            {
                pages += live[index].pages
                index += 1
            }
            try body(
                chunks[first.chunk], first.offset, pages * pageSize, Int64(first.page) * Int64(pageSize))
        }
    }

    /// Updates `space` after the commit of `transactionID`.
    func noteCommit(_ transactionID: UInt64) {
        precondition(transactionID == base.meta.transactionID + 1, "transaction ids count the commits")
        assert(freedCount == freed.reduce(into: PageSet()) { $0.insert($1) }.count, "a page was freed twice")
        space.free.addPending(freed, transactionID: transactionID)
        space.vacuum.loosened(min(deletedBytes, unusedLeafBytes))
    }

    /// Ends the transaction, and returns the memory for the pages of the next one.
    func end() -> [PageChunk] {
        var kept = space.chunks
        for chunk in chunks where chunk.capacity == WriterSpace.chunkSize && kept.count < WriterSpace.maxChunks {
            kept.append(chunk)
        }
        chunks = []
        slots = []
        slotOfPage = [:]
        isEnded = true
        failure = nil
        isUsable = false
        return kept
    }
}
