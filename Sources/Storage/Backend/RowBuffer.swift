internal import Base

/// New rows of bucket `key` that are not in the file yet, in revision order. Row keys and values alternate in one byte
/// buffer. Each full piece of that buffer becomes immutable, so that other threads can read its rows without a copy.
///
/// Invariants: rows ascend strictly by revision; no main revision between the first and the last is missing, because
/// every revision of the store changes at least one key.
package struct RowBuffer: Sendable {
    package struct Row: Sendable {
        let main: Int64
        /// The offset of the row key in the buffer; the row ends where the next one starts. The offset has 64 bits
        /// because the tombstones of one deletion can exceed 4 GiB.
        package let start: Int
        private let narrowSub: UInt32
        let isTombstone: Bool
        /// Whether a compaction removed the row while it was still buffered, so that the commit leaves it out.
        var isRemoved: Bool = false

        package init(_ key: RowKey, start: Int) {
            precondition(key.revision.sub < RowKey.subLimit, "sub revision \(key.revision) is out of range")
            main = key.revision.main
            self.start = start
            narrowSub = UInt32(key.revision.sub)
            isTombstone = key.isTombstone
        }

        var sub: Int64 { Int64(narrowSub) }
        var revision: Revision { Revision(main: main, sub: sub) }
        var key: RowKey { RowKey(revision, isTombstone: isTombstone) }
        var keySize: Int { isTombstone ? RowKey.size + 1 : RowKey.size }
    }

    /// The approximate size at which a piece of the row buffer is closed and becomes immutable. A reader of one row
    /// keeps that row's whole piece in memory.
    private static let pieceBytes: Int = 32 << 10

    private(set) var bytes: GatheredBytes = GatheredBytes()
    private(set) var rows: [Row] = []

    var isEmpty: Bool { rows.isEmpty }
    var count: Int { rows.count }

    mutating func append(
        _ revision: Revision, _ row: StoredKeyValue, key: ArraySlice<UInt8>, value: ArraySlice<UInt8>, sharesValue: Bool
    ) {
        begin(RowKey(revision), copying: key.count + (sharesValue ? 0 : value.count))
        guard sharesValue else { return row.append(key: key, value: value, to: &bytes.tail) }
        row.appendHead(key: key, valueCount: value.count, to: &bytes.tail)
        bytes.append(sharing: value)
        row.appendTail(to: &bytes.tail)
    }

    mutating func appendTombstone(_ revision: Revision, key: ArraySlice<UInt8>) {
        begin(RowKey(revision, isTombstone: true), copying: key.count)
        StoredKeyValue(createRevision: 0, modRevision: 0, version: 0, lease: 0).append(
            key: key, value: [], to: &bytes.tail)
    }

    /// Appends a row without a value. Such a row may skip revisions, so it must be the only one in the buffer.
    mutating func appendEmpty(_ revision: Revision) {
        precondition(isEmpty, "revisions would be missing before row \(revision)")
        begin(RowKey(revision), copying: 0)
    }

    private mutating func begin(_ key: RowKey, copying count: Int) {
        if let last = rows.last {
            precondition(last.revision < key.revision, "row \(key.revision) after \(last.revision)")
        }
        if bytes.tail.count + count > Self.pieceBytes { bytes.seal() }
        rows.append(Row(key, start: bytes.count))
        key.append(to: &bytes.tail)
    }

    private func end(of position: Int) -> Int {
        position + 1 < rows.count ? rows[position + 1].start : bytes.count
    }

    func valueRange(at position: Int) -> Range<Int> {
        (rows[position].start + rows[position].keySize)..<end(of: position)
    }

    /// Returns the position of the first row that is not before `revision`. O(1) when every transaction changed one
    /// key, else O(log rows).
    func lowerBound(_ revision: Revision) -> Int {
        guard let first = rows.first, first.revision < revision else { return 0 }
        // Every main revision has at least one row, so the row's position is at least its distance in main revisions
        // from the first row.
        let guess = revision.main &- first.main
        var low = 0
        if guess >= 0, guess < Int64(rows.count) {
            if rows[Int(guess)].revision == revision { return Int(guess) }
            if rows[Int(guess)].revision < revision { low = Int(guess) + 1 }
        }
        var high = rows.count
        while low < high {
            let middle = (low + high) / 2
            if rows[middle].revision < revision { low = middle + 1 } else { high = middle }
        }
        assert(low == 0 || rows[low - 1].revision < revision, "rows do not ascend before \(revision)")
        return low
    }

    /// Returns the position of the row at exactly `revision`, or nil if there is none or it has been removed.
    func position(of revision: Revision) -> Int? {
        let position = lowerBound(revision)
        guard position < rows.count, rows[position].revision == revision, !rows[position].isRemoved else { return nil }
        return position
    }

    /// Marks the row at `revision` as removed, and returns whether the buffer had such a row.
    mutating func remove(_ revision: Revision) -> Bool {
        guard let position = position(of: revision) else { return false }
        rows[position].isRemoved = true
        return true
    }
}
