internal import Base
package import MartletBackend
internal import MartletEtcdProto

extension KeyValueStore {
    /// Builds the index and the leases from the backend and determines the revisions (docs/formats/backend.md,
    /// "Opening").
    func restore(_ indexed: consuming RestoredRows?) throws(StoreError) {
        precondition(index.count == 0 && changes == 0, "a store in use is restored")
        let finished = try compactionMark(MetaKey.finishedCompactRevision)
        let scheduled = try compactionMark(MetaKey.scheduledCompactRevision)
        compactRevision = finished ?? -1
        var rows: RestoredRows = indexed ?? RestoredRows()
        // Rows are normally indexed while the file is opened; read them now if none were. That happens if the bucket is
        // small enough to be stored inline, or if a row is damaged. The damaged row's error is thrown here.
        if rows.last == nil {
            try restoreRows(into: &rows)
            rows.finish()
        }
        swap(&index, &rows.index)
        swap(&leases, &rows.leases)
        currentRevision = max(currentRevision, rows.last?.main ?? 0)
        try restoreLeases()
        currentRevision = max(currentRevision, finished ?? 0, scheduled ?? 0)
        if let scheduled, scheduled > compactRevision {
            // Resume a compaction that did not finish before the restart. Reads below its revision have been refused
            // since it was scheduled.
            compaction.start(CompactionTask(revision: scheduled, previous: compactRevision, recordsHash: false))
            compactRevision = scheduled
        }
        precondition(compactRevision <= currentRevision, "compacted at \(compactRevision), after \(currentRevision)")
    }

    private func compactionMark(_ key: [UInt8]) throws(StoreError) -> Int64? {
        do throws(BackendError) {
            guard let value = try backend.get(key, in: .meta) else { return nil }
            guard let mark = RowKey(value.span.bytes) else {
                throw .malformedRow(bucket: "meta", key: key, reason: "\(Hexadecimal.text(value)) is no revision")
            }
            return mark.revision.main
        } catch {
            throw .backend(error)
        }
    }

    private func restoreLeases() throws(StoreError) {
        do throws(BackendError) {
            try backend.forEach(in: .lease) { (key, value) throws(BackendError) -> Bool in
                do throws(WireError) {
                    let record = try LeaseRecord(decoding: value)
                    leases[record.id] = record
                    return true
                } catch {
                    throw .malformedRow(bucket: "lease", key: key, reason: "\(error)")
                }
            }
        } catch {
            throw .backend(error)
        }
    }

    private func restoreRows(into rows: inout RestoredRows) throws(StoreError) {
        do throws(BackendError) {
            try backend.forEachRow(from: .zero) { (row, value) throws(BackendError) -> Bool in
                do throws(WireError) { try rows.add(row, value) } catch {
                    throw .malformedRow(bucket: "key", key: row.encoded, reason: "\(error)")
                }
                return true
            }
        } catch {
            throw .backend(error)
        }
    }
}

/// A reader that builds the key index and the leases' keys while the backend's file is opened. The caller then passes
/// the result of `take()` to the store.
package final class IndexedRows: RowReader {
    /// The rows read so far. The value becomes nil at a damaged row, and once `take()` has been called.
    private var rows: RestoredRows? = RestoredRows()

    /// Creates a reader that has seen no rows.
    /// - Parameter notesSizes: whether to record the rows' sizes, because the store may need its space usage by key
    ///   prefix (``SpaceLedger``) at once.
    package init(notesSizes: Bool = false) { if notesSizes { rows?.sizes = RowSizes() } }

    package func read(_ row: RowKey?, _ value: Span<UInt8>) {
        guard let row, rows?.last.map({ $0 < row.revision }) ?? true, (try? rows?.add(row, value)) != nil else {
            return rows = nil
        }
    }

    package func take() -> RestoredRows? {
        rows?.finish()
        return rows.take()
    }
}

/// The state that a store rebuilds from the rows of its file at start-up: the index and the keys of the leases.
package struct RestoredRows: Sendable {
    fileprivate var index: KeyIndex = KeyIndex()
    fileprivate var leases: LeaseTable = LeaseTable()
    fileprivate private(set) var last: Revision?
    package fileprivate(set) var sizes: RowSizes?
    private var hasLeases: Bool = false

    /// Completes the lease table. Call it once, after the last row.
    fileprivate mutating func finish() { if hasLeases { leases.finishRestoring(from: index) } }

    fileprivate mutating func add(_ row: RowKey, _ value: Span<UInt8>) throws(WireError) {
        let keyValue = try StoredKeyValue(decoding: value)
        let key = value.bytes.extracting(keyValue.key)
        // A row without any bytes only raises the revision (`etcdutl snapshot restore --bump-revision`). Such a row
        // stays in the index because hashes include it and compactions keep it. It is indexed under the empty key,
        // which no request can name.
        guard key.byteCount > 0 || (value.isEmpty && !row.isTombstone) else { throw .truncated(offset: 0) }
        guard (0..<RowKey.mainLimit).contains(keyValue.version) else { throw .outOfRange(field: 4) }
        guard keyValue.createRevision <= row.revision.main else { throw .outOfRange(field: 2) }
        let hasLease = keyValue.lease != 0
        let size: Int = key.byteCount + keyValue.value.count
        guard
            index.restore(
                key, row, created: keyValue.createRevision, version: keyValue.version, bytes: size, hasLease: hasLease)
        else { throw .outOfRange(field: 1) }
        hasLeases = hasLeases || hasLease
        if hasLeases { leases.restore(key.array, of: LeaseID(keyValue.lease)) }
        if sizes != nil {
            let former: RowKey? = index.newest(of: key, through: row.revision.main - 1)
            let bytes: Int = value.count + KeyValueStore.rowOverhead
            sizes?.add(row, key: key, bytes: bytes, created: keyValue.createRevision, former: former)
        }
        last = row.revision
    }
}
