internal import Base
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletTenancy

/// Prefetches from the backend's file the rows that the next call of `scanRows` reads to count space usage by key
/// prefix. It can run on another thread, so that the store does not wait for the disk.
package struct ScanPrefetch: Sendable {
    fileprivate static let replacedRows: Int = 64

    fileprivate let version: StoredVersion
    fileprivate let next: Revision?
    fileprivate let limit: Int
    fileprivate let replaced: [Revision]

    /// Reads the rows into memory, and blocks on the disk. Errors are ignored, because `scanRows` reads the same rows
    /// afterwards and reports them.
    package func perform() {
        for row in replaced { try? version.forEachRow(from: row) { _ in false } }
        guard let next else { return }
        var left: Int = limit
        try? version.forEachRow(from: next) { value in
            guard left > 0 else { return false }
            left -= 1 + value.count >> 10
            return (try? StoredKeyValue.keyRange(in: value)) != nil
        }
    }
}

// The store's space usage by key prefix (``SpaceLedger``) is counted by scanning rows after they are written, so that a
// write itself does no extra work.
extension KeyValueStore {
    /// The bytes that a row takes in its page besides its contents: its revision and the page's entry for it.
    static let rowOverhead: Int = 33

    /// Whether the store counts its space usage by key prefix and has rows left to count.
    package var hasRowsToScan: Bool {
        ledger.map { !$0.isComplete || $0.next.main <= currentRevision || !$0.unmeasured.isEmpty } ?? false
    }

    /// Returns a prefetch of the rows that the next call of `scanRows` may need from the disk, or nil if it needs none.
    package func rowsToFetch(limit: Int) -> ScanPrefetch? {
        guard hasRowsToScan, let ledger, isStored(ledger.next) || !ledger.unmeasured.isEmpty else { return nil }
        return ScanPrefetch(
            version: backend.committedVersion, next: isStored(ledger.next) ? ledger.next : nil, limit: limit,
            replaced: ledger.unmeasured.prefix(ScanPrefetch.replacedRows).compactMap(\.former))
    }

    /// Adds the next rows to the store's count of space usage by key prefix. It reads their keys, not their values.
    /// - Parameters:
    ///   - limit: the work to do. A row counts 1, and a row in the file 1 more for each KiB.
    ///   - isFetched: whether the rows of ``rowsToFetch(limit:)`` are in memory. If not, the call reads nothing that
    ///     needs the disk.
    package func scanRows(limit: Int, isFetched: Bool = true) throws(StoreError) {
        precondition(changes == 0, "a survey inside a transaction")
        guard var ledger = self.ledger.take() else { return }
        defer { self.ledger = ledger }
        ledger.start = ledger.start ?? currentRevision
        let fetched: Int = isFetched ? min(ledger.unmeasured.count, ScanPrefetch.replacedRows) : 0
        if isFetched || !isStored(ledger.next) { try addRows(limit: limit, to: &ledger) }
        for number in 0..<limit {
            guard let (revision, former, tombstone) = ledger.unmeasured.first else { return ledger.unmeasured = [] }
            var replaced: Int = 0
            if let former, revision > compactRevision {
                guard number < fetched || !isStored(former) || backend.committedVersion.isResident(former) else {
                    return
                }
                replaced = try measure(former) { $0.count + Self.rowOverhead } ?? 0
            }
            if revision >= compactRevision { ledger.addRow(at: revision, replacing: replaced, tombstone: tombstone) }
            ledger.unmeasured.removeFirst()
        }
    }

