internal import Base
internal import Crypto
internal import MartletAuth
internal import MartletBackend
internal import MartletBolt
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletPlatformLinux
internal import MartletWAL
internal import Platform
internal import RaftCore

/// Writes a snapshot of everything that can still be read from a damaged database and from the WAL entries after it.
/// The source is only read.
///
/// Clients have seen revisions and values that the snapshot lacks, so the snapshot includes a revision bump, as for a
/// restore.
package final class Salvage {
    /// The TTL in seconds for a lease whose record is lost. Without a lease, its keys would never expire.
    package static let leaseSeconds: Int64 = 60
    private static let stepBytes: Int = 16 << 20

    private let source: DatabaseFile
    private let walDirectory: String?
    private let output: String
    private let disk: LinuxDisk = LinuxDisk()
    private var report: SalvageReport = SalvageReport()
    /// The IDs of the leases that any salvaged row refers to.
    private var leases: Set<Int64> = []
    /// The bbolt keys of the rows that were read from damaged pages. These rows are present while the WAL is replayed,
    /// so that entries get their original revisions and transactions take their original branches. The rows are then
    /// left out of the salvaged snapshot.
    private var standIns: [[UInt8]] = []
    private var basis: LogReplay.Basis = .whole
    /// The path of the temporary database that becomes the snapshot.
    private var workPath: String { output + ".rows" }

    /// Prepares a salvage of `source` into the snapshot file `output`.
    /// - Parameter walDirectory: the member's WAL directory, or nil if there is only the database file.
    package init(_ source: DatabaseFile, walDirectory: String?, to output: String) {
        self.source = source
        self.walDirectory = walDirectory
        self.output = output
    }

    /// Writes the snapshot, and returns a report of what was lost.
    /// - Complexity: O(size of the file), and memory for an index of its keys.
    package func run() throws -> SalvageReport {
        for path in [output, workPath] where try disk.exists(path) {
            throw OperationError("\(path) exists; choose another name, or remove it")
        }
        let damaged: DamagedDatabase = try source.whenReleased { _ in
            do throws(BoltError) { return try DamagedDatabase(source.path, on: disk) } catch {
                guard case .locked = error else { throw error }
                return nil
            }
        }
        let writer: SnapshotWriter = try SnapshotWriter(output)
        defer {
            writer.discard()
            try? disk.remove(workPath)
        }
        let applied: LogIndex? = try withDatabase { try copyRows(of: damaged, to: $0) }
        report.hasMixedPages = try damaged.hasMixedPages()
        if report.hasMixedPages { basis = .incomplete }
        let entries: [Entry] = readLog(after: applied)
        report.lacksLastCommit = damaged.lacksLastCommit && report.logProblem != nil
        try withDatabase { try keepAuthentication(in: $0) }
        try replay(entries)
        try withDatabase { database in
            try database.change { for row in standIns { try $0.delete(row, in: BackendBucket.key.nameBytes) } }
        }
        try withStore { store, _ in report.keys = store.liveKeyCount }
        try withDatabase { database in
            let revision: Int64 = RevisionBump.start(above: try database.revision())
            try database.change { try $0.bumpRevision(to: revision) }
            report.revision = revision
            try write(database, to: writer)
        }
        return report
    }

    private func withDatabase<Result>(_ body: (Database) throws -> Result) throws -> Result {
        var options: Database.Options = Database.Options()
        options.noSync = true
        options.mapCapacity = 1 << 40
        let database: Database = try Database.open(workPath, on: disk, options: options)
        defer { try? database.close() }
        return try body(database)
    }

    // MARK: Rows

    /// Copies all readable records into `database`. Returns the index of the last WAL entry that was applied to them,
    /// or nil if that index is lost.
    private func copyRows(of damaged: DamagedDatabase, to database: Database) throws -> LogIndex? {
        var transaction: WriteTransaction = try database.beginWrite()
        defer { transaction.rollback() }
        var bytes: Int = 0
        func put(_ items: SortedRun, in bucket: BackendBucket) throws {
            try transaction.putSorted(items, in: bucket.nameBytes)
            bytes += (0..<items.count).reduce(0) { $0 + items.key(at: $1).count + items.value(at: $1).count }
            guard bytes >= Self.stepBytes else { return }
            try transaction.commit()
            transaction = try database.beginWrite()
            bytes = 0
        }
        var hidden: [DamagedDatabase.Gap] = []
        for bucket in BackendBucket.shared {
            try transaction.createBucket(bucket.nameBytes)
            let gaps: [DamagedDatabase.Gap] = try damaged.read(bucket.nameBytes) { items in
                try put(bucket == .key ? rows(among: items) : records(among: items, of: bucket), in: bucket)
            }
            report.losses += gaps.map { Self.loss($0, in: bucket) }
            guard bucket == .key else { continue }
            hidden = gaps.filter(\.mayHideLeaves)
            for gap in gaps { try put(takeStandIns(of: gap), in: .key) }
        }
        if !hidden.isEmpty {
            try damaged.readUnreachedLeaves { items in try put(rows(among: items, within: hidden), in: .key) }
        }
        let index: [UInt8]? = try transaction.get(MetaKey.consistentIndex, in: BackendBucket.meta.nameBytes)
        try transaction.commit()
        return index.map { LogIndex(UInt64(bigEndianBytes: $0)) }
    }

    /// Returns the items that are valid rows of the bucket `key`. An item that cannot be decoded is reported as lost:
    /// etcd's pages have no checksum that would have shown the damage earlier.
    /// - Parameter gaps: for a leaf page of unknown origin, the only key ranges from which rows are taken.
    private func rows(among items: SortedRun, within gaps: [DamagedDatabase.Gap]? = nil) -> SortedRun {
        var rows: SortedRun = SortedRun()
        for index in 0..<items.count {
            let key = Array(items.key(at: index))
            let value = Array(items.value(at: index))
            if let gaps, !gaps.contains(where: { $0.contains(key) }) { continue }
            if let stored = StoredRecord.row(key: key.span, value: value.span)?.fields {
                if stored.lease != 0 { leases.insert(stored.lease) }
                rows.append(key: key, value: value)
            } else if gaps == nil {
                let revision: Int64? = RowKey(key.span.bytes)?.revision.main
                report.losses.append(.init(bucket: BackendBucket.key.name, page: 0, revisions: (revision, revision)))
                basis = .incomplete
            }
        }
        return rows
    }

    /// Returns the items of a bucket other than `key` that can be decoded, and reports the rest as lost.
    private func records(among items: SortedRun, of bucket: BackendBucket) -> SortedRun {
        var records: SortedRun = SortedRun()
        for index in 0..<items.count {
            let key: [UInt8] = Array(items.key(at: index))
            let value: [UInt8] = Array(items.value(at: index))
            if StoredRecord.isSound(key: key, value: value, in: bucket) {
                records.append(key: key, value: value)
            } else {
                let isNamed: Bool = bucket == .authUsers || bucket == .authRoles
                report.losses.append(.init(bucket: bucket.name, page: 0, names: isNamed ? [key] : []))
            }
        }
        return records
    }

    private func takeStandIns(of gap: DamagedDatabase.Gap) -> SortedRun {
        let found: SortedRun = rows(among: gap.remnants, within: [gap])
        standIns += (0..<found.count).map { Array(found.key(at: $0)) }
        let isComplete: Bool = found.count > 0 && found.count == gap.remnants.count
        basis = isComplete && basis != .incomplete ? .approximate : .incomplete
        return found
    }

    private static func loss(_ gap: DamagedDatabase.Gap, in bucket: BackendBucket) -> SalvageReport.Loss {
        var loss: SalvageReport.Loss = SalvageReport.Loss(bucket: bucket.name, page: gap.page)
        let items: Range<Int> = 0..<gap.remnants.count
        switch bucket {
        case .key:
            let next: Revision? = gap.upTo.flatMap { RowKey($0.span.bytes)?.revision }
            loss.revisions.first = gap.from.flatMap { RowKey($0.span.bytes)?.revision.main }
            loss.revisions.last = next.map { $0.sub == 0 ? $0.main - 1 : $0.main }
            loss.wasSearched = gap.mayHideLeaves
            var seen: Set<[UInt8]> = []
            loss.names = items.compactMap { index in
                let value: [UInt8] = Array(gap.remnants.value(at: index))
                return (try? StoredKeyValue.keyRange(in: value.span)).map { Array(value[$0]) }
            }.filter { seen.insert($0).inserted }
        case .authUsers, .authRoles: loss.names = items.map { Array(gap.remnants.key(at: $0)) }
        default: break
        }
        return loss
    }

    // MARK: Authentication

    /// Keeps authentication enabled in the salvaged snapshot, unless the readable records prove that it was disabled.
    /// If it is enabled and the user root is lost, root gets a new password.
    private func keepAuthentication(in database: Database) throws {
        let switchKey: [UInt8] = StoredRecord.authenticationSwitch
        let root: [UInt8] = AuthStore.rootUser
        let isUnknown: Bool =
            report.lacksLastCommit || report.hasMixedPages
            || report.losses.contains { $0.bucket == BackendBucket.auth.name }
        try database.change { transaction in
            if try transaction.get(switchKey, in: BackendBucket.auth.nameBytes) != [1] {
                guard isUnknown else { return }
                try transaction.put(switchKey, [1], in: BackendBucket.auth.nameBytes)
                report.enabledAuthentication = true
            }
            let stored: [UInt8]? = try transaction.get(root, in: BackendBucket.authUsers.nameBytes)
            if stored.flatMap({ try? UserRecord(decoding: $0) })?.roles.contains(root) == true { return }
            let user: UserRecord = UserRecord(name: root, password: try newPassword(), roles: [root])
            try transaction.put(root, user.encoded, in: BackendBucket.authUsers.nameBytes)
        }
    }

    /// Generates a random password for root, and writes it to a file next to the snapshot.
    /// - Returns: the password's bcrypt hash.
    private func newPassword() throws -> [UInt8] {
        func randomBytes() -> [UInt8] { (0..<16).map { _ in UInt8.random(in: 0 ... .max) } }
        let password: [UInt8] = Array(Hexadecimal.text(randomBytes()).utf8)
        guard let hash = LinuxPasswords().bcrypt(password, salt: randomBytes(), cost: 10) else {
            throw OperationError("cannot hash a new password for root")
        }
        let file: any DiskFile = try disk.open(output + ".root-password", .truncate)
        let line: [UInt8] = password + [UInt8(ascii: "\n")]
        try file.write(line.span.bytes, at: 0)
        try file.sync()
        report.passwordFile = file.path
        return hash
    }

    // MARK: The log

    /// Returns the WAL entries that follow `applied` without a gap. As in `Recovery`, entries that may not be committed
    /// are included.
    private func readLog(after applied: LogIndex?) -> [Entry] {
        guard let walDirectory, let applied else {
            report.logProblem = applied == nil ? "the position in the log is lost" : "there is no log"
            return []
        }
        do {
            let log: StoredLog = try StoredLog(walDirectory, after: applied)
            let entries: [Entry] = log.entries.enumerated().prefix { $1.index == applied + $0 + 1 }.map(\.element)
            let isWhole: Bool = entries.count == log.entries.count && log.snapshot.index <= applied + entries.count
            report.logProblem = log.loss?.description ?? (isWhole ? nil : "the log does not continue the database")
            return entries
        } catch {
            report.logProblem = "cannot read the log: \(error)"
            return []
        }
    }

    private func replay(_ entries: [Entry]) throws {
        var replay: LogReplay = LogReplay(on: basis)
        try withStore { store, commit in try replay.apply(entries, to: store, commit: commit) }
        report.replayedEntries = replay.appliedEntries
        report.doubtfulKeys = replay.doubtfulKeys.sorted(by: precedes)
    }

    /// Opens the salvaged rows as a server would, grants the lost leases again so that their keys expire, and commits
    /// what `body` has changed.
    private func withStore(_ body: (KeyValueStore, _ commit: () throws -> Void) throws -> Void) throws {
        var options: BackendFile.Options = BackendFile.Options()
        options.syncs = false
        options.mapCapacity = 1 << 40
        let file: BackendFile = try BackendFile.open(workPath, on: disk, options: options)
        defer { try? file.close() }
        let backend: BufferedBackend = try BufferedBackend(try file.read())
        let store: KeyValueStore = try KeyValueStore(backend)
        func commit() throws { if let batch = backend.freeze() { backend.committed(try batch.write(to: file)) } }
        for id in leases.sorted().map({ LeaseID($0) }) where store.lease(id) == nil && !store.keys(ofLease: id).isEmpty
        {
            store.grantLease(LeaseRecord(id: id, timeToLive: Self.leaseSeconds))
            report.renewedLeases += 1
        }
        try body(store, commit)
        try commit()
    }

    // MARK: The snapshot

    private func write(_ database: Database, to writer: SnapshotWriter) throws {
        let copy: HotBackup = try database.beginCopy()
        var hash: SHA256 = SHA256()
        for offset in stride(from: 0, to: copy.size, by: Self.stepBytes) {
            let block: [UInt8] = try copy.read(at: offset, count: Self.stepBytes)
            hash.update(data: block)
            try writer.append(block)
        }
        try writer.append(Array(hash.finalize()))
        try writer.finish()
    }
}

extension DamagedDatabase.Gap {
    fileprivate func contains(_ key: [UInt8]) -> Bool {
        (from.map { !precedes(key, $0) } ?? true) && (upTo.map { precedes(key, $0) } ?? true)
    }
}

extension Database {
    fileprivate func change(_ body: (WriteTransaction) throws -> Void) throws {
        let transaction: WriteTransaction = try beginWrite()
        defer { transaction.rollback() }
        try body(transaction)
        try transaction.commit()
    }
}
