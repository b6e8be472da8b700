internal import Base
package import MartletBackupFormat
internal import MartletBackupRestoring
internal import MartletBolt
internal import MartletOperations
internal import MartletPlatformLinux
internal import Platform
internal import Synchronization

/// A snapshot that is being downloaded. It is written twice: compressed for the backup, and uncompressed so that its
/// pages can be checked.
package final class ReceivedSnapshot: Sendable {
    private struct Streams {
        let compressed: BackupFile.Unfinished
        var digest: SnapshotDigest = SnapshotDigest()
        var tail: [UInt8] = []
    }

    private let writer: BackupWriter
    private let file: any DiskFile
    private let streams: Mutex<Streams>

    package init(for writer: BackupWriter) throws {
        self.writer = writer
        file = try LinuxDisk().open(writer.prepare(.received), .truncate)
        streams = Mutex(
            Streams(
                compressed: try BackupFile.Unfinished(
                    writer.prepare(.snapshot), headerBytes: BackupHeader.snapshotBytes, threads: 2)))
    }

    /// The path of the uncompressed file.
    var path: String { file.path }
    package var byteCount: Int64 { streams.withLock { $0.digest.byteCount } }

    /// The last bytes received so far. Once the download is complete, they are part of the snapshot's SHA-256.
    package var tail: [UInt8] { streams.withLock { $0.tail } }

    package func append(_ bytes: [UInt8]) throws {
        try streams.withLock { streams in
            try file.write(bytes.span.bytes, at: streams.digest.byteCount)
            streams.digest.update(bytes)
            streams.tail = Array((streams.tail + bytes.suffix(8)).suffix(8))
            try streams.compressed.append(bytes)
        }
    }

    /// Verifies the snapshot's SHA-256 and every page.
    /// - Returns: the snapshot's revision, and its rows of users, roles, leases and alarms.
    package func inspect() throws -> (revision: Int64, rows: [MarkedState.Row]) {
        try streams.withLock { try $0.digest.verify() }
        // The file is closed before it is opened as a database. On SMB, the database's lock would make the writes that
        // are still in the page cache fail.
        try file.close()
        let database: Database = try DatabaseFile(file.path, lockTimeout: .zero).open()
        defer { try? database.close() }
        if let problem = try database.check().first { throw OperationError("the snapshot is damaged: \(problem)") }
        return (try database.revision(), try MarkedState.rows(of: database))
    }

    package func publish(as header: BackupHeader) throws {
        try streams.withLock { try $0.compressed.finish(with: header) }
        try writer.publish(.snapshot, as: header)
    }

    /// Removes the temporary files.
    package func discard() {
        try? file.close()
        streams.withLock { $0.compressed.close() }
        writer.discard(.received)
        writer.discard(.snapshot)
    }
}
