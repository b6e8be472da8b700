internal import Base
internal import MartletBackend
internal import MartletBolt
internal import MartletEtcdProto
internal import MartletPlatformLinux
internal import Platform
internal import Synchronization

/// Saves a snapshot as it is received. `append` writes to a temporary file, and `finish` replaces the file at `path`
/// only after it has verified that the snapshot can be restored.
package final class SnapshotWriter: Sendable {
    private let path: String
    private let file: any DiskFile
    private let size: Atomic<Int64> = Atomic(0)
    private let isFinished: Atomic<Bool> = Atomic(false)

    package init(_ path: String) throws {
        self.path = path
        guard (try? LinuxDisk().list(path)) == nil else { throw OperationError("\(path) is a directory") }
        file = try LinuxDisk().open(path + ".part", .create)
        do throws(DiskError) { try file.lock(.flock) } catch  where error.reason == .locked {
            throw OperationError("another process is saving \(path)")
        } catch {
            // Any other failure to lock the file is ignored, because a network file system may not support locks.
        }
        try file.truncate(to: 0)
    }

    package func append(_ bytes: [UInt8]) throws {
        try file.write(bytes.span.bytes, at: size.add(Int64(bytes.count), ordering: .relaxed).oldValue)
    }

    /// Verifies the temporary file, and renames it to its final name.
    package func finish() throws {
        let written: SnapshotReader = try SnapshotReader(file)
        guard written.hasChecksum else { throw OperationError("sha256 checksum not found [bytes: \(written.size)]") }
        try written.read(verifying: true, progress: { _, _ in }) { _, _ in }
        try verifyDatabase()
        try file.sync()
        isFinished.store(true, ordering: .relaxed)
        // Another program may be reading the previous snapshot at `path`, so `ReplaceableFile` may first rename that
        // file. The temporary name must not match any of the user's own files.
        do { try ReplaceableFile(path, on: LinuxDisk()).replace(by: file.path) } catch {
            guard (try? LinuxDisk().exists(file.path)) == true else { throw error }
            throw OperationError("\(error); the snapshot is whole, and is kept as \(file.path)")
        }
        try file.close()
    }

    /// Checks the pages and records of the received database. The SHA-256 only shows that the file is what the member
    /// has sent, and etcd also sends damaged pages.
    private func verifyDatabase() throws {
        let rows: RowCheck = RowCheck()
        let problem: String
        do throws(BoltError) {
            let version: ReadTransaction = try Database.verify(file, reader: rows)
            defer { version.close() }
            guard let fault = try rows.areSound ? Self.fault(of: version) : "a row is damaged" else { return }
            problem = fault
        } catch {
            if case .disk = error { throw error }
            problem = "\(error)"
        }
        throw OperationError("the member has sent a damaged snapshot, and \(path) is unchanged: \(problem)")
    }

    /// Checks the database's records, and returns the first problem, or nil if there is none. Rows of the bucket `key`
    /// that were already checked together with their pages are skipped.
    private static func fault(of version: ReadTransaction) throws(BoltError) -> String? {
        for name in BackendBucket.shared {
            guard let bucket = try version.bucket(name.nameBytes) else {
                if name == .key || name == .meta { return "it is no database of etcd or Martlet" }
                continue
            }
            if name == .key, !bucket.isInline { continue }
            var cursor: Cursor = bucket.cursor()
            var hasRecord: Bool = try cursor.first()
            while hasRecord {
                guard StoredRecord.isSound(key: cursor.key, value: cursor.value, in: name) else {
                    return "a record of the bucket \(name.name) is damaged"
                }
                hasRecord = try cursor.next()
            }
        }
        return nil
    }

    /// Removes the temporary file, unless `finish` has verified it.
    package func discard() {
        if !isFinished.load(ordering: .relaxed) { try? LinuxDisk().remove(file.path) }
    }
}

/// Decodes the rows of the bucket `key` while the file's pages are checked, and records whether all are valid and in
/// order.
private final class RowCheck: OpenScanObserver {
    let bucket: [UInt8] = BackendBucket.key.nameBytes
    private(set) var areSound: Bool = true
    private var last: Revision?

    func read(key: Span<UInt8>, value: Span<UInt8>) {
        guard let revision = StoredRecord.row(key: key, value: value)?.place.revision else { return areSound = false }
        if let last, revision <= last { areSound = false }
        last = revision
    }
}
