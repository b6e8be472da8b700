/// A bucket of a write transaction, through which its items and nested buckets are read and changed. It is valid until
/// the transaction ends or the bucket is deleted.
public final class WritableBucket {
    let pages: WritePages
    let tree: Tree
    private var header: BucketHeader
    private let isRoot: Bool
    private let isNew: Bool
    /// A copy of an inline bucket's bytes, which the tree's initial leaf points into. It is nil for other buckets.
    private let inlineCopy: PageChunk?
    private var isDeleted = false
    private var isSequenceChanged = false
    /// The nested buckets that this transaction has opened, by name.
    private var children: [[UInt8]: WritableBucket] = [:]

    /// Opens the root bucket.
    init(root pages: WritePages) {
        self.pages = pages
        let meta = pages.base.meta
        header = BucketHeader(root: meta.root, sequence: meta.rootSequence)
        tree = Tree(pages: pages, root: .page(meta.root))
        isRoot = true
        isNew = false
        inlineCopy = nil
    }

    /// Creates a new, empty bucket.
    private init(newIn pages: WritePages) {
        self.pages = pages
        header = BucketHeader(root: 0, sequence: 0)
        tree = Tree(pages: pages, root: .leaf(Leaf()))
        isRoot = false
        isNew = true
        inlineCopy = nil
    }

    /// Opens an existing bucket from `value`, which is the bucket's value in its parent.
    private init(_ pages: WritePages, _ value: PageBytes) throws(BoltError) {
        self.pages = pages
        // Copy the value, because the parent's items may move while this bucket is in use.
        let copy = PageChunk(capacity: max(1, value.count))
        copy.writer(at: 0, count: copy.capacity).put(value, at: 0)
        let (header, inline) = try BucketHeader.decode(
            copy.bytes(at: 0, count: value.count), page: 0, source: pages.source)
        self.header = header
        inlineCopy = inline == nil ? nil : copy
        let root: Child = if let inline { .leaf(try Leaf(inline)) } else { .page(header.root) }
        tree = Tree(pages: pages, root: root)
        isRoot = false
        isNew = false
    }

    private func check() throws(BoltError) {
        try pages.checkOpen()
        guard !isDeleted else { throw .bucketNotFound }
    }

    /// Runs a change of the tree, and marks the transaction as failed if the change throws, because a half-done change
    /// must not be committed. The exception is `.incompatibleValue`, which refuses an item and leaves the tree
    /// consistent.
    @inline(__always)
    private func change<R>(_ body: () throws(BoltError) -> R) throws(BoltError) -> R {
        do { return try body() } catch {
            if error != .incompatibleValue { pages.fail(error) }
            throw error
        }
    }

    // MARK: Items

    /// A copy of the value of `key` as this transaction sees it, or nil if there is none or the key names a bucket.
    public func get(_ key: [UInt8]) throws(BoltError) -> [UInt8]? {
        try check()
        let found = try withBytes(key) { (key) throws(BoltError) -> [UInt8]?? in
            try tree.find(key) { (value, isBucket) throws(BoltError) in isBucket ? nil : value.array }
        }
        return found ?? nil
    }

    /// Sets the value of `key`.
    /// - Throws: `.keyRequired`, `.keyTooLarge`, `.valueTooLarge`, `.incompatibleValue` if the key names a bucket.
    /// - Complexity: O(log n), and the size of the leaf the first time that the transaction changes it.
    public func put(_ key: [UInt8], _ value: [UInt8]) throws(BoltError) {
        try checkPut(key, value)
        try withBytes(key) { (key) throws(BoltError) in
            try withBytes(value) { (value) throws(BoltError) in
                try change { () throws(BoltError) in try tree.put(key, value) }
            }
        }
    }

    private func checkPut(_ key: [UInt8], _ value: [UInt8]) throws(BoltError) {
        try check()
        guard !isRoot else { throw .incompatibleValue }
        try checkKey(key.count)
        try checkValue(value.count)
    }

    /// Removes `key`. Returns false if the key is missing.
    /// - Throws: `.incompatibleValue` if the key names a bucket.
    @discardableResult
    public func delete(_ key: [UInt8]) throws(BoltError) -> Bool {
        try check()
        return try withBytes(key) { (key) throws(BoltError) in
            try change { () throws(BoltError) in try tree.delete(key) }
        }
    }

