internal import Synchronization

/// A read-only view of a branch or leaf page, for searching it and reading its elements. The header has been validated,
/// so the array of elements lies inside `bytes`.
struct Page {
    /// The whole page with its overflow, or an inline bucket's page.
    let bytes: PageBytes
    /// The page id, for error messages. An inline bucket has the id of the page that contains it.
    let id: UInt64
    let count: Int
    let isLeaf: Bool
    /// The mapped file. The reference is unowned so that a page is a trivial value and a search updates no reference
    /// counts. That is safe because the user of a page retains the transaction, which retains the mapped file.
    unowned(unsafe) let source: PageSource

    /// The number of overflow pages that follow this page and belong to it.
    var overflow: Int {
        assert(bytes.count >= source.pageSize, "an inline bucket has no pages")
        return bytes.count / source.pageSize - 1
    }

    @inline(never) func corrupted(_ reason: @autoclosure () -> String) -> BoltError {
        source.corrupted(id, reason())
    }

    /// Checks the header in `bytes`, whose length is already known to be right.
    @inline(__always) init(bytes: PageBytes, id: UInt64, source: PageSource) throws(BoltError) {
        let flags = bytes.u16(at: 8)
        self.bytes = bytes
        self.id = id
        self.source = source
        count = Int(bytes.u16(at: 10))
        isLeaf = flags == Layout.leafFlag
        guard isLeaf || flags == Layout.branchFlag else {
            throw corrupted("flags \(hex(UInt64(flags))), expected a branch (0x1) or leaf (0x2) page")
        }
        guard Layout.pageHeader + count * Layout.element <= bytes.count else {
            throw corrupted("\(count) elements do not fit in \(bytes.count) bytes")
        }
        guard isLeaf || count > 0 else { throw corrupted("branch page without children") }
    }

    /// Decodes element `index` of a leaf page, and checks that its key and value lie inside the page.
    @inline(__always) func leafElement(_ index: Int) throws(BoltError) -> LeafElement {
        assert(isLeaf, "a branch element would be read as an item")
        assert(index >= 0 && index < count, "a key would be read as an element")
        let offset = Layout.pageHeader &+ index &* Layout.element
        let keyStart = offset &+ Int(bytes.u32(at: offset &+ 4))
        let keyCount = Int(bytes.u32(at: offset &+ 8))
        let valueCount = Int(bytes.u32(at: offset &+ 12))
        guard keyStart &+ keyCount &+ valueCount <= bytes.count, keyStart &- offset >= Layout.element else {
            throw corrupted("leaf element \(index) reaches outside the page")
        }
        return LeafElement(
            isBucket: bytes.u32(at: offset) & Layout.bucketFlag != 0, keyStart: keyStart, keyCount: keyCount,
            valueCount: valueCount)
    }

    /// Decodes element `index` of a branch page, and checks that its key lies inside the page.
    @inline(__always) func branchElement(_ index: Int) throws(BoltError) -> BranchElement {
        assert(!isLeaf, "an item would be read as a branch element")
        assert(index >= 0 && index < count, "a key would be read as an element")
        let offset = Layout.pageHeader &+ index &* Layout.element
        let keyStart = offset &+ Int(bytes.u32(at: offset))
        let keyCount = Int(bytes.u32(at: offset &+ 4))
        guard keyStart &+ keyCount <= bytes.count, keyStart &- offset >= Layout.element else {
            throw corrupted("branch element \(index) reaches outside the page")
        }
        return BranchElement(keyStart: keyStart, keyCount: keyCount, child: bytes.u64(at: offset &+ 8))
    }

    @inline(__always) func key(_ element: LeafElement) -> PageBytes { bytes.slice(element.keyStart, element.keyCount) }
    @inline(__always) func value(_ element: LeafElement) -> PageBytes {
        bytes.slice(element.keyStart &+ element.keyCount, element.valueCount)
    }
    @inline(__always) func key(_ element: BranchElement) -> PageBytes {
        bytes.slice(element.keyStart, element.keyCount)
    }

    /// Returns the index of the first leaf element whose key is at least `key`, or `count` if there is none, and
    /// whether that element's key equals `key`.
    @inline(__always) func lowerBound(_ key: PageBytes, in span: KeySpan? = nil) throws(BoltError) -> (
        index: Int, found: Bool
    ) {
        let range = try narrow(key, span) { (index) throws(BoltError) in self.key(try leafElement(index)) }
        var low = range.lowerBound
        var high = range.upperBound
        while low < high {
            let middle = (low &+ high) / 2
            let order = self.key(try leafElement(middle)).compare(key)
            if order == 0 { return (middle, true) }
            if order < 0 { low = middle &+ 1 } else { high = middle }
        }
        assert(
            isPartitioned(at: low, key) { (index) throws(BoltError) in self.key(try leafElement(index)) }, "wrong bound"
        )
        return (low, false)
    }

