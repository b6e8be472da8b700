internal import Base
public import MartletBolt
public import Platform

/// The backend's file, `member/snap/db`. May be used from any thread, by one commit at a time.
/// Format: docs/formats/backend.md.
public final class BackendFile: Sendable {
    public struct Options: Sendable {
        /// The bytes of address space reserved for the file. The file cannot grow beyond this size.
        public var mapCapacity = 64 << 30
        /// Whether commits are synced to disk. Without syncs, a crash of the machine may lose the file.
        public var syncs = true
        /// Opens an existing file without the right to write to it.
        public var isReadOnly = false
        /// The version to record in a newly created file; see `MartletKey.founded`.
        public var creatorVersion: String?
        /// Bytes of freed pages that one reader may keep from being reused; a reader that keeps more expires.
        public var maxPinnedBytes = 4 << 30
        /// The size of the largest file that is expected to stay in the page cache; see `Database.Options.cacheBytes`.
        public var cacheBytes: Int = .max

        public init() {}
    }

    private static let sampledRows: Int = 16

    let database: Database
    private let options: Options

    private init(_ database: Database, _ options: Options) {
        precondition(options.mapCapacity > 0 && options.maxPinnedBytes > 0, "no space for the file or its readers")
        self.database = database
        self.options = options
    }

    /// Opens the file at `path`; creates the file and its buckets if they are missing.
    /// - Throws: `.locked` when another process has it open.
    /// - Complexity: O(pages).
    public static func open(
        _ path: String, on disk: any Disk, options: Options = Options()
    ) throws(BackendError) -> BackendFile {
        let file = try openUntouched(path, on: disk, options: options)
        try file.createBuckets()
        return file
    }

    /// Opens the file at `path` without writing to an existing file. Only `schema` may be called on the result until
    /// `createBuckets` has run.
    public static func openUntouched(
        _ path: String, on disk: any Disk, options: Options = Options(), reader: (any OpenScanObserver)? = nil
    ) throws(BackendError) -> BackendFile {
        try open(path, on: disk, options: options, finalPath: nil, reader: reader)
    }

    private static func open(
        _ path: String, on disk: any Disk, options: Options, finalPath: String?, reader: (any OpenScanObserver)? = nil
    ) throws(BackendError) -> BackendFile {
        do throws(BoltError) {
            var databaseOptions = Database.Options()
            databaseOptions.finalPath = finalPath
            databaseOptions.readOnly = options.isReadOnly
            databaseOptions.mapCapacity = options.mapCapacity
            databaseOptions.noSync = !options.syncs
            databaseOptions.maxPinnedBytes = options.maxPinnedBytes
            databaseOptions.cacheBytes = options.cacheBytes
            return BackendFile(try Database.open(path, on: disk, options: databaseOptions, reader: reader), options)
        } catch {
            throw BackendError(error)
        }
    }

    /// Creates a file without buckets at `path`, which is later renamed to replace this file.
    func createSuccessor(at path: String, on disk: any Disk) throws(BackendError) -> BackendFile {
        try Self.open(path, on: disk, options: options, finalPath: database.path)
    }

    /// Creates missing buckets, and makes the file's content durable even if the previous process's last sync failed.
    /// If the file had no buckets, this also records `Options.creatorVersion`.
    public func createBuckets() throws(BackendError) {
        do throws(BoltError) {
            try database.rewriteMetaPage()
            let transaction = try database.beginWrite()
            var missing = 0
            for bucket in BackendBucket.shared where try transaction.bucket(bucket.nameBytes) == nil {
                try transaction.createBucket(bucket.nameBytes)
                missing += 1
            }
            if missing == BackendBucket.shared.count, let creatorVersion = options.creatorVersion {
                try transaction.createBucket(BackendBucket.martlet.nameBytes)
                try transaction.put(MartletKey.founded, Array(creatorVersion.utf8), in: BackendBucket.martlet.nameBytes)
            }
            if missing == 0 { transaction.rollback() } else { try transaction.commit() }
        } catch {
            throw BackendError(error)
        }
    }