    /// Puts a sorted batch of items. Items above the bucket's last key are written directly into pages, which makes
    /// appends fast.
    /// - Throws: `.unsorted`, before anything is changed, or the errors of `put`.
    public func putSorted(_ run: SortedRun) throws(BoltError) {
        try check()
        guard !isRoot else { throw .incompatibleValue }
        try withBytes(run.bytes) { (bytes) throws(BoltError) in
            let view = RunView(source: run, bytes: bytes)
            try view.validate()
            try change { () throws(BoltError) in try tree.put(view) }
        }
    }

    /// Removes a sorted batch of keys, and returns how many of them existed. The batch's values are ignored.
    /// - Throws: `.unsorted`, before anything is changed; `.incompatibleValue` if a key names a bucket.
    @discardableResult
    public func deleteSorted(_ keys: SortedRun) throws(BoltError) -> Int {
        try check()
        return try withBytes(keys.bytes) { (bytes) throws(BoltError) in
            let view = RunView(source: keys, bytes: bytes)
            try view.validate()
            return try change { () throws(BoltError) in try tree.delete(view) }
        }
    }

    /// Returns a cursor over the bucket. Position it with `first`, `last` or `seek` before reading from it.
    public func cursor() -> WritableCursor { WritableCursor(self) }

    /// Returns the bucket's tree for use by a cursor. Throws if the transaction has ended or the bucket was deleted.
    func openTree() throws(BoltError) -> Tree {
        try check()
        return tree
    }

    /// The bucket's sequence counter. Its meaning is up to the caller.
    public var sequence: UInt64 { header.sequence }

    public func setSequence(_ value: UInt64) throws(BoltError) {
        try check()
        header.sequence = value
        isSequenceChanged = true
    }

    /// Increments the bucket's sequence counter and returns the new value.
    public func nextSequence() throws(BoltError) -> UInt64 {
        try setSequence(header.sequence &+ 1)
        return header.sequence
    }

    // MARK: Nested buckets

    /// The bucket called `name` inside this one, or nil.
    /// - Throws: `.incompatibleValue` if the name is a key with a value.
    public func bucket(_ name: [UInt8]) throws(BoltError) -> WritableBucket? {
        try check()
        if let child = children[name] { return child }
        let pages = pages
        let child = try withBytes(name) { (name) throws(BoltError) -> WritableBucket? in
            try tree.find(name) { (value, isBucket) throws(BoltError) in
                guard isBucket else { throw .incompatibleValue }
                return try WritableBucket(pages, value)
            }
        }
        children[name] = child
        return child
    }

    /// Creates the bucket called `name` inside this one.
    /// - Throws: `.bucketExists`, `.bucketNameRequired`, `.keyTooLarge`, `.incompatibleValue` if the name is a key with
    ///   a value.
    @discardableResult
    public func createBucket(_ name: [UInt8]) throws(BoltError) -> WritableBucket {
        guard try bucket(name) == nil else { throw .bucketExists }
        guard !name.isEmpty else { throw .bucketNameRequired }
        try checkKey(name.count)
        let child = WritableBucket(newIn: pages)
        try putHeader(name, [UInt8](repeating: 0, count: Layout.bucketHeader))
        children[name] = child
        return child
    }

    @discardableResult
    public func createBucketIfMissing(_ name: [UInt8]) throws(BoltError) -> WritableBucket {
        if let existing = try bucket(name) { return existing }
        return try createBucket(name)
    }

    /// Deletes the bucket called `name` with everything inside it.
    /// - Throws: `.bucketNotFound`, `.incompatibleValue` if the name is a key with a value.
    /// - Complexity: O(bytes of its pages), whose checksums are verified.
    public func deleteBucket(_ name: [UInt8]) throws(BoltError) {
        guard let child = try bucket(name) else { throw .bucketNotFound }
        try change { () throws(BoltError) in
            // Remove the bucket's name from its parent before freeing the bucket's pages. The removal verifies the
            // checksum of the page that holds the bucket's root id.
            let isRemoved = try withBytes(name) { (name) throws(BoltError) in try tree.delete(name, isBucket: true) }
            guard isRemoved else {
                throw pages.source.corrupted(header.root, "the name of a bucket found a moment ago is gone")
            }
            children[name] = nil
            try child.freeAll(depth: 0)
        }
    }

