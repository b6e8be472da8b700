internal import Platform

/// The content of a meta page: one committed version of the database.
struct Meta: Equatable, Sendable {
    static let magic: UInt32 = 0xED0C_DAED
    static let version: UInt32 = 2
    /// The size in bytes of bbolt's fields after the page header, including their checksum.
    static let byteCount = 64
    /// The number of bytes in use at the start of a meta page: the header, bbolt's fields and the `MetaAddition`.
    static let readCount = Layout.pageHeader + byteCount + MetaAddition.byteCount

    var pageSize: Int
    /// The root page of the root bucket.
    var root: UInt64
    var rootSequence: UInt64 = 0
    var freelist: UInt64 = Layout.noFreelist
    /// The high-water mark: the first page id never used.
    var pageCount: UInt64
    var transactionID: UInt64
    /// The fields that this library appends to bbolt's meta page format, or nil if bbolt has written the page.
    var addition: MetaAddition?

    /// The meta page, 0 or 1, that holds this version.
    var page: UInt64 { transactionID % 2 }

    /// Encodes the page header and the fields for the start of meta page `page`.
    func encoded(page: UInt64) -> [UInt8] {
        precondition(page < Layout.firstPage, "a meta page would overwrite page \(page)")
        precondition(Layout.isPageSize(pageSize), "the next open would refuse the page size")
        precondition(root >= Layout.firstPage && root < pageCount, "the root page is not below the high-water mark")
        precondition(
            freelist == Layout.noFreelist || (freelist >= Layout.firstPage && freelist < pageCount),
            "the freelist is not below the high-water mark")
        precondition(addition.map { $0.pagesInUse <= pageCount } ?? true, "more pages are in use than there are")
        var bytes: [UInt8] = []
        bytes.reserveCapacity(Meta.readCount)
        func put<T: FixedWidthInteger>(_ value: T) {
            for i in 0..<(T.bitWidth / 8) { bytes.append(UInt8(truncatingIfNeeded: value >> T(8 * i))) }
        }
        put(page)
        put(Layout.metaFlag)
        put(UInt16(0))
        put(UInt32(0))
        put(Meta.magic)
        put(Meta.version)
        put(UInt32(pageSize))
        put(UInt32(0))
        put(root)
        put(rootSequence)
        put(freelist)
        put(pageCount)
        put(transactionID)
        put(fnv1a(bytes[Layout.pageHeader...]))
        assert(bytes.count == Layout.pageHeader + Meta.byteCount, "the fields fill their part of the page")
        if let addition {
            let start = bytes.count
            put(MetaAddition.magic)
            put(transactionID)
            put(addition.flagsAndSum)
            put(addition.pagesInUse)
            put(fnv1a(bytes[start...]))
            assert(bytes.count == Meta.readCount, "the addition is read whole")
        }
        return bytes
    }

    /// Reads the fields at the start of a meta page.
    static func decode(_ page: [UInt8], file: String) throws(BoltError) -> Meta {
        guard page.count >= Layout.pageHeader + byteCount else {
            throw .invalidDatabase(file: file, reason: "the file ends inside a meta page")
        }
        func get<T: FixedWidthInteger>(_ offset: Int, as type: T.Type) -> T {
            var value: T = 0
            for i in 0..<(T.bitWidth / 8) { value |= T(page[Layout.pageHeader + offset + i]) << T(8 * i) }
            return value
        }
        let found = get(0, as: UInt32.self)
        guard found == magic else {
            let reason = "expected magic number \(hex(UInt64(magic))) at offset 16, found \(hex(UInt64(found)))"
            throw .invalidDatabase(file: file, reason: reason)
        }
        guard get(4, as: UInt32.self) == version else {
            throw .versionMismatch(file: file, found: get(4, as: UInt32.self))
        }
        let sum = fnv1a(page[Layout.pageHeader..<Layout.pageHeader + 56])
        guard get(56, as: UInt64.self) == sum else {
            throw .checksumError(file: file, expected: sum, found: get(56, as: UInt64.self))
        }
        var meta = Meta(
            pageSize: Int(get(8, as: UInt32.self)), root: get(16, as: UInt64.self),
            rootSequence: get(24, as: UInt64.self), freelist: get(32, as: UInt64.self),
            pageCount: get(40, as: UInt64.self), transactionID: get(48, as: UInt64.self))
        // Ignore Martlet's additional fields if their checksum is wrong or they belong to another transaction.
        if page.count >= readCount, get(64, as: UInt64.self) == MetaAddition.magic,
            get(72, as: UInt64.self) == meta.transactionID,
            get(96, as: UInt64.self) == fnv1a(page[Layout.pageHeader + 64..<Layout.pageHeader + 96])
        {
            meta.addition = MetaAddition(flagsAndSum: get(80, as: UInt64.self), pagesInUse: get(88, as: UInt64.self))
        }
        return meta
    }

