package import Platform

/// Salvages the intact data of a file that `Database.open` refuses. Call `read(_:into:)` for each bucket, and then
/// `readUnreachedLeaves(into:)` to search for leaves below damaged branches.
///
/// It never writes, and locks the file against writers.
package final class DamagedDatabase {
    /// A damaged page, and the range of keys that were stored in that page or its subtree.
    package struct Gap: Sendable {
        package var page: UInt64
        /// The inclusive lower bound of the lost keys, or nil if the gap is at the start of the bucket.
        package var from: [UInt8]?
        /// The exclusive upper bound of the lost keys, or nil if the gap is at the end of the bucket.
        package var upTo: [UInt8]?
        /// Whether the damaged page may have been a branch. The leaves below it may then still be intact.
        package var mayHideLeaves: Bool
        /// The items that result from reading the damaged page as a leaf anyway. Any of their bytes may be wrong.
        package var remnants: SortedRun
    }

    /// Receives the items of an intact leaf.
    package typealias LeafReceiver = (SortedRun) throws -> Void

    /// Whether the last commit is, or may be, unreadable. The previous version is then read instead.
    package private(set) var lacksLastCommit: Bool = false
    /// The top-level buckets by name. It is nil if neither meta page leads to an intact root bucket.
    private var buckets: [[UInt8]: [UInt8]]?
    private let file: any DiskFile
    private var loader: PageLoader
    private var visited: PageSet = PageSet()

    /// Opens the file at `path` for reading, and locks it.
    /// - Throws: `.locked` while a writer has the file open, `.disk`, and `.invalidDatabase` if the file has no data
    ///   pages.
    package init(_ path: String, on disk: any Disk) throws(BoltError) {
        let file: any DiskFile = try onDisk { () throws(DiskError) in try disk.open(path, .read) }
        self.file = file
        let size: Int64 = try onDisk { () throws(DiskError) in
            try file.lock(.flock)
            return try file.size()
        }
        let metas = try? Meta.load(file)
        let pageSize: Int = metas.flatMap { Layout.isPageSize($0.newest.pageSize) ? $0.newest.pageSize : nil } ?? 4096
        let pageCount: UInt64 = UInt64(size) / UInt64(pageSize)
        guard pageCount > Layout.firstPage else { throw .invalidDatabase(file: path, reason: "it has no pages") }
        let mapping: any DiskMapping = try onDisk { () throws(DiskError) in try file.map(capacity: pageSize) }
        let source: PageSource = PageSource(path: path, pageSize: pageSize, mapping: mapping)
        func makeLoader(_ meta: Meta) -> PageLoader {
            var meta: Meta = meta
            // The file may have been truncated, so its size limits the page count.
            meta.pageCount = min(meta.pageCount, pageCount)
            return PageLoader(version: DatabaseVersion(source: source, meta: meta)) { offset, count throws(BoltError) in
                try onDisk { () throws(DiskError) in try file.read(at: offset, count: count) }
            }
        }
        loader = makeLoader(Meta(pageSize: pageSize, root: Layout.firstPage, pageCount: pageCount, transactionID: 0))
        lacksLastCommit = metas?.damage != nil
        for meta in [metas?.newest, metas?.older].compactMap(\.self) {
            loader = makeLoader(meta)
            buckets = readRootBucket(meta.root)
            if buckets != nil { return }
            lacksLastCommit = true
        }
    }

    /// Closes the file and releases its lock. Dropping the last reference has the same effect.
    package func close() { try? file.close() }

    /// The names of the top-level buckets, ascending; nil if they cannot be read.
    package var bucketNames: [[UInt8]]? { buckets?.keys.sorted { $0.lexicographicallyPrecedes($1) } }

    /// Passes the intact leaves of a top-level bucket to `receive`. The caller expects the bucket to exist, so a
    /// missing bucket is reported as a gap: damage may have changed its name.
    /// - Returns: the gaps that damaged pages leave between the intact leaves.
    package func read(_ bucket: [UInt8], into receive: LeafReceiver) throws -> [Gap] {
        guard let value = buckets?[bucket] else { return [Gap(page: 0, mayHideLeaves: true, remnants: SortedRun())] }
        let (root, inline): (UInt64, SortedRun?) = try withBytes(value) { (value) throws(BoltError) in
            let (header, page) = try BucketHeader.decode(value, page: 0, source: loader.version.source)
            return (header.root, try page.map(Self.items))
        }
        guard let inline else { return try walk(root, from: nil, upTo: nil, depth: 0, receive) }
        try receive(inline)
        return []
    }

    /// Scans the whole file for intact leaves that ``read(_:into:)`` has not reached, and passes them to `receive`.
    /// These leaves may belong to any bucket and to any earlier version.
    package func readUnreachedLeaves(into receive: LeafReceiver) throws {
        var id: UInt64 = Layout.firstPage
        while id < loader.version.meta.pageCount {
            guard !visited.contains(id), let (content, length) = try load(id) else {
                id += 1
                continue
            }
            if case .leaf(let items) = content { try receive(items) }
            id += UInt64(length)
        }
    }

    /// Whether every page of the version that is being read seems intact, but their checksums do not have the sum that
    /// its meta page names. Any item may then be missing or outdated, although ``read(_:into:)`` reports no gap.
    /// - Complexity: O(bytes in use).
    package func hasMixedPages() throws(BoltError) -> Bool {
        let meta: Meta = loader.version.meta
        guard meta.addition?.checksumSum != nil else { return false }
        var totals: ChecksumTotals = ChecksumTotals()
        var reached: PageSet = PageSet()
        var waiting: [UInt64] = meta.freelist == Layout.noFreelist ? [meta.root] : [meta.root, meta.freelist]
        do throws(BoltError) {
            while let id = waiting.popLast() {
                let bytes: [UInt8] = try loader.load(id)
                guard reached.insert(id) else { return true }
                try withBytes(bytes) { (bytes) throws(BoltError) in
                    totals.add(try loader.version.verify(id, bytes))
                    guard id != meta.freelist else { return }
                    waiting += try Self.references(in: try Page(bytes: bytes, id: id, source: loader.version.source))
                }
            }
        } catch {
            guard case .corrupted = error else { throw error }
            return false
        }
        return totals.mismatch(with: meta) != nil
    }

    /// Returns the children of a branch, or the root pages of the buckets in a leaf.
    private static func references(in page: Page) throws(BoltError) -> [UInt64] {
        var pages: [UInt64] = []
        for index in 0..<page.count {
            if !page.isLeaf {
                pages.append(try page.branchElement(index).child)
            } else if case let element = try page.leafElement(index), element.isBucket {
                let (header, inline) = try BucketHeader.decode(page, element)
                if inline == nil { pages.append(header.root) }
            }
        }
        return pages
    }

    // MARK: Trees

    private enum Content {
        case branch([(key: [UInt8], page: UInt64)])
        case leaf(SortedRun)

        var firstKey: [UInt8]? {
            switch self {
            case .branch(let children): children.first?.key
            case .leaf(let items): items.count > 0 ? Array(items.key(at: 0)) : nil
            }
        }
    }

    private func readRootBucket(_ root: UInt64) -> [[UInt8]: [UInt8]]? {
        var found: [[UInt8]: [UInt8]] = [:]
        visited = PageSet()
        let gaps: [Gap]? = try? walk(root, from: nil, upTo: nil, depth: 0) { items in
            for index in 0..<items.count { found[Array(items.key(at: index))] = Array(items.value(at: index)) }
        }
        return gaps?.isEmpty == true ? found : nil
    }

    private func walk(_ id: UInt64, from: [UInt8]?, upTo: [UInt8]?, depth: Int, _ receive: LeafReceiver) throws -> [Gap]
    {
        var content: Content?
        if depth < Layout.maxDepth, !visited.contains(id), let (loaded, length) = try load(id) {
            for page in id..<id + UInt64(length) { _ = visited.insert(page) }
            content = loaded
        } else if depth < Layout.maxDepth, case .branch(let children)? = remnants(of: id), try areIntact(children) {
            content = .branch(children)
        }
        switch content {
        case .leaf(let items)?:
            try receive(items)
            return []
        case .branch(let children)?:
            return try children.indices.flatMap { index in
                try walk(
                    children[index].page, from: index == 0 ? from : children[index].key,
                    upTo: index + 1 < children.count ? children[index + 1].key : upTo, depth: depth + 1, receive)
            }
        case nil:
            guard case .leaf(let items)? = remnants(of: id) else {
                return [Gap(page: id, from: from, upTo: upTo, mayHideLeaves: true, remnants: SortedRun())]
            }
            return [Gap(page: id, from: from, upTo: upTo, mayHideLeaves: false, remnants: items)]
        }
    }

    /// Whether each child of a damaged branch is an intact page whose first key lies between the child's separator and
    /// the next separator.
    private func areIntact(_ children: [(key: [UInt8], page: UInt64)]) throws(BoltError) -> Bool {
        for (index, child) in children.enumerated() {
            guard let first = try load(child.page)?.content.firstKey, !first.lexicographicallyPrecedes(child.key),
                index + 1 == children.count || first.lexicographicallyPrecedes(children[index + 1].key)
            else { return false }
        }
        return true
    }

    // MARK: Pages

    /// Loads and verifies page `id`. Returns its content and its length in pages, or nil if the page is damaged.
    private func load(_ id: UInt64) throws(BoltError) -> (content: Content, length: Int)? {
        do {
            return try loader.withPage(id) { (page) throws(BoltError) in (try Self.content(page), page.overflow + 1) }
        } catch {
            guard case .corrupted = error else { throw error }
            return nil
        }
    }

    /// Parses a damaged page without verifying its checksum. Returns nil if the page cannot be parsed.
    private func remnants(of id: UInt64) -> Content? {
        let version: DatabaseVersion = loader.version
        guard let first = try? loader.unverified(id, pages: 1) else { return nil }
        let length: Int? = try? withBytes(first) { (header) throws(BoltError) in
            try version.source.length(of: id, header: header, pageCount: version.meta.pageCount)
        }
        return try? withBytes(try loader.unverified(id, pages: length ?? 1)) { (bytes) throws(BoltError) in
            try Self.content(try Page(bytes: bytes, id: id, source: version.source))
        }
    }

    private static func content(_ page: Page) throws(BoltError) -> Content {
        if page.isLeaf { return .leaf(try items(page)) }
        // The first key starts right after the last element, so any other offset reveals a wrong element count.
        guard try page.branchElement(0).keyStart == Layout.pageHeader + page.count * Layout.element else {
            throw page.corrupted("the keys do not begin behind the elements")
        }
        return .branch(
            try (0..<page.count).map { (index) throws(BoltError) in
                let element: BranchElement = try page.branchElement(index)
                return (page.key(element).array, element.child)
            })
    }

    private static func items(_ leaf: Page) throws(BoltError) -> SortedRun {
        var run: SortedRun = SortedRun()
        var previous: PageBytes = .empty
        for index in 0..<leaf.count {
            let element: LeafElement = try leaf.leafElement(index)
            guard leaf.key(element).compare(previous) > 0, element.keyCount <= Layout.maxKeyCount else {
                throw leaf.corrupted("key \(index) is out of order")
            }
            previous = leaf.key(element)
            run.append(key: previous.array, value: leaf.value(element).array)
        }
        return run
    }
}
