internal import Base
internal import MartletBolt
public import Platform

/// A dense copy of the backend's file, written in steps between the commits to that file. The thread that commits calls
/// `step` until the copy is complete, `follow` after each commit, and finally `replaceSource`.
///
/// Each step copies the next keys from the newest version, so no old version stays pinned. Commits are replayed on the
/// part that has been copied.
///
/// Invariant: the buckets in `done`, and the one in `position` up to its key, equal those of the source.
public final class DefragmentedCopy {
    /// The minimum number of items that one call of `step` copies, unless they exceed `longestStretch` times the
    /// requested bytes. Each call rewrites the previous call's last leaf and so leaves free pages behind. The minimum
    /// keeps that waste small when values are large.
    private static let fewestItems: Int = 16
    private static let longestStretch: Int = 8

    private let source: BackendFile
    private let target: BackendFile
    private let disk: any Disk
    package let path: String
    private var done: Set<[UInt8]> = []
    private var position: (bucket: [UInt8], last: [UInt8])?
    /// The bytes that commits have added to the original file since the last call of `step`. The next call copies that
    /// many extra bytes, so that defragmentation catches up.
    private var addedBytes: Int = 0

    /// Creates an empty file in the source's directory, under a name that Martlet and etcd remove at start-up.
    public init(of source: BackendFile, on disk: any Disk) throws(BackendError) {
        self.source = source
        self.disk = disk
        path = source.database.path + ".tmp.0"
        try? disk.remove(path)
        target = try source.createSuccessor(at: path, on: disk)
    }

    /// Copies about `bytes` more of the original file into the new one, or up to eight times as much if the values are
    /// large.
    /// - Returns: true when the new file has all data of the original.
    /// - Throws: `.damaged` if the original has a damaged page. Copying it would give wrong data a valid checksum.
    public func step(bytes: Int) throws(BackendError) -> Bool {
        do throws(BoltError) {
            // Give up if the original file is damaged. Its commits then skip a compaction's removals while the new file
            // would apply them, so the two files would differ.
            if let damage = source.database.damage { throw damage }
            let version: ReadTransaction = try source.database.beginVerifiedRead(named: "defragmentation")
            defer { version.close() }
            let transaction: WriteTransaction = try target.database.beginWrite()
            defer { transaction.rollback() }
            var left: Int = bytes + addedBytes
            addedBytes = 0
            while left > 0, let name = try nextBucket(in: version) {
                left -= try copy(name, from: version, to: transaction, bytes: left)
            }
            try transaction.commit()
            return try nextBucket(in: version) == nil
        } catch {
            throw BackendError(error)
        }
    }

    /// Returns the bucket to copy next, or nil if all are done. Bucket `key` comes last, because every commit has to be
    /// repeated on the buckets that are already copied.
    private func nextBucket(in version: ReadTransaction) throws(BoltError) -> [UInt8]? {
        if let position { return position.bucket }
        let names: [[UInt8]] = try version.bucketNames().filter { !done.contains($0) }
        return names.first { $0 != BackendBucket.key.nameBytes } ?? names.first
    }

    /// Copies the next items of the bucket `name`, about `bytes` in all, and returns the number of bytes copied.
    private func copy(
        _ name: [UInt8], from version: ReadTransaction, to transaction: WriteTransaction, bytes: Int
    ) throws(BoltError) -> Int {
        guard var cursor = try version.bucket(name)?.cursor() else { throw .bucketNotFound }
        var block: [UInt8] = []
        var items: [SortedRun.Item] = []
        var hasItem: Bool = try cursor.seek(position.map { $0.last + [0] } ?? [0])
        while hasItem, block.count < (items.count < Self.fewestItems ? Self.longestStretch * bytes : bytes) {
            guard !cursor.isBucket else { throw .incompatibleValue }
            try cursor.withItem { (key, value) throws(BoltError) in
                items.append(
                    SortedRun.Item(
                        keyStart: block.count, keyCount: key.count, valueStart: block.count + key.count,
                        valueCount: value.count))
                block.append(copying: key.bytes)
                block.append(copying: value.bytes)
            }
            hasItem = try cursor.next()
        }
        let run: SortedRun = SortedRun(bytes: block, items: items)
        try transaction.createBucketIfMissing(name).putSorted(run)
        position = hasItem ? (name, Array(run.key(at: run.count - 1))) : nil
        if !hasItem { done.insert(name) }
        return block.count
    }

    /// Repeats in the new file a batch that has been committed to the original file. Only the keys that have already
    /// been copied are changed.
    public func follow(_ batch: CommitBatch) throws(BackendError) {
        addedBytes += batch.byteCount
        try target.write(batch.changes) { bucket in
            if done.contains(bucket.nameBytes) { return .all }
            guard let position, position.bucket == bucket.nameBytes else { return .nothing }
            return .through(position.last)
        }
    }

    /// Durably replaces the original file with its complete, defragmented copy.
    /// - Returns: the file to use from now on. Readers of the original can go on until it is closed.
    /// - Throws: `BackendError` if the original stays in use; `ReplaceableFile.Failure` if a restart may find either
    ///   file.
    public func replaceSource() throws -> BackendFile {
        precondition(position == nil && !done.isEmpty, "the copy is not complete")
        // Finish shrinking the new file first, because other programs may copy it once it is idle.
        for _ in 0..<64 where target.database.statistics.hasReclaimWork {
            try target.write(BackendChanges()) { _ in .all }
        }
        do { try ReplaceableFile(source.database.path, on: disk).replace(by: path) } catch {
            guard error.keepsFormer else { throw error }
            throw BackendError(.disk(error.cause))
        }
        return target
    }

    /// Closes and removes the copy. If the removal fails, the member's next start removes the file.
    public func discard() {
        try? target.close()
        try? disk.remove(path)
    }
}
