/// The result of checking a page's checksum.
///
/// Every page that this library writes ends with a magic number (the mark) and a checksum of all preceding bytes,
/// including the mark. bbolt neither reads nor preserves these bytes, so a page without the mark was written by bbolt.
/// The format is in docs/formats/bolt.md, "Page checksum".
enum PageChecksum: Equatable {
    case missing
    case whole
    case broken(expected: UInt64, found: UInt64)

    /// The size in bytes of a page's trailer: a magic number and the checksum.
    static let byteCount = 16
    /// `martlet1` in ASCII, read as a little-endian number.
    static let mark: UInt64 = 0x3174_656C_7472_616D
}

extension PageBytes {
    /// Compares the checksum of a whole page, overflow included, with its bytes.
    /// - Complexity: O(bytes) if the page has a checksum.
    var checksumState: PageChecksum {
        guard u64(at: count - PageChecksum.byteCount) == PageChecksum.mark else { return .missing }
        let found = u64(at: count - 8)
        let expected = checksum(count - 8)
        return found == expected ? .whole : .broken(expected: expected, found: found)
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
        assert(bytes.checksumState == .whole, "the next open would refuse the page")
    }
}

extension DatabaseVersion {
    /// Verifies the checksum of page `id`. `bytes` is the whole page, including its overflow pages.
    /// - Returns: whether the page has a checksum.
    /// - Throws: `.corrupted` if the checksum does not match, or is missing although the meta page says that all pages
    ///   have one.
    /// - Complexity: O(bytes).
    @discardableResult @inline(never)
    func verify(_ id: UInt64, _ bytes: PageBytes) throws(BoltError) -> Bool {
        switch bytes.checksumState {
        case .whole: return true
        case .missing:
            guard meta.addition?.isChecksummed == true else { return false }
            throw source.corrupted(id, "the page has no checksum, though all pages of this version had one")
        case .broken(let expected, let found):
            throw source.corrupted(id, "checksum of the page: expected \(hex(expected)), found \(hex(found))")
        }
    }
}
