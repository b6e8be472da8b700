internal import Base
internal import MartletBackend
internal import MartletBolt
internal import MartletPlatformLinux
internal import Platform
internal import Synchronization

/// A snapshot on its way into a backup. It is stored as it arrives, so that the member is not held up by the
/// compression, and so that its pages can be checked.
package final class ReceivedSnapshot: Sendable {
    private let writer: BackupWriter
    private let file: any DiskFile
    private let size: Atomic<Int64> = Atomic(0)

    package init(for writer: BackupWriter) throws {
        self.writer = writer
        file = try LinuxDisk().open(writer.path(of: .received), .truncate)
    }

    package var byteCount: Int64 { size.load(ordering: .relaxed) }

    package func append(_ bytes: [UInt8]) throws {
        try file.write(bytes.span.bytes, at: size.add(Int64(bytes.count), ordering: .relaxed).oldValue)
    }

    /// Checks every page.
    /// - Returns: its revision.
    package func inspect() throws -> Int64 {
        guard try SnapshotReader(file.path).hasChecksum else { throw OperationError("the snapshot has no checksum") }
        let database: Database = try DatabaseFile(file.path, patience: .zero).open()
        defer { try? database.close() }
        if let problem = try database.check().first { throw OperationError("the snapshot is damaged: \(problem)") }
        return try database.revision()
    }

    /// Verifies its checksum, compresses it, reads the result again, and gives that its name.
    /// - Parameter interrupt: called often; it throws to stop the work.
    package func publish(as header: BackupHeader, interrupt: () throws -> Void) throws {
        let (snapshot, path): (SnapshotReader, String) = (try SnapshotReader(file.path), writer.path(of: .snapshot))
        try BackupFile.write(header, to: path) { append in
            try snapshot.read(verifying: true, progress: { _, _ in }) { block, _ in
                try interrupt()
                try append(block)
            }
            try append(file.read(at: snapshot.size, count: Int(byteCount - snapshot.size)))
        }
        try BackupFile(path).read { _ in try interrupt() }
        try writer.publish(.snapshot, as: header)
    }

    /// Frees the space of all that has not been published.
    package func discard() {
        try? file.close()
        writer.discard(.received)
        writer.discard(.snapshot)
    }
}

extension Database {
    /// The revision that a server has after it has opened this file.
    func revision() throws -> Int64 {
        let version: ReadTransaction = try beginRead()
        defer { version.close() }
        var cursor: Cursor? = try version.bucket(BackendBucket.key.nameBytes)?.cursor()
        let meta: Bucket? = try version.bucket(BackendBucket.meta.nameBytes)
        let marks: [[UInt8]?] = [
            try cursor?.last() == true ? cursor?.key : nil, try meta?.get(MetaKey.scheduledCompactRevision),
            try meta?.get(MetaKey.finishedCompactRevision),
        ]
        return try marks.compactMap(\.self).reduce(1) { newest, mark in
            guard let row = RowKey(mark.span.bytes) else { throw OperationError("a revision in \(path) is damaged") }
            return max(newest, row.revision.main)
        }
    }
}
