internal import Base

/// Gives access to the keys and values of a `SortedRun` as `PageBytes`, to validate them and copy them into leaves.
struct RunView {
    let source: SortedRun
    /// A view of `source.bytes`.
    let bytes: PageBytes

    @inline(__always) var items: [SortedRun.Item] { source.items }

    @inline(__always) func key(_ index: Int) -> PageBytes {
        bytes.slice(items[index].keyStart, Int(items[index].keyCount))
    }

    /// Calls `body` with the value at `index` as contiguous bytes. A value that spans several buffers is joined first.
    @inline(__always) func withValue(_ index: Int, _ body: (PageBytes) throws(BoltError) -> Void) throws(BoltError) {
        let start = items[index].valueStart
        let count = Int(items[index].valueCount)
        guard let gathered = source.gathered else { return try body(bytes.slice(start, count)) }
        var joined: [UInt8] = []
        try gathered.withSpan(of: start..<start + count, joinedIn: &joined) { value throws(BoltError) in
            try withBytes(value, body)
        }
    }

    /// Writes the items in `range` to `writer` as the complete leaf page `id`.
    func writeLeaf(_ range: Range<Int>, to writer: PageWriter, id: UInt64, pageSize: Int) {
        writer.header(id, flags: Layout.leafFlag, count: range.count, pageSize: pageSize)
        var data: Int = Layout.pageHeader + Layout.element * range.count
        var element: Int = Layout.pageHeader
        for index in range {
            let start = items[index].valueStart
            let count = Int(items[index].valueCount)
            let key: PageBytes = key(index)
            assert(index == range.lowerBound || key.compare(self.key(index - 1)) > 0, "the run was not validated")
            writer.leafElement(at: element, isBucket: false, data: data, key: key.count, value: count)
            writer.put(key, at: data)
            var next: Int = data &+ key.count
            if source.gathered == nil { writer.put(bytes.slice(start, count), at: next) }
            source.gathered?.forEachPiece(of: start..<start + count) { piece in
                writer.put(piece, at: next)
                next += piece.byteCount
            }
            data &+= key.count &+ count
            element &+= Layout.element
        }
        writer.finish(from: data)
    }

    /// Returns the number of bytes that the item at `index` takes in a page.
    @inline(__always) func size(_ index: Int) -> Int {
        Layout.element &+ Int(items[index].keyCount) &+ Int(items[index].valueCount)
    }

    /// Refuses keys that are out of order, and keys and values of an invalid length.
    func validate() throws(BoltError) {
        for index in items.indices {
            try checkKey(Int(items[index].keyCount))
            try checkValue(Int(items[index].valueCount))
            if index > 0, key(index).compare(key(index - 1)) <= 0 { throw .unsorted(index: index) }
        }
    }
}

func checkKey(_ count: Int) throws(BoltError) {
    guard count > 0 else { throw .keyRequired }
    guard count <= Layout.maxKeyCount else { throw .keyTooLarge(count: count) }
}

func checkValue(_ count: Int) throws(BoltError) {
    guard count <= Layout.maxValueCount else { throw .valueTooLarge(count: count) }
}

extension Tree {
    /// Puts a sorted batch of items. Items above the tree's last key are written directly into pages, without in-memory
    /// nodes.
    func put(_ run: RunView) throws(BoltError) {
        var index = 0
        while index < run.items.count {
            let leaf = try descend(to: run.key(index))
            let bound = upperBound()
            if bound == nil, leaf.count == 0 || run.key(index).compare(leaf.key(leaf.count - 1)) > 0 {
                return try append(run, from: index)
            }
            index = try put(run, from: index, into: leaf, below: bound)
            splitIfLarge(leaf)
        }
    }