    /// Runs `body` on the last committed version.
    func readOnly<R>(_ body: (ReadTransaction) throws(BoltError) -> R) throws(BackendError) -> R {
        do throws(BoltError) {
            let transaction = try database.beginRead()
            let result = try body(transaction)
            transaction.close()
            return result
        } catch {
            throw BackendError(error)
        }
    }

    /// Returns numbers that distinguish one version of a file from another: its commit count, sizes and root pages.
    package func signature() throws(BackendError) -> [UInt64] {
        try readOnly { (transaction) throws(BoltError) in
            let rows: UInt64 = try transaction.bucket(BackendBucket.key.nameBytes)?.rootPage ?? 0
            let inUse: UInt64 = UInt64(database.statistics.bytesInUse)
            return [transaction.transactionID, UInt64(transaction.size), inUse, transaction.rootBucket.rootPage, rows]
        }
    }

    /// Damage that `open` found and worked around, for the log; nil if there was none.
    public var openWarning: String? { database.openWarning?.description }

    /// Opens the last committed version of the file for reading.
    /// - Parameter name: the reader's name in `readers`.
    public func read(named name: String = "backend") throws(BackendError) -> StoredVersion {
        try StoredVersion(database, named: name)
    }

    /// The open readers with their versions and the bytes that they keep from being reused, oldest first; for log lines
    /// about long readers.
    public var readers: [ReaderReport] { database.readers }

    /// A reader that keeps pages from being reused.
    public struct LongReader: Sendable {
        public var name: String
        /// The number of versions committed after the one that the reader has open.
        public var versionsBehind: UInt64
        public var pinnedBytes: Int64
    }

    /// Returns the readers that keep at least `bytes` of freed pages from being reused.
    public func longReaders(holding bytes: Int64) -> [LongReader] {
        database.readers.filter { $0.pinnedBytes >= bytes }.map {
            LongReader(name: $0.name, versionsBehind: $0.versionsBehind, pinnedBytes: $0.pinnedBytes)
        }
    }

    /// Checks the whole file as `Database.check` does, and returns the problems that it finds.
    /// - Complexity: O(bytes in use).
    public func check() throws(BackendError) -> [Problem] {
        do throws(BoltError) { return try database.check() } catch { throw BackendError(error) }
    }

    /// Verifies the page checksums of about `bytes` more of the file. `scrub` keeps the position between calls.
    /// - Returns: true when the whole file has been verified.
    package func step(_ scrub: inout Scrub, bytes: Int) throws(BackendError) -> Bool {
        do throws(BoltError) { return try scrub.step(in: database, bytes: bytes) } catch { throw BackendError(error) }
    }

    /// Writes all changes as one transaction.
    ///
    /// If the file is damaged, the removals of a compaction are skipped, because old rows are the most likely to lie in
    /// the damaged page. The file then keeps all of its history, and records the compaction as scheduled but not
    /// finished. On a full disk the backfill is left out, because the changes alone may fit.
    func commit(_ changes: BackendChanges, headroom: Int, backfillBytes: Int) throws(BackendError) -> CommitResult {
        try load(changes.removedRows)
        let wasDamaged: Bool = database.damage != nil
        do {
            try write(changes, headroom: headroom, backfillBytes: backfillBytes, compacts: !wasDamaged) { _ in .all }
        } catch {
            if case .noSpace = error, backfillBytes > 0 {
                return try commit(changes, headroom: headroom, backfillBytes: 0)
            }
            guard case .damaged = error, !wasDamaged else { throw error }
            try write(changes, headroom: headroom, compacts: false) { _ in .all }
        }
        return CommitResult(version: try read())
    }

    /// Prefetches the pages of `rows` together, unless a sample of the rows is already in memory. Old rows are seldom
    /// cached. Page faults would load their pages one at a time, each with a large read-ahead.
    private func load(_ rows: [RowKey]) throws(BackendError) {
        guard rows.count >= Self.sampledRows else { return }
        let version: StoredVersion = try read(named: "compaction")
        let sample = stride(from: 0, to: rows.count, by: rows.count / Self.sampledRows)
        if sample.allSatisfy({ version.isResident(rows[$0].revision) }) { return }
        version.load([rows.map(\.revision)], limit: .max)
    }

    /// Selects the keys of a bucket to which a write applies its changes. During defragmentation, the new file takes
    /// changes only for the keys that have already been copied into it.
    enum Extent: Equatable {
        case all
        case through([UInt8])
        case nothing

