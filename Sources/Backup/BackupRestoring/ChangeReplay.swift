internal import Base
internal import MartletBackend
internal import MartletBackupFormat
internal import MartletBolt
internal import MartletOperations
internal import MartletPlatformLinux
internal import Platform

/// Adds recorded changes to a backend file, as the rows that the cluster had for them. It needs no index of the keys.
struct ChangeReplay {
    private static let commitBytes: Int = 4 << 20

    /// The last one that has been added.
    private(set) var revision: Int64
    private let database: Database
    private var rows: SortedRun = SortedRun()
    /// The keys whose last change has attached them to a lease.
    private var leased: [DatabaseFile.Digest: Int64] = [:]
    /// The last seconds that a change had for each lease: a later one may have come too late to ask.
    private var granted: [Int64: Int64] = [:]

    init(onto path: String) throws {
        var options: Database.Options = Database.Options()
        options.mapCapacity = DatabaseFile.mapCapacity(for: try LinuxDisk().open(path, .read).size())
        // Nobody uses the file before the restore has synced it.
        options.noSync = true
        options.vacuumBytes = 0
        database = try Database.open(path, on: LinuxDisk(), options: options)
        revision = try database.revision()
    }

    /// Call it before `finish`, which adds to the leases.
    mutating func adopt(_ state: MarkedState, usersOnly: Bool) throws {
        try commit { try state.write(in: $0, usersOnly: usersOnly) }
    }

    /// The caller passes whole revisions.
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

    /// Grants the leases of the changed keys, and notes in `point` where their seconds come from.
    /// - Parameter lookUp: gives the seconds by lease ID. It is called once, and only if there is a lease that neither
    ///   the changes nor the snapshot know.
    mutating func finish(_ point: inout RestoredPoint, fallbackSeconds: Int64, lookUp: () -> [Int64: Int64]) throws {
        let leases: [(id: Int64, seconds: Int64)] = Set(leased.values).sorted().map { ($0, granted[$0] ?? 0) }
        var unknown = 0
        var inferred = 0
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
                if known == nil { unknown += 1 } else if seconds == 0 { inferred += 1 }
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