    /// Puts the items of a sorted batch into `leaf`, from index `first` on, for as long as they belong in that leaf.
    /// Returns the index of the first item that was not put.
    private func put(
        _ run: RunView, from first: Int, into leaf: Leaf, below bound: PageBytes?
    ) throws(BoltError) -> Int {
        var index = first
        repeat {
            try run.withValue(index) { value throws(BoltError) in try leaf.put(run.key(index), value, isBucket: false) }
            index += 1
            if leaf.count > Tree.maxLeafItems { break }
        } while index < run.items.count && isBelow(run.key(index), bound)
            && (bound != nil || run.key(index).compare(leaf.key(leaf.count - 1)) <= 0)
        return index
    }

    private func isBelow(_ key: PageBytes, _ bound: PageBytes?) -> Bool {
        guard let bound else { return true }
        return key.compare(bound) < 0
    }

    /// Removes a sorted batch of keys, and returns how many of them existed.
    func delete(_ run: RunView) throws(BoltError) -> Int {
        var removed = 0
        var index = 0
        while index < run.items.count {
            let leaf = try descend(to: run.key(index))
            let bound = upperBound()
            repeat {
                let (at, found) = leaf.lowerBound(run.key(index))
                if found {
                    guard !leaf.items[at].isBucket else { throw .incompatibleValue }
                    pages.deletedBytes += leaf.items[at].size
                    leaf.remove(at: at)
                    removed += 1
                }
                index += 1
            } while index < run.items.count && isBelow(run.key(index), bound)
        }
        return removed
    }

    /// Appends items that are all above the tree's last key. Items that fill whole pages get their pages at once,
    /// without in-memory nodes. The remaining items become the last leaf.
    private func append(_ run: RunView, from first: Int) throws(BoltError) {
        let leaf = try descendRight()
        assert(
            leaf.count == 0 || run.key(first).compare(leaf.key(leaf.count - 1)) > 0,
            "appended keys are above all keys of the last leaf")
        let last = run.items.count
        var end = pageEnd(from: first, count: last, size: leaf.size) { run.size($0) }
        for index in first..<end { try run.withValue(index) { leaf.append(run.key(index), $0) } }
        guard end < last else { return }

        let branch: Branch
        if let (parent, index) = path.last {
            assert(index == parent.count - 1, "the child removed here is the leaf that is written below")
            branch = parent
            branch.removeLast()
        } else {
            branch = Branch()
            root = .branch(branch)
        }
        try write(leaf, isLast: true, into: branch)
        let number: Int = pages.keep(run.source)
        while true {
            let start = end
            end = pageEnd(from: start, count: last, size: Layout.pageHeader) { run.size($0) }
            assert(end > start, "a page without items would be appended for ever")
            guard end < last else {
                let leaf = Leaf()
                for index in start..<end { try run.withValue(index) { leaf.append(run.key(index), $0) } }
                branch.append(run.key(start), .leaf(leaf))
                return
            }
            let size: Int = (start..<end).reduce(Layout.pageHeader) { $0 + run.size($1) }
            branch.append(run.key(start), .page(try pages.allocate(pagesNeeded(size), run: number, items: start..<end)))
        }
    }
}

extension PageWriter {
    @inline(__always) func header(_ id: UInt64, flags: UInt16, count: Int, pageSize: Int) {
        assert(self.count % pageSize == 0 || self.count < pageSize, "only an inline page is not a multiple of pages")
        put(id, at: 0)
        put(flags, at: 8)
        put(UInt16(count), at: 10)
        put(UInt32(max(1, self.count / pageSize) - 1), at: 12)
    }

    /// Writes a leaf element at byte `offset` of the page, for a key that begins at byte `data`.
    @inline(__always) func leafElement(at offset: Int, isBucket: Bool, data: Int, key: Int, value: Int) {
        precondition(data >= offset + Layout.element, "keys lie behind the elements")
        put(isBucket ? Layout.bucketFlag : 0, at: offset)
        put(UInt32(data &- offset), at: offset &+ 4)
        put(UInt32(key), at: offset &+ 8)
        put(UInt32(value), at: offset &+ 12)
    }
}