    /// Returns the index of the child whose subtree covers `key`: the last branch element whose key is at most `key`,
    /// or the first element if there is none.
    @inline(__always) func childIndex(for key: PageBytes, in span: KeySpan? = nil) throws(BoltError) -> Int {
        let range = try narrow(key, span) { (index) throws(BoltError) in self.key(try branchElement(index)) }
        var low = range.lowerBound
        var high = range.upperBound
        while low < high {
            let middle = (low &+ high) / 2
            if self.key(try branchElement(middle)).compare(key) <= 0 { low = middle &+ 1 } else { high = middle }
        }
        assert(
            isPartitioned(at: low, key) { (index) throws(BoltError) in self.key(try branchElement(index)) },
            "wrong bound")
        return max(0, low &- 1)
    }

    /// Whether the element before `index` is at most `key` and the element at `index` is above `key`. Assertions use
    /// this to check the result of a search. It holds even if a damaged page has its keys out of order. An element that
    /// cannot be read passes the check.
    private func isPartitioned(at index: Int, _ key: PageBytes, _ keyAt: (Int) throws(BoltError) -> PageBytes) -> Bool {
        let before = index > 0 ? (try? keyAt(index - 1))?.compare(key) ?? -1 : -1
        let after = index < count ? (try? keyAt(index))?.compare(key) ?? 1 : 1
        return before <= 0 && after > 0
    }

    /// Returns the bounds of the keys in the subtree of branch element `index`, or nil if the upper bound is unknown.
    @inline(__always) func childSpan(_ index: Int, in span: KeySpan?) throws(BoltError) -> KeySpan? {
        let first = key(try branchElement(index)).leadingWord
        let next = index &+ 1
        if next < count { return KeySpan(first: first, beyond: key(try branchElement(next)).leadingWord) }
        return span.map { KeySpan(first: first, beyond: $0.beyond) }
    }

    /// The fewest elements that a page must have for a search to try interpolation. Smaller pages use only binary
    /// search.
    private static let fewElements = 4

    /// Returns the range of elements that the binary search for `key` must cover. All elements before the range are
    /// below the key, and all elements after it are above the key.
    ///
    /// This is one step of interpolation search. Sequential keys, such as revisions, are evenly distributed, so their
    /// first 8 bytes give the index of the key or of its neighbour. For other keys two comparisons are wasted. A
    /// comparison costs mainly a cache miss, so the estimate uses the parent's separators (`span`) instead of reading
    /// the page's first and last keys.
    @inline(__always) private func narrow(
        _ key: PageBytes, _ span: KeySpan?, _ keyAt: (Int) throws(BoltError) -> PageBytes
    ) throws(BoltError) -> Range<Int> {
        guard let span, count >= Self.fewElements, let place = span.place(of: key, among: count) else {
            return 0..<count
        }
        let guess = min(count &- 1, place)
        let order = try keyAt(guess).compare(key)
        if order == 0 { return guess..<guess &+ 1 }
        let neighbour = order < 0 ? guess &+ 1 : guess &- 1
        guard neighbour >= 0, neighbour < count else { return max(0, neighbour)..<max(0, neighbour) }
        let second = try keyAt(neighbour).compare(key)
        if second == 0 { return neighbour..<neighbour &+ 1 }
        if order < 0 { return second < 0 ? neighbour &+ 1..<count : neighbour..<neighbour }
        return second > 0 ? 0..<neighbour : guess..<guess
    }
}

/// The bounds of a page's keys, taken from the first 8 bytes of the parent's separators. Searches use them only to
/// estimate the position of a key.
struct KeySpan {
    let first: UInt64
    let beyond: UInt64

    /// Estimates the index of `key` among `count` evenly distributed keys. The result is at most `count`, or nil if the
    /// key is out of bounds.
    @inline(__always) func place(of key: PageBytes, among count: Int) -> Int? {
        let word = key.leadingWord
        guard first <= word, word < beyond else { return nil }
        let index = Int(Double(word &- first) * Double(count) / Double(beyond &- first))
        assert(index >= 0 && index <= count, "rounding put the key outside the page")
        return index
    }
}

