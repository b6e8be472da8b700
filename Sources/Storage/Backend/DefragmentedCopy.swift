internal import Base
internal import MartletBolt
public import Platform

/// A dense copy of the backend's file, written in steps between the commits to that file. Used by the thread that
/// commits.
///
/// Each step copies the next keys from the newest version, so no old version stays pinned. Commits are repeated in the
/// part that has been copied.
///
/// Invariant: the buckets in `done`, and the one in `position` up to its key, equal those of the source.
public final class DefragmentedCopy {
    /// The next step rewrites a step's last leaf and leaves its pages free. To keep that part small with large values,
    /// a step copies this many items, within `longestStretch` times its bytes.
    private static let fewestItems: Int = 16
    private static let longestStretch: Int = 8

    private let source: BackendFile
    private let target: BackendFile
    private let disk: any Disk
    package let path: String
    private var done: Set<[UInt8]> = []
    private var position: (bucket: [UInt8], last: [UInt8])?
    /// Bytes that commits have added since the last step. The next one copies as many more, so the copy catches up.
    private var addedBytes: Int = 0

    /// Creates an empty file beside the source's, under a name that a starting Martlet or etcd removes.
    public init(of source: BackendFile, on disk: any Disk) throws(BackendError) {
        self.source = source
        self.disk = disk
        path = source.database.path + ".tmp.0"
        try? disk.remove(path)
        target = try source.createSuccessor(at: path, on: disk)
    }

    /// Copies about `bytes` more, or up to eight times as many of large values.
    /// - Returns: true when the copy equals the source.
    /// - Throws: `.damaged` for a damaged page of the source, which must not get a valid checksum.
    public func step(bytes: Int) throws(BackendError) -> Bool {
        do throws(BoltError) {
            // Commits to a damaged file leave out what the copy repeats.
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

    /// The bucket `key` comes last: its new rows are then copied once, and not repeated.
    private func nextBucket(in version: ReadTransaction) throws(BoltError) -> [UInt8]? {
        if let position { return position.bucket }
        let names: [[UInt8]] = try version.bucketNames().filter { !done.contains($0) }
        return names.first { $0 != BackendBucket.key.nameBytes } ?? names.first
    }

    /// - Returns: the bytes copied.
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

    /// Repeats a batch that has been committed to the source.
    public func follow(_ batch: CommitBatch) throws(BackendError) {
        addedBytes += batch.byteCount
        try target.write(batch.changes) { bucket in
            if done.contains(bucket.nameBytes) { return .all }
            guard let position, position.bucket == bucket.nameBytes else { return .nothing }
            return .through(position.last)
        }
    }

    /// Puts the complete copy in the source's place, durably.
    /// - Returns: the file to use from now on. Readers of the source can go on until it is closed.
    /// - Throws: `BackendError` if the source stays in use; `ReplaceableFile.Failure` if a restart may find either.
    public func replaceSource() throws -> BackendFile {
        precondition(position == nil && !done.isEmpty, "the copy is not complete")
        // Other programs may copy the file once it rests.
        for _ in 0..<64 where target.database.statistics.hasReclaimWork {
            try target.write(BackendChanges()) { _ in .all }
        }
        do { try ReplaceableFile(source.database.path, on: disk).replace(by: path) } catch {
            guard error.keepsFormer else { throw error }
            throw BackendError(.disk(error.cause))
        }
        return target
    }

    /// Removes the copy. If that fails, the next start does it.
    public func discard() {
        try? target.close()
        try? disk.remove(path)
    }
}
