internal import Platform

/// Reads and verifies the pages of a version with system calls instead of through the mapping. An unreadable sector
/// then causes an error, whereas an access to the mapping would kill the process.
struct PageLoader {
    let version: DatabaseVersion
    /// Throws if the version's pages may have been reused. The default suits a caller beside which no commit runs.
    var checkPinned: () throws(BoltError) -> Void = { () throws(BoltError) in }
    let read: (_ offset: Int64, _ count: Int) throws(BoltError) -> [UInt8]

    init(version: DatabaseVersion, read: @escaping (_ offset: Int64, _ count: Int) throws(BoltError) -> [UInt8]) {
        self.version = version
        self.read = read
    }

    /// Reads page `id` with its overflow pages, and verifies its checksum.
    /// - Throws: `.corrupted` if the page is damaged or the read fails with an I/O error.
    func load(_ id: UInt64) throws(BoltError) -> [UInt8] {
        let source = version.source
        let pageCount = version.meta.pageCount
        var bytes: [UInt8] = try unverified(id, pages: 1)
        let length: Int = try withBytes(bytes) { (header) throws(BoltError) in
            try source.length(of: id, header: header, pageCount: pageCount)
        }
        if length > 1 { bytes = try unverified(id, pages: length) }
        try withBytes(bytes) { (bytes) throws(BoltError) in _ = try version.verify(id, bytes, checkPinned: checkPinned)
        }
        return bytes
    }

    /// Calls `body` with the verified branch or leaf page `id`.
    func withPage<Result>(_ id: UInt64, _ body: (Page) throws(BoltError) -> Result) throws(BoltError) -> Result {
        try withBytes(try load(id)) { (bytes) throws(BoltError) in
            try body(try Page(bytes: bytes, id: id, source: version.source))
        }
    }

    /// Reads `pages` pages that start at page `id`, without checking their content.
    func unverified(_ id: UInt64, pages: Int) throws(BoltError) -> [UInt8] {
        let source: PageSource = version.source
        try source.checkRange(of: id, pageCount: version.meta.pageCount)
        let bytes: [UInt8]
        do { bytes = try read(Int64(id) * Int64(source.pageSize), pages * source.pageSize) } catch {
            guard case .disk(let cause) = error, cause.reason == .io else { throw error }
            throw source.corrupted(id, "\(cause)")
        }
        guard bytes.count == pages * source.pageSize else { throw source.corrupted(id, "the file ends inside it") }
        return bytes
    }
}
