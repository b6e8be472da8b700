/// A reference to a subtree in a write transaction. It is either an unchanged page of the file, or a mutable in-memory
/// copy of a page (a node).
enum Child {
    case page(UInt64)
    case leaf(Leaf)
    case branch(Branch)

    /// Returns false if both sides refer to the same page or the same node.
    static func != (a: Child, b: Child) -> Bool {
        switch (a, b) {
        case (.page(let a), .page(let b)): a != b
        case (.leaf(let a), .leaf(let b)): a !== b
        case (.branch(let a), .branch(let b)): a !== b
        case (.page, _), (.leaf, _), (.branch, _): true
        }
    }
}

/// The in-memory, mutable copy of a branch page. A write transaction creates one when something below the page changes,
/// and writes it to new pages when it commits.
final class Branch {
    struct Item {
        /// The offset of the item's separator key in `keys`.
        var start: Int
        var keyCount: Int
        var child: Child

        var size: Int { Layout.element + keyCount }
    }

    private(set) var items: [Item] = []
    private var keys: GrowingBytes
    /// The number of bytes that the branch takes as a page: header, elements and keys.
    private(set) var size = Layout.pageHeader
    var isShrunk = false

    init() { keys = GrowingBytes(capacity: 4096) }

    init(_ page: Page) throws(BoltError) {
        keys = GrowingBytes(capacity: page.bytes.count)
        items.reserveCapacity(page.count + 4)
        for index in 0..<page.count {
            let element = try page.branchElement(index)
            guard element.keyCount <= Layout.maxKeyCount else {
                throw page.corrupted("branch element \(index) has a key of \(element.keyCount) bytes")
            }
            append(page.key(element), .page(element.child))
        }
    }

    var count: Int { items.count }

    @inline(__always) func key(_ index: Int) -> PageBytes { keys.slice(items[index].start, items[index].keyCount) }

    /// Returns the index of the child whose subtree covers `key`: the last item whose separator is at most `key`, or
    /// the first item if there is none.
    func index(for key: PageBytes) -> Int {
        assert(!items.isEmpty, "a branch that is searched has children")
        var low = 0
        var high = items.count
        while low < high {
            let middle = (low &+ high) / 2
            if self.key(middle).compare(key) <= 0 { low = middle &+ 1 } else { high = middle }
        }
        // These assertions hold even if a damaged page has its keys out of order.
        assert(low == 0 || self.key(low - 1).compare(key) <= 0, "the separator before the bound is above the key")
        assert(low == items.count || self.key(low).compare(key) > 0, "the separator at the bound is not above the key")
        return max(0, low &- 1)
    }

    func setChild(_ child: Child, at index: Int) { items[index].child = child }

    func append(_ key: PageBytes, _ child: Child) { insert(key, child, at: count) }

    /// - Precondition: `key` is not a view into this branch.
    func insert(_ key: PageBytes, _ child: Child, at index: Int) {
        assert(key.count <= Layout.maxKeyCount, "a separator is never longer than a key")
        let item = Item(start: keys.append(key), keyCount: key.count, child: child)
        items.insert(item, at: index)
        size += item.size
    }

    func remove(at index: Int) {
        size -= items[index].size
        items.remove(at: index)
        isShrunk = true
        assert((size == Layout.pageHeader) == items.isEmpty, "only an empty branch has no bytes of items")
    }

    func removeLast() {
        size -= items[items.count - 1].size
        items.removeLast()
        assert((size == Layout.pageHeader) == items.isEmpty, "only an empty branch has no bytes of items")
    }

    /// Moves all items of `other`, whose separators are above this branch's, to the end of this one.
    func absorb(_ other: Branch) {
        precondition(other !== self, "a branch cannot absorb itself: its keys would move while they are copied")
        let expected = size + other.size - Layout.pageHeader
        for index in 0..<other.count { append(other.key(index), other.items[index].child) }
        assert(size == expected, "a merge keeps the bytes of both branches")
    }
}