    /// Reads both meta pages. Returns the newer valid one, and also the older one if both are valid.
    ///
    /// The page size is stored in the meta pages themselves, so if page 0 is damaged, page 1 is searched for at the
    /// offset of each possible page size. If neither page is valid, this throws the error of page 0. If only one is
    /// valid, `damage` is the error of the other.
    static func load(
        _ file: any DiskFile
    ) throws(BoltError) -> (newest: Meta, older: Meta?, damage: BoltError?) {
        let count = readCount
        let first = try onDisk { () throws(DiskError) in try file.read(at: 0, count: count) }
        var metas: [Meta] = []
        var failure: BoltError?
        do { metas.append(try decode(first, file: file.path)) } catch { failure = error }
        if let size = metas.first?.pageSize {
            let second = try onDisk { () throws(DiskError) in try file.read(at: Int64(size), count: count) }
            do throws(BoltError) {
                let meta = try decode(second, file: file.path)
                if meta.pageSize == size { metas.append(meta) }
            } catch { failure = error }
        } else {
            var size = Layout.pageSizes.lowerBound
            while metas.isEmpty, size <= 1024 << 14 {
                let second = try onDisk { () throws(DiskError) in try file.read(at: Int64(size), count: count) }
                if let meta = try? decode(second, file: file.path), meta.pageSize == size { metas.append(meta) }
                size *= 2
            }
        }
        metas.sort { $0.transactionID > $1.transactionID }
        guard let newest = metas.first else {
            throw failure ?? .invalidDatabase(file: file.path, reason: "no meta page")
        }
        return (newest, metas.count > 1 ? metas[1] : nil, failure)
    }

    /// Throws if a field has a value that no writer produces. Call it before the fields are used to read pages.
    func validate(file: String, fileSize: Int64) throws(BoltError) {
        func refuse(_ reason: String) -> BoltError { .corrupted(file: file, page: page, reason: reason) }
        guard Layout.isPageSize(pageSize) else {
            throw refuse("page size \(pageSize), expected a power of two in \(Layout.pageSizes)")
        }
        guard pageCount > Layout.firstPage, pageCount <= UInt64(fileSize) / UInt64(pageSize) else {
            throw refuse("\(pageCount) pages of \(pageSize) bytes, but the file has \(fileSize) bytes")
        }
        guard root >= Layout.firstPage, root < pageCount else {
            throw refuse("root page \(root) of \(pageCount) pages")
        }
        guard freelist == Layout.noFreelist || (freelist >= Layout.firstPage && freelist < pageCount) else {
            throw refuse("freelist page \(freelist) of \(pageCount) pages")
        }
        guard transactionID < .max else { throw refuse("transaction id out of range") }
    }
}

/// The fields that this library adds to a meta page, after those of bbolt. bbolt writes zeros there, so only versions
/// that this library has committed have them.
struct MetaAddition: Equatable, Sendable {
    /// `MartletM` in ASCII, read as a little-endian number.
    static let magic: UInt64 = 0x4D74_656C_7472_614D
    static let byteCount = 40
    private static let checksummedFlag: UInt64 = 1
    private static let sumFlag: UInt64 = 2

    /// Whether every page that the version reaches has a checksum. If so, a page without a checksum is damaged.
    let isChecksummed: Bool
    /// The sum of the checksums of the version's pages; see `ChecksumTotals`. It is nil if the writer has stored none.
    let checksumSum: UInt64?
    /// The number of pages that the version reaches, including the meta pages and the stored freelist.
    let pagesInUse: UInt64

    init(_ totals: ChecksumTotals, pagesInUse: UInt64) {
        isChecksummed = totals.pagesWithoutTrailer == 0
        checksumSum = totals.sum
        self.pagesInUse = pagesInUse
    }

    fileprivate init(flagsAndSum: UInt64, pagesInUse: UInt64) {
        isChecksummed = flagsAndSum & Self.checksummedFlag != 0
        checksumSum = flagsAndSum & Self.sumFlag != 0 ? flagsAndSum >> 8 : nil
        self.pagesInUse = pagesInUse
    }

    /// The word that holds the flags in its lowest byte, and the sum in the others. A writer that knows no sum
    /// overwrites the whole word, so it never leaves an outdated sum behind.
    fileprivate var flagsAndSum: UInt64 {
        (isChecksummed ? Self.checksummedFlag : 0) | (checksumSum.map { $0 << 8 | Self.sumFlag } ?? 0)
    }
}
