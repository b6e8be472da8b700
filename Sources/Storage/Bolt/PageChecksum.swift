/// The checksum of a page and its overflow pages.
///
/// Every page that this library writes ends with a trailer: a magic number (the mark) and a checksum of all preceding
/// bytes, including the mark. bbolt writes no trailer, so the checksum of its page covers all bytes and is not stored.
/// The format is in docs/formats/bolt.md, "Page checksum".
struct PageChecksum {
    /// The size in bytes of a page's trailer: a magic number and the checksum.
    static let byteCount = 16
    /// `martlet1` in ASCII, read as a little-endian number.
    static let mark: UInt64 = 0x3174_656C_7472_616D

    let value: UInt64
    /// Whether the page has a trailer with this checksum.
    let isStored: Bool
}

// These members expect the bytes of a whole page, including its overflow pages.
extension PageBytes {
    /// Whether the page ends with a trailer. In a page of bbolt, the last key or value may have the bytes of the mark
    /// in the same place.
    var hasTrailer: Bool { hasMark && contentEnd < count - 8 }

    /// Whether a trailer would overwrite no key or value.
    var hasRoomForTrailer: Bool { contentEnd <= count - PageChecksum.byteCount }

    /// The checksum in the page's trailer.
    var storedChecksum: UInt64 { u64(at: count - 8) }

    fileprivate var hasMark: Bool { u64(at: count - PageChecksum.byteCount) == PageChecksum.mark }

    /// The offset at which the last element's key or value ends. It is 0 for a freelist, for a page without elements,
    /// and for a page whose elements do not fit.
    private var contentEnd: Int {
        let element: Int = Layout.pageHeader + (Int(u16(at: 10)) - 1) * Layout.element
        guard element >= Layout.pageHeader, element + Layout.element <= count else { return 0 }
        func field(_ offset: Int) -> Int { Int(u32(at: element + offset)) }
        return switch u16(at: 8) {
        case Layout.leafFlag: element + field(4) + field(8) + field(12)
        case Layout.branchFlag: element + field(0) + field(4)
        default: 0
        }
    }
}

extension PageWriter {
    /// Completes a page that is filled up to `offset`: zeroes the rest and writes the checksum.
    func finish(from offset: Int) {
        precondition(offset <= count - PageChecksum.byteCount, "the checksum would overwrite the last item")
        zero(from: offset)
        writeChecksum()
    }

    /// Writes the checksum at the end of a page whose other bytes are final.
    func writeChecksum() {
        put(PageChecksum.mark, at: count - PageChecksum.byteCount)
        put(bytes.checksum(count - 8), at: count - 8)
        assert(bytes.hasTrailer, "the next open would take the trailer for a part of the last item")
    }
}

extension DatabaseVersion {
    /// Verifies page `id` against its trailer, and against the checksum that the page had when the file was opened or
    /// the page was written. `bytes` is the whole page, including its overflow pages.
    /// - Parameter checkPinned: throws if the page may have been reused since `bytes` were read. The page's present
    ///   checksum then says nothing about those bytes.
    /// - Throws: `.corrupted` if a checksum does not match, or the trailer is missing although the meta page says that
    ///   all pages have one.
    /// - Complexity: O(bytes).
    @discardableResult @inline(never)
    func verify(
        _ id: UInt64, _ bytes: PageBytes, checkPinned: () throws(BoltError) -> Void = { () throws(BoltError) in }
    ) throws(BoltError) -> PageChecksum {
        let checksum: PageChecksum = try verifyTrailer(id, bytes)
        guard source.checksums.contradicts(checksum.value, of: id) else { return checksum }
        try checkPinned()
        throw source.corrupted(
            id,
            checksum.isStored
                ? "the page is intact, but not the one that was written last; the disk may have lost a write"
                : "the page has changed since it was first read")
    }

    private func verifyTrailer(_ id: UInt64, _ bytes: PageBytes) throws(BoltError) -> PageChecksum {
        let hasTrailer: Bool = bytes.hasTrailer
        if hasTrailer || meta.addition?.isChecksummed == true {
            guard bytes.hasMark else {
                throw source.corrupted(id, "the page has no checksum, though all pages of this version had one")
            }
            let expected: UInt64 = bytes.checksum(bytes.count - 8)
            guard bytes.storedChecksum == expected else {
                throw source.corrupted(
                    id, "checksum of the page: expected \(hex(expected)), found \(hex(bytes.storedChecksum))")
            }
            if hasTrailer { return PageChecksum(value: expected, isStored: true) }
        }
        return PageChecksum(value: bytes.checksum(bytes.count), isStored: false)
    }
}
