internal import Base
internal import MartletBackend
internal import MartletBackupFormat
internal import MartletBolt
internal import MartletOperations
internal import MartletPlatformLinux
internal import Platform

/// Replays recorded changes onto a backend file, by writing the same rows that the cluster stored for them. It needs no
/// index of the keys. Call `add` for each change, and then `finish`.
struct ChangeReplay {
    private static let commitBytes: Int = 4 << 20

    /// The last revision that the database has.
    private(set) var revision: Int64
    private let database: Database
    private var rows: SortedRun = SortedRun()
    /// The lease ID of each key whose last replayed change attached it to a lease.
    private var leased: [DatabaseFile.Digest: Int64] = [:]
    /// The last known TTL of each lease, in seconds. A later change may lack the TTL, if the lease had ended before the
    /// backup could ask for it.
    private var granted: [Int64: Int64] = [:]

    init(onto path: String) throws {
        var options: Database.Options = Database.Options()
        options.mapCapacity = DatabaseFile.mapCapacity(for: try LinuxDisk().open(path, .read).size())
        // Commits are not synced, because nothing uses the database before the restore syncs it at the end.
        options.noSync = true
        options.vacuumBytes = 0
        database = try Database.open(path, on: LinuxDisk(), options: options)
        revision = try database.revision()
    }

    /// Replaces the database's users, and unless `usersOnly` its leases and alarms, by those in `state`. Call this
    /// before `finish`, which adds to the leases.
    mutating func adopt(_ state: MarkedState, usersOnly: Bool) throws {
        try commit { try state.write(in: $0, usersOnly: usersOnly) }
    }

    /// Adds one put or deletion. The caller must pass all changes of each revision, in order.
    mutating func add(_ change: StoredChanges.Change, of file: StoredChanges) throws {
        precondition(change.revision.main == revision + (change.revision.sub == 0 ? 1 : 0), "a gap behind \(revision)")
        revision = change.revision.main
        rows.append(
            key: RowKey(change.revision, isTombstone: change.isDeletion).encoded, value: Array(file.bytes[change.row]))
        if change.lease != 0 || !leased.isEmpty {
            let key: DatabaseFile.Digest = DatabaseFile.Digest(file.bytes.span.bytes.extracting(change.key))
            leased[key] = change.lease == 0 ? nil : change.lease
            if change.leaseSeconds > 0 { granted[change.lease] = change.leaseSeconds }
        }
        if rows.bytes.count >= Self.commitBytes { try commit { _ in } }
    }

    /// Stores the leases of the changed keys, and notes in `point` which TTLs were unknown or taken from a later
    /// snapshot.
    /// - Parameter lookUp: returns TTLs in seconds by lease ID. It is called at most once, and only if a lease's TTL is
    ///   in neither the replayed changes nor the restored snapshot.
    mutating func finish(_ point: inout RestoredPoint, fallbackSeconds: Int64, lookUp: () -> [Int64: Int64]) throws {
        let leases: [(id: Int64, seconds: Int64)] = Set(leased.values).sorted().map { ($0, granted[$0] ?? 0) }
        var unknown: Set<Int64> = []
        var inferred: Set<Int64> = []
        var checksum = CRC32C()
        var later: [Int64: Int64]?
        try commit { transaction in
            let bucket: WritableBucket = try transaction.createBucketIfMissing(BackendBucket.lease.nameBytes)
            for (lease, seconds) in leases {
                var key: [UInt8] = []
                key.append(bigEndian: UInt64(bitPattern: lease))
                if seconds == 0, try bucket.get(key) != nil { continue }
                if seconds == 0, later == nil { later = lookUp() }
                let known: Int64? = seconds > 0 ? seconds : later?[lease]
                if known == nil { unknown.insert(lease) } else if seconds == 0 { inferred.insert(lease) }
                let row: [UInt8] = ChangeBatch.leaseRow(lease, seconds: known ?? fallbackSeconds)
                checksum.update(row)
                try bucket.put(key, row)
            }
        }
        point.unknownLeases = unknown
        point.inferredLeases = inferred
        point.leaseChecksum = checksum.value
    }

    func close() { try? database.close() }

    private mutating func commit(with more: (WriteTransaction) throws -> Void) throws {
        let transaction: WriteTransaction = try database.beginWrite()
        defer { transaction.rollback() }
        if !rows.isEmpty { try transaction.putSorted(rows, in: BackendBucket.key.nameBytes) }
        try more(transaction)
        try transaction.commit()
        rows.removeAll(keepingCapacity: true)
    }
}
