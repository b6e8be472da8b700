internal import Base
internal import MartletBackend

/// The size and key prefix of each row, recorded while the backend's file is opened. The space usage by prefix
/// (``SpaceLedger``) is computed from them without a second read of the file. It cannot be computed during the first
/// read, because the revision of the last compaction is stored after the rows.
package struct RowSizes: Sendable {
    struct Row {
        let main: Int64
        /// The row's `create_revision`, or a negative number for a tombstone.
        let created: Int64
        let sub: UInt32
        let bytes: UInt32
        /// The size of the row that this one replaced, or 0 if there was none or it was a tombstone.
        let replaced: UInt32
        /// The position of the key's prefix in `prefixes`.
        let prefix: UInt32

        var isTombstone: Bool { created < 0 }
    }

    /// The recorded rows, ascending by revision.
    private(set) var rows: [Row] = []
    private(set) var prefixes: [[UInt8]] = []
    private var prefixNumbers: [[UInt8]: UInt32] = [:]

    /// Records the next row of the file.
    /// - Parameter former: the key's newest row of an earlier main revision.
    mutating func add(_ row: RowKey, key: RawSpan, bytes: Int, created: Int64, former: RowKey?) {
        let prefix: [UInt8] = SpaceLedger.prefix(of: key)
        // Only `accountLimit` prefixes are tracked separately. All further prefixes share one number.
        let number: UInt32 = prefixNumbers[prefix] ?? UInt32(min(prefixes.count, SpaceLedger.accountLimit))
        if number == prefixes.count {
            prefixNumbers[prefix] = number
            prefixes.append(prefix)
        }
        rows.append(
            Row(
                main: row.revision.main, created: row.isTombstone ? -1 : max(0, created),
                sub: UInt32(clamping: row.revision.sub), bytes: UInt32(clamping: bytes),
                replaced: former.map { $0.isTombstone ? 0 : self.bytes(at: $0.revision) } ?? 0, prefix: number))
    }

    private func bytes(at revision: Revision) -> UInt32 {
        rows[partitionPoint(of: rows) { ($0.main, $0.sub) < (revision.main, UInt32(clamping: revision.sub)) }].bytes
    }
}
