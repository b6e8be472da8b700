public import Base

/// The key of a row in bucket `key`: main revision, `_`, sub revision, and `t` when the row is a tombstone.
/// Format: docs/formats/backend.md, "Bucket key".
public struct RowKey: Hashable, Comparable, Sendable {
    /// Bytes of a row key without the tombstone mark.
    package static let size = 17
    static let separator = UInt8(ascii: "_")
    static let tombstoneMark = UInt8(ascii: "t")

    /// The upper bound of main revisions. No store reaches it; checking it on input prevents integer overflow.
    package static let mainLimit: Int64 = 1 << 62
    /// The maximum number of changes in a transaction, set by the index's encoding of sub revisions. That many keys
    /// would take over 100 GiB.
    static let subLimit: Int64 = 1 << 31

    public var revision: Revision
    public var isTombstone: Bool

    @inlinable
    public init(_ revision: Revision, isTombstone: Bool = false) {
        self.revision = revision
        self.isTombstone = isTombstone
    }

    /// Decodes a row key. Fails if the bytes are not a row key, or if its revision is out of bounds.
    package init?(_ bytes: RawSpan) {
        let count = bytes.byteCount
        guard count == RowKey.size || count == RowKey.size + 1, bytes.byte(8) == RowKey.separator else { return nil }
        if count > RowKey.size, bytes.byte(RowKey.size) != RowKey.tombstoneMark { return nil }
        revision = Revision(
            main: Int64(bitPattern: bytes.bigEndian64(at: 0)), sub: Int64(bitPattern: bytes.bigEndian64(at: 9)))
        isTombstone = count > RowKey.size
        guard (0..<RowKey.mainLimit).contains(revision.main), (0..<RowKey.subLimit).contains(revision.sub) else {
            return nil
        }
    }

    @inlinable
    public static func < (a: RowKey, b: RowKey) -> Bool {
        a.revision != b.revision ? a.revision < b.revision : !a.isTombstone && b.isTombstone
    }

    /// Number of bytes that `append(to:)` adds.
    var encodedSize: Int { RowKey.size + (isTombstone ? 1 : 0) }

    package func append(to out: inout [UInt8]) {
        out.append(bigEndian: UInt64(bitPattern: revision.main))
        out.append(RowKey.separator)
        out.append(bigEndian: UInt64(bitPattern: revision.sub))
        if isTombstone { out.append(RowKey.tombstoneMark) }
    }

    /// The row key of a revision that is not a tombstone, without a heap allocation.
    static func bytes(of revision: Revision) -> InlineArray<17, UInt8> {
        var bytes = InlineArray<17, UInt8>(repeating: separator)
        let main = UInt64(bitPattern: revision.main)
        let sub = UInt64(bitPattern: revision.sub)
        for i in 0..<8 {
            let shift = UInt64(56 - 8 * i)
            bytes[i] = UInt8(truncatingIfNeeded: main >> shift)
            bytes[9 + i] = UInt8(truncatingIfNeeded: sub >> shift)
        }
        return bytes
    }

    public var encoded: [UInt8] {
        var out: [UInt8] = []
        out.reserveCapacity(encodedSize)
        append(to: &out)
        precondition(out.count == encodedSize, "a row key of \(out.count) bytes instead of \(encodedSize)")
        return out
    }
}
