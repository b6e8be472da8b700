/// One immutable, committed state of the file: a meta page and the pages that it reaches. Transactions look up pages
/// and keys through it.
struct DatabaseVersion: Sendable {
    let source: PageSource
    let meta: Meta
    /// Whether a page's checksum is verified at every read, even if the page was verified recently.
    var verifiesEveryRead: Bool = false

    /// Returns the branch or leaf page `id`. Verifies its checksum unless that has been done since the last
    /// ``Database/forgetVerifiedPages()``.
    @inline(__always) func page(_ id: UInt64) throws(BoltError) -> Page {
        let page: Page = try unverifiedPage(id)
        if verifiesEveryRead || !source.verified.contains(id) {
            try verify(id, page.bytes)
            source.verified.insert(id)
        }
        return page
    }

    /// Returns the branch or leaf page `id` after checking only its header, not its checksum.
    @inline(__always) func unverifiedPage(_ id: UInt64) throws(BoltError) -> Page {
        try source.page(id, pageCount: meta.pageCount)
    }

    /// Searches the tree below `root` for `key`. Returns the leaf page and the element that hold the key, or nil.
    /// - Parameter span: the key range of `root`, if it is known. It only speeds up the search.
    func find(_ key: PageBytes, from root: Page, in span: KeySpan? = nil) throws(BoltError) -> (
        page: Page, element: LeafElement
    )? {
        var page = root
        var depth = 0
        var span: KeySpan? = span
        while !page.isLeaf {
            depth += 1
            guard depth < Layout.maxDepth else { throw page.corrupted("deeper than \(Layout.maxDepth) levels") }
            let index = try page.childIndex(for: key, in: span)
            span = try page.childSpan(index, in: span)
            let child = try page.branchElement(index).child
            // The prefetch starts before the page id is checked; a wrong id in a damaged branch does no harm.
            if let place = span?.likelyPlace(of: key, pageSize: source.pageSize) {
                source.prefetch(child, at: place.element)
                source.prefetch(child, at: place.key)
                source.prefetch(child, at: place.key &+ 64)
            }
            page = try self.page(child)
        }
        let (index, found) = try page.lowerBound(key, in: span)
        guard found else { return nil }
        let element = try page.leafElement(index)
        assert(page.key(element).compare(key) == 0, "the search found another key")
        return (page, element)
    }
}

/// The location of a bucket's tree in a version: either a root page, or an inline page inside the parent bucket.
struct BucketRoot: Sendable {
    var header: BucketHeader
    /// The id of the page that contains an inline bucket, and the bucket's bytes in that page. It is nil for a bucket
    /// with its own root page.
    var inline: (page: UInt64, bytes: PageBytes)?

    func page(in version: DatabaseVersion) throws(BoltError) -> Page {
        assert((header.root == 0) == (inline != nil), "a bucket is either inline or has a root page")
        guard let (page, bytes) = inline else { return try version.page(header.root) }
        _ = try version.page(page)
        return try Page(bytes: bytes, id: page, source: version.source)
    }

    /// Returns the bucket called `name` in the tree below `parent`, or nil if there is none.
    /// - Throws: `.incompatibleValue` if the name belongs to a value.
    static func find(
        _ name: PageBytes, below parent: Page, in version: DatabaseVersion
    ) throws(BoltError) -> BucketRoot? {
        guard let (page, element) = try version.find(name, from: parent) else { return nil }
        guard element.isBucket else { throw .incompatibleValue }
        return try BucketRoot(page, element)
    }

    init(_ page: Page, _ element: LeafElement) throws(BoltError) {
        let (header, inline) = try BucketHeader.decode(page, element)
        self.header = header
        self.inline = inline.map { ($0.id, $0.bytes) }
    }

    init(root: UInt64, sequence: UInt64) {
        precondition(root >= Layout.firstPage, "the root bucket is never inline and never on a meta page")
        header = BucketHeader(root: root, sequence: sequence)
    }
}
