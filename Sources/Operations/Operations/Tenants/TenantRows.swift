internal import Base
internal import MartletBackend
internal import MartletBolt

/// The rows that a tenant's keys would have after a compaction at the store's revision. Create it to find them in the
/// shared cluster's database, and then call `copy`.
///
/// Older rows are left out, because the history would lack the other tenants' revisions. Backups and other readers of
/// a watch rely on every revision after the last compaction having an event.
struct TenantRows {
    private static let commitBytes: Int = 4 << 20

    /// The number of keys that exist.
    let keyCount: Int
    /// The IDs of the leases that those keys are attached to.
    let leases: Set<Int64>
    /// The rows to copy, ascending.
    private let rows: [RowKey]
    private let revision: Int64

    /// Finds the rows. Takes O(rows), and memory for a digest of each key under `prefix`.
    /// - Parameter revision: the store's revision in `version`.
    init(under prefix: [UInt8], at revision: Int64, in version: ReadTransaction) throws {
        var live: [DatabaseFile.Digest: (row: RowKey, lease: Int64)] = [:]
        // A watch may start at the compaction revision, and must then get that revision's deletions too.
        var lastDeletions: [RowKey] = []
        if var cursor = try version.bucket(BackendBucket.key.nameBytes)?.cursor() {
            var hasItem: Bool = try cursor.first()
            while hasItem {
                let isSound: Bool = try cursor.withItem { place, value in
                    guard let (row, fields) = StoredRecord.row(key: place, value: value) else { return false }
                    let key: RawSpan = value.bytes.extracting(fields.key)
                    guard compareBytes(key.extracting(first: prefix.count), prefix.span.bytes) == 0 else { return true }
                    live[DatabaseFile.Digest(key)] = row.isTombstone ? nil : (row, fields.lease)
                    if row.isTombstone, row.revision.main == revision { lastDeletions.append(row) }
                    return true
                }
                guard isSound else { throw OperationError("row \(Hexadecimal.text(cursor.key)) is damaged") }
                hasItem = try cursor.next()
            }
        }
        keyCount = live.count
        leases = Set(live.values.lazy.map(\.lease).filter { $0 != 0 })
        rows = (live.values.map(\.row) + lastDeletions).sorted()
        self.revision = revision
    }

    /// Writes the rows into an empty database, which then has the source's revision and is compacted at it.
    func copy(from version: ReadTransaction, to target: Database, progress: Progress) throws {
        let source: Bucket? = try version.bucket(BackendBucket.key.nameBytes)
        var run: SortedRun = SortedRun()
        func commit(with more: (WriteTransaction) throws -> Void) throws {
            let transaction: WriteTransaction = try target.beginWrite()
            defer { transaction.rollback() }
            let bucket: WritableBucket = try transaction.createBucketIfMissing(BackendBucket.key.nameBytes)
            if !run.isEmpty { try bucket.putSorted(run) }
            try more(transaction)
            try transaction.commit()
            run.removeAll(keepingCapacity: true)
        }
        for (done, row) in rows.enumerated() {
            let key: [UInt8] = row.encoded
            guard let value = try source?.get(key) else {
                throw OperationError("row \(Hexadecimal.text(key)) is out of order")
            }
            run.append(key: key, value: value)
            guard run.bytes.count >= Self.commitBytes else { continue }
            try commit { _ in }
            progress(version.size / Int64(rows.count) * Int64(done), version.size)
        }
        try commit { transaction in
            try transaction.createBucketIfMissing(BackendBucket.meta.nameBytes)
            // A later bump is added to the newest row's revision, so some row must have the store's revision.
            if rows.last?.revision.main == revision {
                try transaction.markCompacted(at: revision)
            } else {
                try transaction.bumpRevision(to: revision)
            }
        }
    }
}