        func contains(_ key: @autoclosure () -> [UInt8]) -> Bool {
            if case .through(let last) = self { !precedes(last, key()) } else { self == .all }
        }
    }

    /// Writes the changes that lie within each bucket's `extent` as one transaction.
    /// - Parameters:
    ///   - headroom: the free bytes that the file keeps when it shrinks; see ``BufferedBackend/headroom``.
    ///   - backfillBytes: the bytes of pages without a checksum that are rewritten in addition.
    ///   - compacts: whether the rows that a compaction has removed are also deleted from, or left out of, the file.
    func write(
        _ changes: BackendChanges, headroom: Int = 0, backfillBytes: Int = 0, compacts: Bool = true,
        within extent: (BackendBucket) -> Extent
    ) throws(BackendError) {
        precondition(changes.tables[BackendBucket.key.rawValue].isEmpty, "changes of bucket key would be lost")
        if let last = changes.removedRows.last, let first = changes.rows.rows.first {
            precondition(last.revision < first.revision, "row \(last.revision) is removed and written in one commit")
        }
        do throws(BoltError) {
            let transaction = try database.beginWrite()
            transaction.setHeadroom(headroom)
            transaction.backfillBytes = backfillBytes
            do throws(BoltError) {
                if compacts, !changes.removedRows.isEmpty, extent(.key) != .nothing {
                    try transaction.deleteSorted(changes.removedRun, in: BackendBucket.key.nameBytes)
                }
                // New rows sort after all existing rows. A file that is being filled by defragmentation therefore takes
                // them only once it has the whole bucket.
                if !changes.rows.isEmpty, extent(.key) == .all {
                    try transaction.putSorted(changes.rows.run(withRemoved: !compacts), in: BackendBucket.key.nameBytes)
                }
                for bucket in BackendBucket.allCases where bucket != .key {
                    let table = changes.tables[bucket.rawValue]
                    guard !table.isEmpty, case let extent = extent(bucket), extent != .nothing else { continue }
                    if bucket == .martlet {
                        _ = try transaction.createBucketIfMissing(bucket.nameBytes)
                    }
                    for (key, change) in table.sorted where extent.contains(key) {
                        if !compacts, bucket == .meta, key == MetaKey.finishedCompactRevision { continue }
                        if let value = change.value {
                            try transaction.put(key, value, in: bucket.nameBytes)
                        } else {
                            try transaction.delete(key, in: bucket.nameBytes)
                        }
                    }
                }
            } catch {
                transaction.rollback()
                throw error
            }
            try transaction.commit()
        } catch {
            throw BackendError(error)
        }
    }

    /// Closes the file. Open versions remain readable.
    public func close() throws(BackendError) {
        do throws(BoltError) { try database.close() } catch { throw BackendError(error) }
    }
}

extension RowBuffer {
    /// Returns the buffered rows as a sorted batch for `putSorted`, without copying their values.
    fileprivate func run(withRemoved: Bool) -> SortedRun {
        var keys: [UInt8] = []
        var items: [SortedRun.Item] = []
        keys.reserveCapacity(rows.count * (RowKey.size + 1))
        items.reserveCapacity(rows.count)
        for position in rows.indices where withRemoved || !rows[position].isRemoved {
            let value: Range<Int> = valueRange(at: position)
            items.append(
                SortedRun.Item(
                    keyStart: keys.count, keyCount: rows[position].keySize, valueStart: value.lowerBound,
                    valueCount: value.count))
            rows[position].key.append(to: &keys)
        }
        return SortedRun(keys: keys, values: bytes, items: items)
    }
}

extension BackendChanges {
    fileprivate var removedRun: SortedRun {
        var run = SortedRun()
        run.reserveCapacity(items: removedRows.count, bytes: removedRows.count * (RowKey.size + 1))
        for row in removedRows { run.append(key: row.encoded) }
        return run
    }
}

extension CommitBatch {
    /// Writes the batch as one transaction. Blocks; call it on the backend's thread.
    public func write(to file: BackendFile) throws(BackendError) -> CommitResult {
        try file.commit(changes, headroom: headroom, backfillBytes: backfillBytes)
    }
}
