internal import Base
internal import MartletBackend
internal import MartletBolt
internal import MartletEtcdProto
internal import MartletPlatformLinux
internal import Platform
internal import Synchronization

/// A snapshot that is being received. It replaces the file of its name only when it can be restored.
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
            // A network's file system may have no locks.
        }
        try file.truncate(to: 0)
    }

    package func append(_ bytes: [UInt8]) throws {
        try file.write(bytes.span.bytes, at: size.add(Int64(bytes.count), ordering: .relaxed).oldValue)
    }

    /// Verifies what the file holds, and gives it its name.
    package func finish() throws {
        let written: SnapshotReader = try SnapshotReader(file)
        guard written.hasChecksum else { throw OperationError("sha256 checksum not found [bytes: \(written.size)]") }
        try written.read(verifying: true, progress: { _, _ in }) { _, _ in }
        try verifyDatabase()
        try file.sync()
        isFinished.store(true, ordering: .relaxed)
        // Another program may be reading the former snapshot. The mark must match none of the user's own files.
        do { try ReplaceableFile(path, on: LinuxDisk()).replace(by: file.path) } catch {
            guard (try? LinuxDisk().exists(file.path)) == true else { throw error }
            throw OperationError("\(error); the snapshot is whole, and is kept as \(file.path)")
        }
        try file.close()
    }

    /// The SHA-256 only shows that the file is what the member has sent, and etcd sends damaged pages, too.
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

    /// What is wrong apart from the rows that `RowCheck` has seen; nil if nothing.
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

    /// Does nothing once `finish` has found the file whole.
    package func discard() {
        if !isFinished.load(ordering: .relaxed) { try? LinuxDisk().remove(file.path) }
    }
}

/// Decodes the rows of a file while its pages are checked.
private final class RowCheck: OpeningReader {
    let bucket: [UInt8] = BackendBucket.key.nameBytes
    private(set) var areSound: Bool = true
    private var last: Revision?

    func read(key: Span<UInt8>, value: Span<UInt8>) {
        guard let revision = StoredRecord.row(key: key, value: value)?.place.revision else { return areSound = false }
        if let last, revision <= last { areSound = false }
        last = revision
    }
}
