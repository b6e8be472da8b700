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

    package var byteCount: Int64 { streams.withLock { $0.digest.byteCount } }

    /// The last bytes received. At the end they are part of the snapshot's SHA-256.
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
    /// - Returns: its revision, and the users and leases for its mark file.
    package func inspect() throws -> (revision: Int64, rows: [MarkedState.Row]) {
        try streams.withLock { try $0.digest.verify() }
        // On SMB the reader's lock would refuse the writes that are still in the page cache.
        try file.close()
        let database: Database = try DatabaseFile(file.path, patience: .zero).open()
        defer { try? database.close() }
        if let problem = try database.check().first { throw OperationError("the snapshot is damaged: \(problem)") }
        return (try database.revision(), try MarkedState.rows(of: database))
    }

    /// Compares the snapshot's keys with the directory's previous history. Call it after `inspect`.
    /// - Returns: `position` with that history's origin if this is the same cluster, which lets that history expire; or
    ///   with that history as its predecessor if this cluster was restored from it.
    func addingAncestry(to position: BackupPosition, log: (String) -> Void, interrupt: () throws -> Void) throws
        -> BackupPosition
    {
        let own = position.origin
        guard let previous = try writer.location.lines().last(where: { $0.start < own.history && $0.hadSnapshot })
        else { return position }
        var result = position
        if let end = try previous.lastPosition(), end.clusterID == position.clusterID, end.revision <= own.revision,
            end.raftIndex <= own.raftIndex, own.restoredRevision < end.revision, end.users <= position.users,
            !end.contradictsUsers(of: position),
            try Ancestry(of: file.path, from: previous, interrupt: interrupt).isProven
        {
            let assumed = BackupOrigin(history: previous.start, revision: own.revision, raftIndex: own.raftIndex)
            (result.origin, result.predecessor) = (end.origin.history > 0 ? end.origin : assumed, end.predecessor)
            return result
        }
        log("\(previous.path) may be the only copy of its data, and will not expire")
        if own.isRestored,
            try Ancestry(of: file.path, from: previous, fork: own.restoredRevision, interrupt: interrupt).isRelated
        {
            result.predecessor = previous.fingerprint
        }
        return result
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
