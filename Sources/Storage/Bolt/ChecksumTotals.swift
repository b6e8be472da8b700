/// The totals over the checksums of all pages that a version uses, apart from the meta pages.
///
/// A walk over a version calls `add` for each page, and then `mismatch(with:)`. A commit starts with the totals of the
/// previous version, calls `remove` for the pages that it frees and `add` for those that it writes, and stores `sum` in
/// its meta page. See docs/formats/bolt.md, "Sum of the checksums".
struct ChecksumTotals: Sendable {
    private static let sumMask: UInt64 = .max >> 8

    /// The sum of the checksums, modulo 2^56.
    private(set) var sum: UInt64 = 0
    /// The number of pages that store no checksum because bbolt wrote them. Overflow pages do not count.
    private(set) var pagesWithoutTrailer: Int = 0

    mutating func add(_ checksum: PageChecksum) {
        sum = (sum &+ checksum.value) & Self.sumMask
        if !checksum.isStored { pagesWithoutTrailer += 1 }
    }

    mutating func remove(_ checksum: PageChecksum) {
        sum = (sum &- checksum.value) & Self.sumMask
        if !checksum.isStored { pagesWithoutTrailer -= 1 }
    }

    /// Returns the reason why the added pages are not those that were committed with `meta`. Returns nil if they are,
    /// or if the writer of `meta` has stored no sum.
    func mismatch(with meta: Meta) -> String? {
        guard let expected = meta.addition?.checksumSum, expected != sum else { return nil }
        let otherCause: String = pagesWithoutTrailer > 0 ? ", or a page that etcd wrote is damaged" : ""
        return "the pages do not belong together (sum of their checksums: expected \(hex(expected)), found "
            + "\(hex(sum))): the file was copied while it was being written, or the disk has lost a write\(otherCause)"
    }
}
