/// Walks a version from its root bucket and collects every page in use, nested buckets included.
///
/// The walk checks what a writer relies on: pages inside the file, each reached once, element bounds, depth, and the
/// checksums, which it records in the file's `KnownChecksums`. `check()` also verifies the order of keys.
struct Reachability {
    private var pages = PageSet()
    private let version: DatabaseVersion
    /// The pages that the walk of another version has reached. Pages are immutable, so this walk skips a subtree whose
    /// root is among them.
    private let known: PageSet
    /// The totals over the checksums of the reached pages.
    private(set) var totals: ChecksumTotals = ChecksumTotals()
    var reader: (any OpenScanObserver)?
    /// Whether the walk explicitly requests all children of a branch from the disk. A page fault triggers a large
    /// read-ahead, which is wasted if those pages are evicted again before the walk reaches them.
    var requestsPages: Bool = false
    /// The mean length, in pages, of the child nodes that were last prefetched from the disk.
    private var childPages: UInt64 = 1

    /// - Parameter known: the pages of another version of the same file, or none.
    init(of version: DatabaseVersion, apartFrom known: Reachability? = nil) {
        assert(known.map { $0.version.source === version.source } ?? true, "page ids of another file are unrelated")
        self.version = version
        self.known = known?.pages ?? PageSet()
    }

    var count: Int { pages.count }

    func contains(_ page: UInt64) -> Bool { pages.contains(page) }

    /// Marks a run of pages as reached. Throws `.corrupted` if one of them was reached before.
    mutating func insert(_ run: PageRun) throws(BoltError) {
        for page in run.start..<run.start + UInt64(run.count) {
            guard pages.insert(page) else { throw version.source.corrupted(page, "reached by two references") }
        }
    }

    /// Records the verified checksum of a reached page.
    mutating func add(_ checksum: PageChecksum, of page: UInt64) {
        totals.add(checksum)
        version.source.checksums.record(checksum.value, of: page)
    }

    /// Walks the whole version.
    /// - Complexity: O(bytes of the pages in use).
    mutating func walk() throws(BoltError) {
        precondition(pages.count == 0, "a second walk would find every page reached before")
        try walk(version.meta.root, in: .root, depth: 0)
        assert(UInt64(pages.count) + Layout.firstPage <= version.meta.pageCount, "more pages in use than there are")
    }

    private enum Place { case root, bucketOfReader, other }

    private mutating func walk(_ id: UInt64, in place: Place, depth: Int) throws(BoltError) {
        if known.contains(id) { return }
        let page = try version.unverifiedPage(id)
        guard depth < Layout.maxDepth else { throw page.corrupted("deeper than \(Layout.maxDepth) levels") }
        try insert(PageRun(start: id, count: page.overflow + 1))
        add(try version.verify(id, page.bytes), of: id)
        if page.isLeaf {
            try walkLeaf(page, in: place, depth: depth)
        } else {
            if requestsPages { requestChildren(of: page) }
            for index in 0..<page.count { try walk(try page.branchElement(index).child, in: place, depth: depth + 1) }
        }
    }

    /// Starts reading the children of `branch` from the disk. Skips damaged elements, which the walk itself reports.
    private mutating func requestChildren(of branch: Page) {
        let children: [UInt64] = (0..<branch.count).compactMap { try? branch.branchElement($0).child }
            .filter { (Layout.firstPage..<version.meta.pageCount).contains($0) }.sorted()
        guard var start = children.first else { return }
        // A child's length is unknown until its first page is read. Assume that nearby children are adjacent, and
        // request them as one range.
        for (child, next) in zip(children, children.dropFirst() + [.max]) where next - child > 2 * childPages {
            version.source.request(start, pages: Int(child - start) + 1)
            start = next
        }
        var pages: Int = children.count
        for child in children {
            guard let overflow = try? version.unverifiedPage(child).overflow, overflow > 0 else { continue }
            version.source.request(child + 1, pages: overflow)
            pages += overflow
        }
        childPages = UInt64(pages / children.count)
    }

    private mutating func walkLeaf(_ page: Page, in place: Place, depth: Int) throws(BoltError) {
        for index in 0..<page.count {
            let element = try page.leafElement(index)
            if place == .bucketOfReader, let reader {
                let value: PageBytes = element.isBucket ? page.bytes.slice(0, 0) : page.value(element)
                try page.key(element).withSpan { (key) throws(BoltError) in
                    try value.withSpan { (value) throws(BoltError) in reader.read(key: key, value: value) }
                }
            }
            guard element.isBucket else { continue }
            let (header, inline) = try BucketHeader.decode(page, element)
            if let inline {
                for index in 0..<inline.count where try inline.leafElement(index).isBucket {
                    throw page.corrupted("bucket inside an inline bucket")
                }
            } else {
                let isRead: Bool = place == .root && page.key(element).array == reader?.bucket
                try walk(header.root, in: isRead ? .bucketOfReader : .other, depth: depth + 1)
            }
        }
    }
}
