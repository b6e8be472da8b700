/// A position in a bucket that moves in key order.
///
/// The cursor's item may be read only after `first`, `last`, `seek`, `next` or `previous` has returned true. If one of
/// them returns false or throws, the cursor has no item until the next `first`, `last` or `seek`. A cursor retains the
/// bucket's transaction. It throws `.corrupted` at keys that are out of order, so iteration terminates even on a
/// damaged file.
///
/// Invariants: `path` leads from the root to a leaf whenever `element` is set; only the last level is a leaf.
public struct Cursor: Sendable {
    /// One page on the path from the root, with the index of the element that the path follows.
    private struct Level {
        let page: Page
        var index: Int
    }

    private let bucket: Bucket
    private var path: [Level] = []
    private var element: LeafElement?

    init(_ bucket: Bucket) { self.bucket = bucket }

    /// Whether the cursor is on an item.
    public var isValid: Bool { element != nil }

    /// Moves to the first item. Returns false if the bucket is empty.
    public mutating func first() throws(BoltError) -> Bool {
        try start()
        try descend(toLast: false)
        return try settle(forward: true)
    }

    /// Moves to the last item. Returns false if the bucket is empty.
    public mutating func last() throws(BoltError) -> Bool {
        try start()
        try descend(toLast: true)
        return try settle(forward: false)
    }

    /// Moves to the first item whose key is at least `key`. Returns false if there is no such item.
    /// - Complexity: O(log n).
    public mutating func seek(_ key: [UInt8]) throws(BoltError) -> Bool {
        try start()
        try withBytes(key) { (key) throws(BoltError) in
            var span: KeySpan?
            while !path[path.count - 1].page.isLeaf {
                let page = path[path.count - 1].page
                let index = try page.childIndex(for: key, in: span)
                span = try page.childSpan(index, in: span)
                path[path.count - 1].index = index
                try push()
            }
            path[path.count - 1].index = try path[path.count - 1].page.lowerBound(key, in: span).index
        }
        return try settle(forward: true)
    }

    /// Moves to the next item. Returns false at the end of the bucket.
    public mutating func next() throws(BoltError) -> Bool { try step(forward: true) }

    /// Moves to the previous item. Returns false at the beginning of the bucket.
    public mutating func previous() throws(BoltError) -> Bool { try step(forward: false) }

    private mutating func start() throws(BoltError) {
        element = nil
        path.removeAll(keepingCapacity: true)
        path.append(Level(page: try bucket.root(), index: 0))
    }

    /// Descends one level: appends the selected child of the path's last page to `path`.
    private mutating func push() throws(BoltError) {
        let level = path[path.count - 1]
        assert(!level.page.isLeaf, "a leaf has no children")
        guard path.count < Layout.maxDepth else {
            throw level.page.corrupted("deeper than \(Layout.maxDepth) levels")
        }
        let child = try level.page.branchElement(level.index).child
        path.append(Level(page: try bucket.transaction.version.page(child), index: 0))
    }

    /// Descends to a leaf along the first or the last children.
    private mutating func descend(toLast: Bool) throws(BoltError) {
        while true {
            if toLast { path[path.count - 1].index = path[path.count - 1].page.count - 1 }
            guard !path[path.count - 1].page.isLeaf else { return }
            try push()
        }
    }

    /// Sets the cursor's current item to the element at the end of `path`. If that index is outside its leaf, the
    /// cursor moves on to the nearest item in the given direction. Returns false if there is no such item.
    private mutating func settle(forward: Bool) throws(BoltError) -> Bool {
        assert(element == nil, "a cursor that fails to move must be on no item")
        while true {
            let leaf = path[path.count - 1]
            assert(leaf.page.isLeaf, "the path of a cursor ends in a leaf")
            if leaf.index >= 0 && leaf.index < leaf.page.count {
                element = try leaf.page.leafElement(leaf.index)
                return true
            }
            repeat {
                path.removeLast()
                guard !path.isEmpty else { return false }
                path[path.count - 1].index += forward ? 1 : -1
            } while path[path.count - 1].index < 0
                || path[path.count - 1].index >= path[path.count - 1].page.count
            try push()
            try descend(toLast: !forward)
        }
    }

    private mutating func step(forward: Bool) throws(BoltError) -> Bool {
        guard let old = element else { return false }
        try bucket.transaction.checkOpen()
        element = nil
        assert(path.dropLast().allSatisfy { !$0.page.isLeaf }, "only the last level of a path is a leaf")
        let oldPage = path[path.count - 1].page
        path[path.count - 1].index += forward ? 1 : -1
        guard try settle(forward: forward), let new = element else { return false }
        let page = path[path.count - 1].page
        let order = page.key(new).compare(oldPage.key(old))
        guard forward ? order > 0 : order < 0 else {
            element = nil
            throw page.corrupted("key \(path.last?.index ?? 0) is out of order")
        }
        return true
    }
}

extension Cursor {
    private var leaf: (page: Page, element: LeafElement) {
        guard let element, let level = path.last else { preconditionFailure("the cursor is on no item") }
        return (level.page, element)
    }

    /// A copy of the current item's key. The cursor must be on an item.
    public var key: [UInt8] { leaf.page.key(leaf.element).array }

    /// A copy of the item's value; empty for a bucket.
    public var value: [UInt8] { isBucket ? [] : leaf.page.value(leaf.element).array }

    /// Whether the item is a bucket.
    public var isBucket: Bool { leaf.element.isBucket }

    /// Calls `body` with key and value in the mapped file, without a copy. The value of a bucket is empty.
    public func withItem<R>(
        _ body: (_ key: Span<UInt8>, _ value: Span<UInt8>) throws(BoltError) -> R
    ) throws(BoltError) -> R {
        let (page, element) = leaf
        try bucket.transaction.checkOpen()
        let value = element.isBucket ? page.bytes.slice(0, 0) : page.value(element)
        return try page.key(element).withSpan { (key) throws(BoltError) -> R in
            try value.withSpan { (value) throws(BoltError) -> R in try body(key, value) }
        }
    }

    /// Returns the current item as a nested bucket, or nil if the item is a plain value.
    public func openBucket() throws(BoltError) -> Bucket? {
        let (page, element) = leaf
        guard element.isBucket else { return nil }
        return Bucket(transaction: bucket.transaction, place: try BucketRoot(page, element))
    }
}
