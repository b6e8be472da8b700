/// Looks up many keys of a bucket in batches, and holds views of their values in the mapped file. Call `find`, read the
/// values with `withValue`, and then call `checkOpen` before you trust what you have read.
///
/// A search skips the upper levels of the tree if its key lies below the same lowest branch page as the previous key.
/// The leaves of a batch of keys are prefetched together, because cache misses are most of the cost of a search.
package struct BatchLookup {
    /// The branch page directly above a leaf, and the range of keys that the branch covers.
    private struct Parent {
        var page: Page
        var span: KeySpan?
        var first: PageBytes?
        var beyond: PageBytes?
        /// The index of the child that the last search chose.
        var index: Int = 0

        func covers(_ key: PageBytes) -> Bool {
            (first.map { $0.compare(key) <= 0 } ?? true) && (beyond.map { $0.compare(key) > 0 } ?? true)
        }

        /// Sets `index` to the child that covers `key`. Tries the current child and the next one before a full search.
        mutating func seek(_ key: PageBytes) throws(BoltError) {
            if try !isBelow(key, index) {
                if try isBelow(key, index + 1) { return }
                if try isBelow(key, index + 2) { return index += 1 }
            }
            index = try page.childIndex(for: key, in: span)
        }

        private func isBelow(_ key: PageBytes, _ child: Int) throws(BoltError) -> Bool {
            guard child > 0, child < page.count else { return child > 0 }
            return page.key(try page.branchElement(child)).compare(key) > 0
        }

        mutating func descend(to child: Page) throws(BoltError) {
            span = try page.childSpan(index, in: span)
            if index > 0 { first = page.key(try page.branchElement(index)) }
            if index + 1 < page.count { beyond = page.key(try page.branchElement(index + 1)) }
            page = child
            index = 0
        }
    }

    private static let batchSize: Int = 32

    /// The bucket to search. It retains the transaction, which pins the pages that `values` point into.
    private let bucket: Bucket
    private var values: [PageBytes] = []
    private var parent: Parent?
    /// The number of branch levels in the tree, or nil before the first search.
    private var height: Int?

    package init(in bucket: Bucket) { self.bucket = bucket }

    package private(set) var count: Int = 0

    package func size(at index: Int) -> Int { values[index].count }

    package mutating func removeLast(_ count: Int) {
        values.removeLast(count)
        self.count = values.count
    }

    /// Calls `body` with the value at `index`. The bytes can be trusted only if ``checkOpen()`` succeeds afterwards.
    package func withValue(at index: Int, _ body: (Span<UInt8>) -> Void) {
        if index + 2 < values.count { values[index + 2].prefetch() }
        _ = withExtendedLifetime(bucket.transaction) { try? values[index].withSpan(body) }
    }

    /// - Throws: if the transaction has expired, so that its pages may have been overwritten.
    package func checkOpen() throws(BoltError) { try bucket.transaction.checkOpen() }

    /// Looks up `keys`, a concatenation of keys of `width` bytes each, and appends their values.
    /// - Returns: false as soon as a key has no value.
    package mutating func find(_ keys: [UInt8], width: Int) throws(BoltError) -> Bool {
        let root = try bucket.root()
        let version = bucket.transaction.version
        let total = keys.count / width
        defer { count = values.count }
        var leaves: InlineArray<32, (id: UInt64, span: KeySpan?)> = InlineArray(repeating: (0, nil))
        return try withBytes(keys) { (keys) throws(BoltError) -> Bool in
            for start in stride(from: 0, to: total, by: Self.batchSize) {
                let count: Int = min(Self.batchSize, total - start)
                for number in 0..<count where !root.isLeaf {
                    leaves[number] = try leaf(for: keys.slice((start + number) * width, width), below: root, version)
                }
                for number in 0..<count
                where !root.isLeaf && (number == 0 || leaves[number].id != leaves[number - 1].id) {
                    try version.unverifiedPage(leaves[number].id).prefetchKeys()
                }
                for number in 0..<count {
                    let leaf: Page = root.isLeaf ? root : try version.page(leaves[number].id)
                    let key: PageBytes = keys.slice((start + number) * width, width)
                    guard let (page, element) = try version.find(key, from: leaf, in: leaves[number].span),
                        !element.isBucket
                    else { return false }
                    values.append(page.value(element))
                }
            }
            return true
        }
    }

    /// Finds the leaf page that covers `key`, and prefetches it.
    private mutating func leaf(for key: PageBytes, below root: Page, _ version: DatabaseVersion) throws(BoltError) -> (
        id: UInt64, span: KeySpan?
    ) {
        var branch: Parent
        if let parent, parent.covers(key) {
            branch = parent
            try branch.seek(key)
        } else {
            branch = Parent(page: root, index: try root.childIndex(for: key))
            var depth: Int = 1
            while depth != height {
                let child: Page = try version.page(try branch.page.branchElement(branch.index).child)
                if child.isLeaf { break }
                depth += 1
                guard depth < Layout.maxDepth else { throw child.corrupted("deeper than \(Layout.maxDepth) levels") }
                try branch.descend(to: child)
                branch.index = try child.childIndex(for: key, in: branch.span)
            }
            height = depth
        }
        parent = branch
        let id: UInt64 = try branch.page.branchElement(branch.index).child
        let span: KeySpan? = try branch.page.childSpan(branch.index, in: branch.span)
        version.source.prefetch(id, at: 0)
        version.source.prefetch(id, at: 64)
        if let place = span?.likelyPlace(of: key, pageSize: version.source.pageSize) {
            version.source.prefetch(id, at: place.element)
            version.source.prefetch(id, at: place.key)
        }
        return (id, span)
    }
}

extension Page {
    /// Prefetches all keys of a leaf with few items. The keys of large items lie far apart, so a search would otherwise
    /// have one cache miss after another.
    fileprivate func prefetchKeys() throws(BoltError) {
        guard isLeaf, count <= 8 else { return }
        for index in 0..<count { source.prefetch(id, at: try leafElement(index).keyStart) }
    }
}
