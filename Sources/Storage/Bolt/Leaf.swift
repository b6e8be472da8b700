/// The in-memory, mutable copy of a leaf page in a write transaction. Unchanged items point into the original page, and
/// new or replaced items point into the buffer `added`.
final class Leaf {
    struct Item {
        /// The offset of the key in the page or in `added`. The value follows the key.
        var start: Int
        var valueCount: UInt32
        /// The length of the key, which is at most `Layout.maxKeyCount`.
        var keyCount: UInt16
        var isBucket: Bool
        /// Whether the item is in `added` instead of in the page.
        var isAdded: Bool

        /// The number of bytes that the item takes in a page.
        @inline(__always) var size: Int { Layout.element + Int(keyCount) + Int(valueCount) }
    }

    private(set) var items: [Item] = []
    /// The number of bytes that the leaf takes as a page: header, elements, keys and values.
    private(set) var size = Layout.pageHeader
    /// Whether items were removed, so that the leaf may have to be merged with a neighbour.
    var isShrunk = false
    /// Whether the leaf differs from the page that it was read from.
    private(set) var isChanged: Bool
    private let page: PageBytes?
    private var added: GrowingBytes?
    /// `added` is compacted above this many bytes, so that replaced values do not accumulate.
    private var addedLimit = 1 << 18

    /// Creates an empty leaf.
    init() {
        page = nil
        isChanged = true
    }

    /// Creates a leaf with the items of a page or of an inline bucket. The items are not copied, so the page's memory
    /// must not change during the transaction.
    init(_ page: Page) throws(BoltError) {
        self.page = page.bytes
        isChanged = false
        items.reserveCapacity(page.count + 4)
        for index in 0..<page.count {
            let element = try page.leafElement(index)
            guard element.keyCount <= Layout.maxKeyCount else {
                throw page.corrupted("leaf element \(index) has a key of \(element.keyCount) bytes")
            }
            let item = Item(
                start: element.keyStart, valueCount: UInt32(element.valueCount), keyCount: UInt16(element.keyCount),
                isBucket: element.isBucket, isAdded: false)
            items.append(item)
            size += item.size
        }
    }

    var count: Int { items.count }

    @inline(__always) func key(_ index: Int) -> PageBytes {
        let item = items[index]
        return bytes(item).slice(0, Int(item.keyCount))
    }

    @inline(__always) func value(_ index: Int) -> PageBytes {
        let item = items[index]
        return bytes(item).slice(Int(item.keyCount), Int(item.valueCount))
    }

    /// Returns the item's key and value as one contiguous view.
    @inline(__always) func bytes(_ item: Item) -> PageBytes {
        let count = Int(item.keyCount) &+ Int(item.valueCount)
        if item.isAdded, let added { return added.slice(item.start, count) }
        guard let page else { preconditionFailure("an item of no page") }
        return page.slice(item.start, count)
    }

    /// Returns the index of the first item whose key is at least `key`, and whether that item's key equals `key`.
    func lowerBound(_ key: PageBytes) -> (index: Int, found: Bool) {
        var low = 0
        var high = items.count
        while low < high {
            let middle = (low &+ high) / 2
            let order = self.key(middle).compare(key)
            if order == 0 { return (middle, true) }
            if order < 0 { low = middle &+ 1 } else { high = middle }
        }
        // These assertions hold even if a damaged page has its keys out of order.
        assert(low == 0 || self.key(low - 1).compare(key) < 0, "the item before the bound is not below the key")
        assert(low == items.count || self.key(low).compare(key) > 0, "the item at the bound is not above the key")
        return (low, false)
    }

    /// Inserts an item, or replaces the value of the one with this key.
    /// - Throws: `.incompatibleValue` if a value would replace a bucket or the reverse.
    func put(_ key: PageBytes, _ value: PageBytes, isBucket: Bool) throws(BoltError) {
        let (index, found) = lowerBound(key)
        if found {
            guard items[index].isBucket == isBucket else { throw .incompatibleValue }
            replace(index, key, value)
        } else {
            items.insert(add(key, value, isBucket: isBucket), at: index)
            size += items[index].size
        }
        isChanged = true
    }

    private func replace(_ index: Int, _ key: PageBytes, _ value: PageBytes) {
        let old = items[index]
        precondition(Int(old.keyCount) == key.count, "the value of another key would be overwritten")
        if old.isAdded, Int(old.valueCount) == value.count, let added {
            added.overwrite(at: old.start + key.count, with: value)
            return
        }
        items[index] = add(key, value, isBucket: old.isBucket)
        size += items[index].size - old.size
        if let added, added.count > addedLimit { compact() }
    }

    /// Appends an item whose key is above all others.
    func append(_ key: PageBytes, _ value: PageBytes, isBucket: Bool = false) {
        let item = add(key, value, isBucket: isBucket)
        items.append(item)
        size += item.size
        isChanged = true
    }

    private func add(_ key: PageBytes, _ value: PageBytes, isBucket: Bool) -> Item {
        assert(key.count <= Layout.maxKeyCount, "a key's length is checked before it is put")
        let added = added ?? GrowingBytes(capacity: max(512, key.count + value.count))
        self.added = added
        let start = added.append(key)
        _ = added.append(value)
        return Item(
            start: start, valueCount: UInt32(value.count), keyCount: UInt16(key.count), isBucket: isBucket,
            isAdded: true)
    }

    /// Replaces `added` with a new buffer that holds only the bytes that items still use.
    private func compact() {
        guard let old = added else { return }
        let new = GrowingBytes(capacity: size)
        for index in items.indices where items[index].isAdded {
            let item = items[index]
            items[index].start = new.append(old.slice(item.start, Int(item.keyCount) + Int(item.valueCount)))
        }
        assert(new.count <= old.count, "two items share bytes")
        added = new
        addedLimit = max(1 << 18, 2 * new.count)
    }

    func remove(at index: Int) {
        size -= items[index].size
        items.remove(at: index)
        isShrunk = true
        isChanged = true
        assert((size == Layout.pageHeader) == items.isEmpty, "only an empty leaf has no bytes of items")
    }

    /// Moves all items of `other`, whose keys are above this leaf's, to the end of this one.
    func absorb(_ other: Leaf) {
        precondition(other !== self, "a leaf cannot absorb itself: its items would move while they are copied")
        let expected = size + other.size - Layout.pageHeader
        for index in 0..<other.count {
            append(other.key(index), other.value(index), isBucket: other.items[index].isBucket)
        }
        assert(size == expected, "a merge keeps the bytes of both leaves")
    }

    /// Splits off the items from `index` on.
    func split(at index: Int) -> Leaf {
        precondition(index > 0 && index < count, "both halves of a leaf have items")
        let right = Leaf()
        for i in index..<count { right.append(key(i), value(i), isBucket: items[i].isBucket) }
        size -= right.size - Layout.pageHeader
        items.removeSubrange(index...)
        isChanged = true
        assert(size == items.reduce(Layout.pageHeader) { $0 + $1.size }, "the size is that of the remaining items")
        return right
    }
}
