/// Manages the pages of one write transaction: allocates them, lays them out in memory, and frees them. It writes
/// nothing to the file; the commit gets the finished pages from `forEachStretch`.
///
/// When a sorted batch is appended to a bucket, its leaves are laid out only when they are read or written. The commit
/// builds them all in one reused buffer, which stays in the CPU cache. New memory for each leaf would cost more than
/// the copying.
///
/// Invariants: a page laid out here has exactly one live element in `slots`; pages of committed versions are only
/// listed in `freed`, and never laid out again by the same transaction.
final class WritePages {
    let base: DatabaseVersion
    let source: PageSource
    var space: WriterSpace
    private(set) var pageCount: UInt64
    /// The pages of the committed version that this transaction stops using.
    private(set) var freed: [PageRun] = []
    private(set) var freedCount = 0
    /// The total size in bytes of the items that this transaction has deleted.
    var deletedBytes: Int = 0
    /// The unused bytes in the leaves that have lost items. A leaf that has lost all its items is not counted, because
    /// it is freed and needs no vacuuming.
    var unusedLeafBytes: Int = 0
    /// The number of pages that the commit will write: those allocated by this transaction and not freed again.
    private(set) var laidOutPages = 0
    private var slots: [Slot] = []
    private var slotOfPage: [UInt64: Int] = [:]
    private var chunks: [PageChunk] = []
    private var chunkUsed = 0
    private var runs: [SortedRun] = []
    private(set) var isEnded = false
    /// The error of a change that failed halfway. Such a change may have freed pages that are still in use, so the
    /// transaction must not commit.
    private var failure: BoltError?
    /// Whether the transaction has neither ended nor failed.
    private var isUsable = true

    /// A page that this transaction has allocated, together with its overflow pages.
    private struct Slot {
        let page: UInt64
        let pages: Int
        var content: Content
        var isLive = true
    }

    private enum Content {
        case laidOut(chunk: Int, offset: Int)
        case items(Range<Int>, run: Int)
    }

    init(base: DatabaseVersion, space: WriterSpace) {
        self.base = base
        self.source = base.source
        self.space = space
        pageCount = base.meta.pageCount
    }

    var pageSize: Int { source.pageSize }
    /// The bytes of a page that are available for header, elements, keys and values. The checksum takes the rest.
    var usablePageBytes: Int { source.pageSize - PageChecksum.byteCount }
    /// Returns the number of pages needed for `size` bytes plus the checksum.
    func pagesNeeded(_ size: Int) -> Int { (size + PageChecksum.byteCount + pageSize - 1) / pageSize }
    /// The number of pages that the new version uses, including the meta pages.
    var pagesInUse: UInt64 {
        pageCount - UInt64(space.free.freeCount + space.free.pendingCount + freedCount)
    }

