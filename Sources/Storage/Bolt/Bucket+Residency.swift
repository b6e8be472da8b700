// Checks whether a bucket's pages are in memory, and prefetches them. A damaged page ends these searches without an
// error, because the read that follows reports the damage.
extension Bucket {
    /// Whether a lookup of `key` finds all its pages in memory. Does not wait for the disk.
    package func isResident(_ key: [UInt8]) -> Bool {
        let version: DatabaseVersion = transaction.version
        var id: UInt64 = rootPage
        for _ in 0..<Layout.maxDepth where contains(page: id) {
            guard version.source.isResident(id, pages: 1) else { return false }
            guard let page = try? version.unverifiedPage(id) else { break }
            if page.overflow > 0, !version.source.isResident(id + 1, pages: page.overflow) { return false }
            guard let child = page.child(for: key) else { break }
            id = child
        }
        return true
    }

    /// Loads the pages that hold the given keys into memory, and blocks until they are there.
    ///
    /// For each level of the tree, the needed pages are requested from the disk together. Page faults would wait for
    /// one page at a time, and each would trigger a large read-ahead.
    /// - Parameter limit: the most bytes of leaves to load for each list of keys in `groups`. The rest of that list is
    ///   skipped.
    package func load(_ groups: [[[UInt8]]], limit: Int) {
        let version: DatabaseVersion = transaction.version
        var searches: [(key: [UInt8], group: Int, page: UInt64)] = groups.enumerated().flatMap { group, keys in
            keys.map { ($0, group, rootPage) }
        }
        var loaded: [Int] = groups.map { _ in 0 }
        for _ in 0..<Layout.maxDepth where !searches.isEmpty {
            searches.removeAll { !contains(page: $0.page) }
            for id in Set(searches.map(\.page)).sorted() { version.source.request(id, pages: 1) }
            var pages: [UInt64: Page] = [:]
            for search in searches where pages[search.page] == nil && loaded[search.group] < limit {
                guard let page = try? version.unverifiedPage(search.page) else { continue }
                pages[page.id] = page
                if page.overflow > 0 { version.source.request(page.id + 1, pages: page.overflow) }
                if page.isLeaf { loaded[search.group] += page.bytes.count }
            }
            for id in pages.keys.sorted() {
                guard let page = pages[id] else { continue }
                version.source.touch(id, pages: page.overflow + 1)
                // Verify the page even if it is marked as verified: the disk may have returned different bytes this
                // time.
                if (try? version.verify(id, page.bytes)) != nil { version.source.verified.insert(id) }
            }
            searches = searches.compactMap { search in
                pages[search.page]?.child(for: search.key).map { (search.key, search.group, $0) }
            }
        }
        withExtendedLifetime(transaction) {}
    }

    /// Whether `id` is a page that this transaction can read. Returns false for the root of an inline bucket (page 0),
    /// and for all pages once the transaction has ended.
    private func contains(page id: UInt64) -> Bool {
        id >= Layout.firstPage && id < transaction.version.meta.pageCount && (try? transaction.checkOpen()) != nil
    }
}

extension Page {
    /// Returns the child page whose subtree covers `key`, or nil if this page is a leaf or is damaged.
    fileprivate func child(for key: [UInt8]) -> UInt64? {
        if isLeaf { return nil }
        return try? withBytes(key) { (key) throws(BoltError) in try branchElement(try childIndex(for: key)).child }
    }
}
