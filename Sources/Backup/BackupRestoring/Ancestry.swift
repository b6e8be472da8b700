internal import Base
internal import MartletBackend
package import MartletBackupFormat
internal import MartletBolt
internal import MartletOperations
internal import MartletPlatformLinux
internal import Platform

/// Whether a database descends from an earlier history, judged by their keys. Cluster IDs cannot tell: a restore
/// changes the ID, and an emptied cluster keeps it. The rules are in docs/formats/backup.md.
package struct Ancestry {
    /// A put or a deletion, without its value.
    private struct Write {
        let revision: Revision
        /// 0 for a deletion.
        let created: Int64
        let version: Int64

        /// Whether a key whose last write up to revision `end` was `last` can have got this write.
        func continues(_ last: Write?, after end: Int64) -> Bool {
            guard let last, last.created == created else { return false }
            guard revision.main > end else { return revision == last.revision }
            // Each revision raises a key's version by at most one.
            return (1...revision.main - end).contains(version &- last.version)
        }
    }

    private let fork: Int64?
    /// The keys that must have existed at the history's end, with their last writes in the database and the history.
    private var survivors: [DatabaseFile.Digest: (ours: Write, theirs: Write?)] = [:]
    /// The history's last writes of its other keys.
    private var vanished: [DatabaseFile.Digest: Write] = [:]
    private var firstConflict: Int64 = .max
    private var firstSharedPut: Int64 = .max
    private var lastSharedPut: Int64 = 0
    private var hasKeys: Bool = false
    private(set) var hasReadSnapshot: Bool = false
    /// A snapshot of the history and all changes after it were readable.
    private var isComplete: Bool = false

    /// The history has no keys to compare, and none to lose.
    var isEmpty: Bool { isComplete && !hasKeys }
    var isContradicted: Bool { fork.map { firstConflict <= $0 } ?? (firstConflict < .max) }
    /// Both have a put with the same revision, key and value. Equal create revisions would not do: the clients of an
    /// emptied cluster create their keys in the same order again.
    package var isRelated: Bool { !isContradicted && firstSharedPut < firstConflict }
    /// Enough for a removal: no damaged file can hide a contradiction, and the database has the history's newest keys.
    /// A cluster that was reverted to the last shared put would lack them.
    package var isProven: Bool {
        isComplete && (isRelated || (isEmpty && !isContradicted))
            && !vanished.values.contains { $0.created > 0 && $0.revision.main > lastSharedPut }
    }

    /// Needs disk space next to `path` for one of the history's snapshots.
    /// - Parameter fork: for a restored cluster, the revision after which its writes may differ.
    package init(of path: String, from line: BackupLine, fork: Int64? = nil, interrupt: () throws -> Void) throws {
        self.fork = fork
        let end = line.lastRevision
        try Self.withKeys(in: path) { own, revision in
            if fork == nil, revision >= end { try findSurvivors(in: own, at: end, interrupt) }
            var isSound = true
            let files = line.chain.filter { $0.kind == .changes } + line.snapshots
            for file in files.sorted(by: { $0.revision < $1.revision }).reversed() {
                do {
                    try Self.forEachRow(in: line.open(file), scratch: path + ".earlier", interrupt) {
                        try compare($1, at: $0, with: own)
                    }
                    guard file.kind == .snapshot else { continue }
                    hasReadSnapshot = true
                    isComplete = isSound && line.reach(from: file.revision) == end
                    // A point-in-time restore may have brought back keys that only older files have.
                    if fork == nil || isRelated || isContradicted { break }
                } catch is BackupDamage {
                    if file.kind == .changes { isSound = false }
                }
            }
        }
        if isComplete, !survivors.values.allSatisfy({ $0.ours.continues($0.theirs, after: end) }) {
            firstConflict = min(firstConflict, end)
        }
    }

    private mutating func findSurvivors(in own: Bucket, at end: Int64, _ interrupt: () throws -> Void) throws {
        try Self.forEachRow(in: own, interrupt) { revision, row in
            guard let (key, write) = Self.decode(row, at: revision) else { return }
            if write.created > 0, write.created <= end {
                survivors[key] = (write, nil)
            } else if revision.main <= end {
                survivors[key] = nil
            }
        }
    }

    private mutating func compare(_ row: [UInt8], at revision: Revision, with own: Bucket) throws {
        let ours = try own.get(RowKey(revision).encoded) ?? own.get(RowKey(revision, isTombstone: true).encoded) ?? []
        // A revision bump leaves an empty row.
        if !ours.isEmpty, !row.isEmpty, ours != row { firstConflict = min(firstConflict, revision.main) }
        guard let (key, write) = Self.decode(row, at: revision) else { return }
        if survivors[key]?.theirs.map({ $0.revision < revision }) ?? true { survivors[key]?.theirs = write }
        if fork == nil, survivors[key] == nil, vanished[key].map({ $0.revision < revision }) ?? true {
            vanished[key] = write
        }
        guard write.created > 0 else { return }
        hasKeys = true
        guard ours == row else { return }
        (firstSharedPut, lastSharedPut) = (min(firstSharedPut, revision.main), max(lastSharedPut, revision.main))
    }

    private static func decode(_ row: [UInt8], at revision: Revision) -> (key: DatabaseFile.Digest, write: Write)? {
        guard let stored = try? StoredKeyValue(decoding: row.span) else { return nil }
        let key = DatabaseFile.Digest(row.span.bytes.extracting(stored.key))
        return (key, Write(revision: revision, created: stored.createRevision, version: stored.version))
    }

    private static func forEachRow(
        in file: BackupFile, scratch: String, _ interrupt: () throws -> Void, take: (Revision, [UInt8]) throws -> Void
    ) throws {
        guard file.header.kind == .snapshot else {
            return try StoredChanges.read(file) { section in
                try interrupt()
                for change in section.changes { try take(change.revision, Array(section.bytes[change.row])) }
            }
        }
        defer { try? LinuxDisk().remove(scratch) }
        try BackupRestore.extract(file, to: scratch, interrupt)
        try withKeys(in: scratch) { keys, _ in try forEachRow(in: keys, interrupt, take: take) }
    }

    private static func forEachRow(
        in keys: Bucket, _ interrupt: () throws -> Void, take: (Revision, [UInt8]) throws -> Void
    ) throws {
        var cursor = keys.cursor()
        var hasItem = try cursor.first()
        while hasItem {
            try interrupt()
            let key = cursor.key
            if let row = RowKey(key.span.bytes) { try take(row.revision, cursor.value) }
            hasItem = try cursor.next()
        }
    }

    private static func withKeys(in path: String, _ body: (Bucket, _ revision: Int64) throws -> Void) throws {
        let database = try DatabaseFile(path, patience: .zero).open()
        defer { try? database.close() }
        let version = try database.beginRead()
        defer { version.close() }
        if let keys = try version.bucket(BackendBucket.key.nameBytes) { try body(keys, database.revision()) }
    }
}