    /// Whether the file should be shrunk by moving pages, assuming that `reclaimable` more pages become free.
    func isVacuumDue(reclaimable: Int) -> Bool {
        space.vacuum.isDue(
            pagesInUse: Int(pagesInUse), pageCount: pageCount, pageSize: pageSize, reclaimable: reclaimable)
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

    /// Returns page `id` as this transaction sees it, without verifying its checksum. The caller must verify the page
    /// before copying or freeing it.
    func page(_ id: UInt64) throws(BoltError) -> Page {
        guard let index = slotOfPage[id] else { return try base.unverifiedPage(id) }
        let slot = slots[index]
        let length = slot.pages * pageSize
        precondition(slot.isLive && slot.page == id, "the memory of a freed page would be read")
        switch slot.content {
        case .laidOut(let chunk, let offset):
            return try Page(bytes: chunks[chunk].bytes(at: offset, count: length), id: id, source: source)
        case .items(let items, let run):
            let (content, writer): (Content, PageWriter) = memory(length)
            try layOut(items, of: run, as: id, writer)
            slots[index].content = content
            return try page(id)
        }
    }

    /// Verifies the checksum of a page that `page` has returned, unless this transaction has laid it out itself.
    func verify(_ page: Page) throws(BoltError) {
        if slotOfPage[page.id] == nil { try base.verify(page.id, page.bytes) }
    }

    /// Takes the checksums of the freed pages out of `space.totals`. Call it once, when all changes are laid out.
    ///
    /// This verifies each freed page a second time. Its items have been copied from the mapped file since the first
    /// verification, and damage in between must not get a valid checksum either.
    func subtractFreedPages() throws(BoltError) {
        for run in freed { space.totals.remove(try base.verify(run.start, source.bytes(run.start, pages: run.count))) }
    }

    /// Allocates `count` consecutive pages, and the memory to lay them out in.
    /// - Throws: `.full` if the pages would lie beyond the reserved address space.
    func allocate(_ count: Int) throws(BoltError) -> (page: UInt64, writer: PageWriter) {
        layOut(try takePages(count), count)
    }

    /// Allocates `count` consecutive pages that end at or before page `limit`. Returns nil if no such pages are free.
    func allocate(_ count: Int, below limit: UInt64) -> (page: UInt64, writer: PageWriter)? {
        space.free.allocate(count, below: limit).map { layOut($0, count) }
    }

    /// Retains a sorted batch of items until the transaction ends, so that its leaf pages can be built later.
    /// - Returns: the number that identifies the batch in ``allocate(_:run:items:)``.
    func keep(_ run: SortedRun) -> Int {
        runs.append(run)
        return runs.count - 1
    }

    /// Allocates `count` consecutive pages for a leaf whose bytes are built later. The leaf will hold `items` of the
    /// sorted batch for which `keep` returned the number `run`.
    func allocate(_ count: Int, run: Int, items: Range<Int>) throws(BoltError) -> UInt64 {
        let page: UInt64 = try takePages(count)
        add(Slot(page: page, pages: count, content: .items(items, run: run)))
        return page
    }

    private func takePages(_ count: Int) throws(BoltError) -> UInt64 {
        if let free = space.free.allocate(count) { return free }
        guard pageCount + UInt64(count) <= UInt64(source.capacity / pageSize) else {
            throw .full(file: source.path, capacity: source.capacity)
        }
        pageCount += UInt64(count)
        return pageCount - UInt64(count)
    }

    private func layOut(_ page: UInt64, _ count: Int) -> (page: UInt64, writer: PageWriter) {
        let (content, writer): (Content, PageWriter) = memory(count * pageSize)
        add(Slot(page: page, pages: count, content: content))
        return (page, writer)
    }

    private func layOut(_ items: Range<Int>, of run: Int, as id: UInt64, _ writer: PageWriter) throws(BoltError) {
        try withBytes(runs[run].bytes) {
            RunView(source: runs[run], bytes: $0).writeLeaf(items, to: writer, id: id, pageSize: pageSize)
        }
    }

    private func add(_ slot: Slot) {
        precondition(slotOfPage[slot.page] == nil, "the page was allocated before")
        precondition(slot.page + UInt64(slot.pages) <= pageCount, "a free page lies behind the high-water mark")
        slotOfPage[slot.page] = slots.count
        slots.append(slot)
        laidOutPages += slot.pages
    }

    private func memory(_ length: Int) -> (Content, PageWriter) {
        precondition(!isEnded, "the memory belongs to the next transaction")
        if chunks.isEmpty || chunkUsed + length > chunks[chunks.count - 1].capacity {
            chunks.append(takeChunk(length))
            chunkUsed = 0
        }
        let chunk = chunks.count - 1
        let offset = chunkUsed
        chunkUsed += length
        return (.laidOut(chunk: chunk, offset: offset), chunks[chunk].writer(at: offset, count: length))
    }

    private func takeChunk(_ length: Int) -> PageChunk {
        guard length <= WriterSpace.chunkSize, let chunk = space.chunks.popLast() else {
            return PageChunk(capacity: max(length, WriterSpace.chunkSize))
        }
        assert(chunk.capacity == WriterSpace.chunkSize, "only chunks of the standard size are kept")
        return chunk
    }

    /// Frees a page and its overflow pages. A page that this transaction allocated can be reused at once, whereas a
    /// committed page must wait until no reader and no meta page refers to it.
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

    /// Lowers the high-water mark to drop the free pages at the end of the file, but leaves at least
    /// `space.vacuum.headroom` pages free. Does nothing and returns false if fewer than `minimum` pages could be
    /// dropped.
    func cutFreeTail(minimum: Int) -> Bool {
        let tail = min(space.free.freeTail(of: pageCount), space.free.freeCount - space.vacuum.headroom)
        guard tail >= max(1, minimum) else { return false }
        pageCount -= UInt64(tail)
        precondition(pageCount > Layout.firstPage, "the root page is in use")
        space.free.removeTail(from: pageCount)
        return true
    }

    /// Calls `body` for each stretch of consecutive pages that can be written with one call, in page order. A stretch's
    /// memory is valid only during that call of `body`. Call it once: it also adds the pages' checksums to
    /// `space.totals`, and records them as the pages' known checksums.
    func forEachStretch(
        _ body: (_ chunk: PageChunk, _ offset: Int, _ count: Int, _ position: Int64) throws(BoltError) -> Void
    ) throws(BoltError) {
        let live = slots.filter(\.isLive).sorted { $0.page < $1.page }
        assert(zip(live, live.dropFirst()).allSatisfy { $0.page + UInt64($0.pages) <= $1.page }, "two pages overlap")
        assert(!freed.contains { slotOfPage[$0.start] != nil }, "a page of a committed version would be overwritten")
        var index = 0
        while index < live.count {
            let first: Slot = live[index]
            let start = index
            let position = Int64(first.page) * Int64(pageSize)
            var length: Int = first.pages * pageSize
            index += 1
            while index < live.count, continues(live[index], first, after: length) {
                length += live[index].pages * pageSize
                index += 1
            }
            if case .laidOut(let chunk, let offset) = first.content {
                addChecksums(of: live[start..<index], in: chunks[chunk].bytes(at: offset, count: length))
                try body(chunks[chunk], offset, length, position)
                continue
            }
            let chunk: PageChunk = takeChunk(length)
            defer { if chunk.capacity == WriterSpace.chunkSize { space.chunks.append(chunk) } }
            for slot in live[start..<index] {
                guard case .items(let items, let run) = slot.content else { preconditionFailure("a mixed stretch") }
                let writer: PageWriter = chunk.writer(
                    at: Int(slot.page - first.page) * pageSize, count: slot.pages * pageSize)
                try layOut(items, of: run, as: slot.page, writer)
            }
            addChecksums(of: live[start..<index], in: chunk.bytes(at: 0, count: length))
            try body(chunk, 0, length, position)
        }
    }

    private func addChecksums(of stretch: ArraySlice<Slot>, in bytes: PageBytes) {
        var offset: Int = 0
        for slot in stretch {
            let checksum: UInt64 = bytes.slice(offset, slot.pages * pageSize).storedChecksum
            space.totals.add(PageChecksum(value: checksum, isStored: true))
            source.checksums.record(checksum, of: slot.page)
            offset += slot.pages * pageSize
        }
    }

    /// Whether the pages of `slot` can be written in the same call as the `length` bytes of pages that begin with
    /// `first`.
    private func continues(_ slot: Slot, _ first: Slot, after length: Int) -> Bool {
        guard slot.page == first.page + UInt64(length / pageSize) else { return false }
        return switch (first.content, slot.content) {
        case (.laidOut(let chunk, let offset), .laidOut(let next, let start)): next == chunk && start == offset + length
        case (.items, .items): length + slot.pages * pageSize <= WriterSpace.chunkSize
        default: false
        }
    }

    /// Updates `space` after the commit of `transactionID`.
    func noteCommit(_ transactionID: UInt64) {
        precondition(transactionID == base.meta.transactionID + 1, "transaction ids count the commits")
        assert(freedCount == freed.reduce(into: PageSet()) { $0.insert($1) }.count, "a page was freed twice")
        space.free.addPending(freed, transactionID: transactionID)
        space.vacuum.loosened(min(deletedBytes, unusedLeafBytes))
    }

    /// Ends the transaction, and returns the page buffers that the next transaction can reuse.
    func end() -> [PageChunk] {
        var kept = space.chunks
        for chunk in chunks where chunk.capacity == WriterSpace.chunkSize && kept.count < WriterSpace.maxChunks {
            kept.append(chunk)
        }
        chunks = []
        slots = []
        runs = []
        slotOfPage = [:]
        isEnded = true
        failure = nil
        isUsable = false
        return kept
    }
}