extension KeySpan {
    /// Estimates the offsets of a key's element and of the key itself in a leaf page. The estimate assumes that the
    /// keys are consecutive numbers, as revisions are before a compaction, and that all items have the same size. With
    /// it a search can prefetch the page header, the element and the key together.
    @inline(__always) func likelyPlace(of key: PageBytes, pageSize: Int) -> (element: Int, key: Int)? {
        let items = Int(truncatingIfNeeded: beyond &- first)
        let index = Int(truncatingIfNeeded: key.leadingWord &- first)
        guard items > 0, items <= pageSize / (2 * Layout.element), index >= 0, index < items else { return nil }
        let start = Layout.pageHeader &+ items &* Layout.element
        let size = Int(Float(pageSize &- start) / Float(items))
        assert(start + index * size < pageSize, "the estimate lies outside the page")
        return (Layout.pageHeader &+ index &* Layout.element, start &+ index &* size)
    }
}

/// The position of a leaf element's key and value in their page; the value follows the key.
struct LeafElement {
    let isBucket: Bool
    let keyStart: Int
    let keyCount: Int
    let valueCount: Int
}

struct BranchElement {
    let keyStart: Int
    let keyCount: Int
    let child: UInt64
}

extension PageSource {
    /// Creates a `.corrupted` error and records the first such error in `damage`, so that the database's owner learns
    /// of damage that any reader has found.
    @inline(never) func corrupted(_ page: UInt64, _ reason: @autoclosure () -> String) -> BoltError {
        let error: BoltError = .corrupted(file: path, page: page, reason: reason())
        damage.withLock { if $0 == nil { $0 = error } }
        verified.removeAll()
        return error
    }

    /// Returns the branch or leaf page `id` of a version with `pageCount` pages. Does not verify the checksum.
    @inline(__always) func page(_ id: UInt64, pageCount: UInt64) throws(BoltError) -> Page {
        let bytes = try span(id, pageCount: pageCount)
        return try Page(bytes: bytes, id: id, source: self)
    }

    /// The bytes of page `id` and its overflow, after checking that they are inside the version.
    @inline(__always) func span(_ id: UInt64, pageCount: UInt64) throws(BoltError) -> PageBytes {
        try checkRange(of: id, pageCount: pageCount)
        let header = bytes(id, pages: 1)
        let pages: Int = try length(of: id, header: header, pageCount: pageCount)
        return pages == 1 ? header : bytes(id, pages: pages)
    }

    @inline(__always) func checkRange(of id: UInt64, pageCount: UInt64) throws(BoltError) {
        guard id >= Layout.firstPage, id < pageCount else {
            throw corrupted(id, "referenced, but the pages go from 2 to \(pageCount - 1)")
        }
    }

    /// The number of pages that page `id` takes with its overflow, according to its header.
    @inline(__always) func length(of id: UInt64, header: PageBytes, pageCount: UInt64) throws(BoltError) -> Int {
        guard header.u64(at: 0) == id else { throw corrupted(id, "the page says it is page \(header.u64(at: 0))") }
        let overflow = UInt64(header.u32(at: 12))
        guard overflow < pageCount - id else {
            throw corrupted(id, "\(overflow) overflow pages, but the last page is \(pageCount - 1)")
        }
        return Int(overflow) + 1
    }
}

/// A bucket's header at the start of its value in the parent.
struct BucketHeader: Sendable {
    /// Root page id; 0 when the bucket is inline.
    var root: UInt64
    var sequence: UInt64

    /// Reads the value of a bucket element, which lies in `page`.
    static func decode(
        _ value: PageBytes, page: UInt64, source: PageSource
    ) throws(BoltError) -> (header: BucketHeader, inline: Page?) {
        guard value.count >= Layout.bucketHeader else {
            throw source.corrupted(page, "bucket value of \(value.count) bytes, expected at least 16")
        }
        let header = BucketHeader(root: value.u64(at: 0), sequence: value.u64(at: 8))
        guard header.root == 0 else { return (header, nil) }
        guard value.count >= Layout.bucketHeader + Layout.pageHeader else {
            throw source.corrupted(page, "inline bucket of \(value.count) bytes, expected at least 32")
        }
        let bytes = value.slice(Layout.bucketHeader, value.count - Layout.bucketHeader)
        let inline = try Page(bytes: bytes, id: page, source: source)
        guard inline.isLeaf else { throw source.corrupted(page, "inline bucket that is not a leaf") }
        return (header, inline)
    }

    static func decode(_ page: Page, _ element: LeafElement) throws(BoltError) -> (header: BucketHeader, inline: Page?)
    {
        try decode(page.value(element), page: page.id, source: page.source)
    }

    /// The header's 16 bytes, as they are stored at the start of the bucket's value.
    var encoded: [UInt8] {
        var bytes: [UInt8] = []
        for field in [root, sequence] {
            for shift in stride(from: UInt64(0), to: 64, by: 8) {
                bytes.append(UInt8(truncatingIfNeeded: field >> shift))
            }
        }
        assert(bytes.count == Layout.bucketHeader, "the inline page begins behind the header")
        return bytes
    }
}