    /// Computes the space usage by key prefix of a store that has just been opened. It uses the `sizes` that were
    /// recorded while the file was opened, and reads no row.
    package func scanRows(_ sizes: RowSizes) {
        // `sizes` is empty if the rows were not indexed while the file was opened, but only afterwards. Nor does it
        // know the tenants' prefixes, whose definitions are among the rows.
        guard !sizes.rows.isEmpty, tenants.isEmpty, var ledger = self.ledger.take() else { return }
        precondition(ledger.start == nil && backend.firstBufferedRow == nil, "the sizes are those of other rows")
        ledger.start = currentRevision
        for row in sizes.rows {
            let isHistory: Bool = row.main > compactRevision
            let since: Int64 = isHistory ? row.main : min(row.main, max(0, row.created))
            ledger.add(Int(row.bytes), to: sizes.prefixes[Int(row.prefix)], since: since)
            guard row.main >= compactRevision else { continue }
            ledger.addRow(
                at: row.main, replacing: isHistory ? Int(row.replaced) : 0,
                tombstone: row.isTombstone ? Int(row.bytes) : 0)
        }
        ledger.next = Revision(main: currentRevision + 1, sub: 0)
        ledger.complete()
        self.ledger = ledger
    }

    private func isStored(_ row: Revision) -> Bool {
        row.main <= currentRevision && backend.firstBufferedRow.map { row < $0 } ?? true
    }

    private func addRows(limit: Int, to ledger: inout SpaceLedger) throws(StoreError) {
        var left = limit
        var next: Revision?
        let index = index
        let compacted = compactRevision
        do throws(BackendError) {
            try backend.forEachRow(from: ledger.next, through: currentRevision) {
                (row, value) throws(BackendError) -> Bool in
                guard left > 0 else {
                    next = row.revision
                    return false
                }
                left -= isStored(row.revision) ? 1 + value.count >> 10 : 1
                let (prefix, bytes): ([UInt8], Int) = try charge(row, value)
                let main: Int64 = row.revision.main
                // A row at or below the compaction revision is dated to the creation of its key. It only replaced
                // earlier rows, and rewriting a key must not count as recent growth.
                ledger.add(bytes, to: prefix, since: main > compacted ? main : min(main, Self.creation(of: value)))
                guard main >= compacted else { return true }
                let former: RowKey? = main > compacted ? try index.newest(of: row, value, through: main - 1) : nil
                ledger.unmeasured.append(
                    (main, former?.isTombstone == false ? former?.revision : nil, row.isTombstone ? bytes : 0))
                return true
            }
        } catch {
            throw .backend(error)
        }
        ledger.next = next ?? Revision(main: currentRevision + 1, sub: 0)
        if next == nil { ledger.complete() }
    }

    /// Returns a row's `create_revision`, which follows its key, or 0 for a tombstone. It decodes no further, because
    /// the end of a long row may not be in memory.
    private static func creation(of row: Span<UInt8>) -> Int64 {
        var cursor = WireCursor(0..<row.count)
        _ = try? cursor.next(in: row)
        guard case (2, .varint(let revision))? = try? cursor.next(in: row) else { return 0 }
        return Int64(clamping: revision)
    }

    package var leaseCount: Int { leases.records.count }

    /// Returns the key prefix towards whose space usage a row counts, and the number of bytes that it adds.
    func charge(_ row: RowKey, _ value: Span<UInt8>) throws(BackendError) -> (prefix: [UInt8], bytes: Int) {
        do throws(WireError) {
            let key: Range<Int> = try StoredKeyValue.keyRange(in: value)
            return (ledgerPrefix(of: value.bytes.extracting(key)), value.count + Self.rowOverhead)
        } catch {
            throw .malformedRow(bucket: "key", key: row.encoded, reason: "\(error)")
        }
    }

    /// Applies `length` to the row at `revision` without copying the row. Returns nil if a compaction has removed it.
    private func measure(_ revision: Revision, _ length: (Span<UInt8>) throws(WireError) -> Int) throws(StoreError)
        -> Int?
    {
        var found: Int?
        do throws(BackendError) {
            try backend.forEachRow(from: revision, through: revision.main) {
                (row, value) throws(BackendError) -> Bool in
                guard row.revision == revision else { return false }
                do throws(WireError) { found = try length(value) } catch {
                    throw .malformedRow(bucket: "key", key: row.encoded, reason: "\(error)")
                }
                return false
            }
        } catch {
            throw .backend(error)
        }
        return found
    }
}