    private func putHeader(_ name: [UInt8], _ value: [UInt8]) throws(BoltError) {
        precondition(value.count >= Layout.bucketHeader, "the next open would refuse the bucket")
        try withBytes(name) { (name) throws(BoltError) in
            try withBytes(value) { (value) throws(BoltError) in
                try change { () throws(BoltError) in try tree.put(name, value, isBucket: true) }
            }
        }
    }

    /// Frees every page of the bucket and of the buckets inside it.
    private func freeAll(depth: Int) throws(BoltError) {
        precondition(!isRoot, "the root bucket is never deleted")
        for name in children.keys.sorted(by: { $0.lexicographicallyPrecedes($1) }) {
            try children[name]?.freeAll(depth: depth + 1)
        }
        let opened = children
        try tree.freeAll(depth: depth) { (name) in opened[name] != nil }
        children = [:]
        isDeleted = true
    }

    // MARK: Commit

    /// Moves the pages of this bucket and its nested buckets away from the end of the file, within the limits of
    /// `step`. It resumes at `position`; see `Vacuum.position`.
    /// - Returns: the position at which to resume; nil at the end.
    func vacuum(from position: ArraySlice<[UInt8]>, _ step: inout VacuumStep, depth: Int = 0) throws(BoltError)
        -> [[UInt8]]?
    {
        guard depth < Layout.maxDepth else { return nil }
        var start = position.first ?? []
        if position.count > 1 {
            if let rest = try vacuumBucket(start, from: position.dropFirst(), &step, depth: depth) { return rest }
            start += [0]
        }
        while true {
            let next = try tree.vacuum(from: start, &step)
            for name in step.buckets where !name.lexicographicallyPrecedes(start) {
                if step.isAtLimit { return [name, []] }
                if let rest = try vacuumBucket(name, from: [], &step, depth: depth) { return rest }
            }
            guard let next else { return nil }
            if step.isAtLimit { return [next] }
            start = next
        }
    }

    private func vacuumBucket(
        _ name: [UInt8], from position: ArraySlice<[UInt8]>, _ step: inout VacuumStep, depth: Int
    ) throws(BoltError) -> [[UInt8]]? {
        // The bucket may have been deleted since the last commit, or replaced by a value.
        let kind = try withBytes(name) { (name) throws(BoltError) in
            try tree.find(name) { (_, isBucket) throws(BoltError) in isBucket }
        }
        guard kind == true, let child = try bucket(name) else { return nil }
        step.visits += 1
        return try child.vacuum(from: position, &step, depth: depth + 1).map { [name] + $0 }
    }

    /// Writes all changes into pages, and returns the bucket's value for its parent, or nil if nothing changed.
    func write() throws(BoltError) -> [UInt8]? {
        // Write the nested buckets in the order of their names, so that equal changes produce identical pages.
        for name in children.keys.sorted(by: { $0.lexicographicallyPrecedes($1) }) {
            if let value = try children[name]?.write() { try putHeader(name, value) }
        }
        guard tree.isChanged || isNew || isSequenceChanged else { return nil }
        if tree.isChanged { try tree.rebalance() }
        if let value = inlineValue() { return value }
        header.root = try tree.write()
        return header.encoded
    }

    /// The root page and sequence after `write`, for the meta page.
    var root: BucketHeader { header }

    /// Returns the bucket's header and page as one inline value, or nil if the bucket cannot be stored inline in its
    /// parent.
    private func inlineValue() -> [UInt8]? {
        guard !isRoot, case .leaf(let leaf) = tree.root,
            leaf.size <= Layout.maxInlineCount(pageSize: pages.pageSize),
            !leaf.items.contains(where: \.isBucket)
        else { return nil }
        header.root = 0
        let chunk = PageChunk(capacity: leaf.size)
        let writer = chunk.writer(at: 0, count: leaf.size)
        let end = leaf.write(0..<leaf.count, to: writer, id: 0, pageSize: pages.pageSize)
        // The leaf must fill the buffer exactly. The buffer is not zeroed, so a gap would put stale memory into the
        // file.
        precondition(end == leaf.size, "an inline page ends with its last value")
        return header.encoded + chunk.bytes(at: 0, count: leaf.size).array
    }
}
