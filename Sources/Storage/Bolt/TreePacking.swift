// These functions decide which items of a node share a page.
extension Tree {
    /// The maximum length, in pages, of a leaf or branch that holds more than one item. Changing any one item rewrites
    /// all of these pages.
    static let maxSharedPages: Int = 12

    /// Decides how many items from `start` on go into a page that already holds `size` bytes. Returns the index of the
    /// first item that is left out. An empty page gets at least one item.
    ///
    /// A page that would stay less than seven eighths full grows by overflow pages and takes further items. Otherwise
    /// rows of just over half a page, a common size under Kubernetes, would need twice their bytes.
    @inline(__always)
    func pageEnd(from start: Int, count: Int, size: Int, _ itemSize: (Int) -> Int) -> Int {
        var size = size
        var allocated = pagesNeeded(size) * pages.pageSize
        for end in start..<count {
            let grown = size &+ itemSize(end)
            if size > Layout.pageHeader {
                if grown + PageChecksum.byteCount > Self.maxSharedPages * pages.pageSize { return end }
                if grown + PageChecksum.byteCount > allocated, size * 8 >= allocated * 7 { return end }
            }
            if grown + PageChecksum.byteCount > allocated { allocated = pagesNeeded(grown) * pages.pageSize }
            size = grown
        }
        return count
    }

    /// Splits a node's items over pages: returns the index at which the page that begins with item `start` ends. The
    /// tree's rightmost node (`isLast`) fills each page completely. Any other node spreads its remaining `rest` bytes
    /// evenly over its pages, unless its items need overflow pages.
    @inline(__always)
    func cut(from start: Int, count: Int, rest: Int, isLast: Bool, _ itemSize: (Int) -> Int) -> Int {
        let capacity = pages.usablePageBytes - Layout.pageHeader
        if rest <= capacity { return count }
        let full = pageEnd(from: start, count: count, size: Layout.pageHeader, itemSize)
        if isLast || (start..<full).reduce(0, { $0 + itemSize($1) }) > capacity { return full }
        let share = rest / ((rest + capacity - 1) / capacity)
        var end = start
        var size = 0
        while end < full, end == start || size < share {
            size += itemSize(end)
            end += 1
        }
        assert(end > start, "an empty page would be written for ever")
        return end
    }

    /// Returns the number of pages needed for a node with items of these sizes. It assumes that the node is not the
    /// tree's rightmost, whose pages are packed more tightly.
    func pagesNeeded(forItems sizes: [Int]) -> Int {
        var needed = 0
        var start = 0
        var rest = sizes.reduce(0, +)
        while start < sizes.count {
            let end = cut(from: start, count: sizes.count, rest: rest, isLast: false) { sizes[$0] }
            let bytes = sizes[start..<end].reduce(0, +)
            needed += pagesNeeded(Layout.pageHeader + bytes)
            rest -= bytes
            start = end
        }
        return needed
    }

    /// Returns the number of pages needed for `size` bytes plus the checksum.
    func pagesNeeded(_ size: Int) -> Int { pages.pagesNeeded(size) }
}
