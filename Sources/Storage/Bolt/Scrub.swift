internal import Platform

/// Verifies the checksums of the pages in use as they are on the disk, bypassing the page cache where possible. Call
/// `step` repeatedly between commits until it reports the end of the pass.
///
/// Each step reads the newest version of the database, so that old pages can be reused. Pages move between versions, so
/// the position is stored as a key. Buckets inside top-level buckets are not entered.
package struct Scrub: Sendable {
    /// The top-level bucket that is being read; empty for the root bucket, which comes first.
    private var bucket: [UInt8] = []
    /// The next call of `step` begins at the leaf that covers this key.
    private var key: [UInt8] = []

    package init() {}

    /// Verifies about `bytes` more bytes of leaves, at least one leaf, and the branches above them.
    /// - Returns: true at the end of the pass. The next step then begins a new pass.
    /// - Throws: `.corrupted` for a damaged page. The error is also recorded in ``Database/damage``.
    package mutating func step(in database: Database, bytes: Int) throws(BoltError) -> Bool {
        let transaction: ReadTransaction = try database.beginRead(named: "scrub")
        defer { transaction.close() }
        let uncached: (any UncachedReader)? = database.file.makeUncachedReader()
        let loader: PageLoader = PageLoader(version: transaction.version) { (offset, count) throws(BoltError) in
            try onDisk { () throws(DiskError) in
                if let uncached { return try uncached.read(at: offset, count: count) }
                return try database.file.read(at: offset, count: count)
            }
        }
        var left: Int = bytes
        while left > 0 {
            let tree: Bucket? = bucket.isEmpty ? transaction.rootBucket : try transaction.bucket(bucket)
            if let tree, !tree.isInline, let next = try verify(tree.rootPage, loader, left: &left, depth: 0) {
                key = next
                return false
            }
            let following: [UInt8]? = try transaction.bucketNames().first { bucket.lexicographicallyPrecedes($0) }
            bucket = following ?? []
            key = []
            if following == nil { return true }
        }
        return false
    }

    /// Verifies the subtree of page `id` from `key` on.
    /// - Returns: the key at which the next step resumes, or nil at the end of the subtree.
    private func verify(_ id: UInt64, _ loader: PageLoader, left: inout Int, depth: Int) throws(BoltError) -> [UInt8]? {
        try loader.withPage(id) { (page) throws(BoltError) in
            guard !page.isLeaf else {
                left -= page.bytes.count
                return nil
            }
            guard depth < Layout.maxDepth else { throw page.corrupted("deeper than \(Layout.maxDepth) levels") }
            let first: Int = try withBytes(key) { (key) throws(BoltError) in try page.childIndex(for: key) }
            for index in first..<page.count {
                let element: BranchElement = try page.branchElement(index)
                if index > first, left <= 0 { return page.key(element).array }
                if let next = try verify(element.child, loader, left: &left, depth: depth + 1) { return next }
            }
            return nil
        }
    }
}
