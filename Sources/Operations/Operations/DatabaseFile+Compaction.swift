internal import Base
internal import MartletBackend
internal import MartletBolt
internal import MartletPlatformLinux
internal import Platform

extension DatabaseFile {
    private static let rowsPerCommit: Int = 50_000

    /// Removes old revisions of keys, as a compaction past the newest revision would, but keeps all rows of the newest
    /// revision. The file is defragmented if the removed rows were more than a quarter of it. The caller syncs the
    /// file, and marks it as compacted.
    /// - Complexity: O(rows), and memory for a digest of each key that has several rows.
    package func removeReplacedRows(progress: Progress = { _, _ in }) throws {
        let size: Int64 = try disk.open(path, .read).size()
        var options: Database.Options = Database.Options()
        options.mapCapacity = Self.mapCapacity(for: size)
        options.noSync = true
        options.vacuumBytes = 0
        let database: Database = try Database.open(path, on: disk, options: options)
        let removed: Int
        do {
            defer { try? database.close() }
            removed = try removeReplacedRows(of: database)
        }
        if removed > size / 4 { try defragment(progress: progress) }
    }

    /// Removes the rows that later writes have superseded, from the newest to the oldest, and returns their total size
    /// in bytes.
    private func removeReplacedRows(of database: Database) throws -> Int {
        var replaced: Set<Digest> = []
        var bytes = 0
        var newest: Int64?
        // The row at which the backward scan continues in the next transaction. It has not been removed.
        var next: [UInt8]?
        repeat {
            var rows: [[UInt8]] = []
            do {
                let version: ReadTransaction = try database.beginRead()
                defer { version.close() }
                guard var cursor = try version.bucket(BackendBucket.key.nameBytes)?.cursor() else { return 0 }
                var hasItem: Bool
                if let next { hasItem = try cursor.seek(next) } else { hasItem = try cursor.last() }
                while hasItem, rows.count < Self.rowsPerCommit {
                    let isReplaced: Bool = try cursor.withItem { place, value in
                        guard let row = RowKey(place.bytes), let stored = try? StoredKeyValue(decoding: value) else {
                            return false
                        }
                        newest = newest ?? row.revision.main
                        guard row.revision.main != newest else { return false }
                        let key: Digest = Digest(value.bytes.extracting(stored.key))
                        let isNeeded: Bool = !row.isTombstone && !replaced.contains(key)
                        // A key's first version replaces nothing: the key's previous row is a deletion, or there is
                        // none.
                        if row.isTombstone || stored.version > 1 { replaced.insert(key) } else { replaced.remove(key) }
                        if !isNeeded { bytes += place.count + value.count }
                        return !isNeeded
                    }
                    if isReplaced { rows.append(cursor.key) }
                    hasItem = try cursor.previous()
                }
                next = hasItem ? cursor.key : nil
            }
            if rows.isEmpty { break }
            var run: SortedRun = SortedRun()
            for row in rows.reversed() { run.append(key: row, value: []) }
            let transaction: WriteTransaction = try database.beginWrite()
            defer { transaction.rollback() }
            _ = try transaction.deleteSorted(run, in: BackendBucket.key.nameBytes)
            try transaction.commit()
        } while next != nil
        return bytes
    }
}
