internal import Base
internal import MartletPlatformLinux
internal import Platform
internal import Synchronization

/// The one process that adds files to a backup's directory. A file gets its name when it is whole and durable, and
/// never changes afterwards. One thread may write changes while another one writes a snapshot.
package final class BackupWriter: Sendable {
    /// Where the newest history ends.
    package struct End: Sendable {
        package let history: Int64
        package let position: BackupPosition
        /// Its newest snapshot, if the changes lead from there to the end.
        package let snapshot: BackupHeader?
    }

    /// The files that are being written.
    enum Part: String, CaseIterable {
        case changes = "changes.part"
        case received = "received.part"
        case snapshot = "snapshot.part"
    }

    package let directory: String
    private let lock: any DiskFile
    private let disk: LinuxDisk = LinuxDisk()
    /// The path of the last snapshot that this process has written or read whole.
    private let verified: Mutex<String?> = Mutex(nil)

    /// Creates a missing directory.
    package init(_ directory: String) throws {
        self.directory = directory
        try disk.createDirectories(disk.absolutePath(directory))
        lock = try disk.open("\(directory)/lock", .create)
        do throws(DiskError) { try lock.lock(.flock) } catch {
            throw OperationError(error.reason == .locked ? "another backup is running in \(directory)" : "\(error)")
        }
        for part in Part.allCases { discard(part) }
    }

    /// Nil if there is no history, or the newest has nothing by which a cluster can be recognised.
    /// - Throws: `BackupDamage` if its last file is damaged.
    package func end() throws -> End? {
        guard let history = try BackupHistory.all(in: directory).last else { return nil }
        let snapshot: BackupHeader? = history.snapshots.last.flatMap {
            history.reach(from: $0.revision) == history.lastRevision ? try? history.open($0.name).header : nil
        }
        guard let last = history.changes.last else {
            return snapshot.map { End(history: history.start, position: $0.position, snapshot: $0) }
        }
        guard last.upperBound == history.lastRevision else { throw history.gap(after: last.upperBound) }
        let file: BackupFile = try history.open(.changes(last))
        try file.read { _ in }
        return End(history: history.start, position: file.header.position, snapshot: snapshot)
    }

    /// Checks that a snapshot is still there, and reads it whole if it is from before this process.
    /// - Throws: `BackupDamage`, and what `interrupt` throws.
    package func check(_ snapshot: BackupHeader, interrupt: () throws -> Void) throws {
        guard let name = snapshot.name else { preconditionFailure("a file without revisions") }
        let file: BackupFile = try BackupFile("\(directory)/\(BackupName.history(start: snapshot.history))/\(name)")
        guard verified.withLock({ $0 != file.path }) else { return }
        try file.read { _ in try interrupt() }
        verified.withLock { $0 = file.path }
    }

    /// The start of a new history: behind all others, even if the clock has been set back.
    package func nextHistory(at time: Int64) throws -> Int64 {
        try disk.list(directory).reduce(time) { latest, name in
            if case .history(let start)? = BackupName(name) { max(latest, start + 1) } else { latest }
        }
    }

    package func write(_ batch: ChangeBatch, timesToLive: [Int64: Int64], history: Int64) throws {
        let content: [UInt8] = batch.content(timesToLive: timesToLive)
        let header: BackupHeader = BackupHeader(
            .changes, history: history, from: batch.firstRevision, to: batch.position,
            contentBytes: Int64(content.count))
        try BackupFile.write(header, to: path(of: .changes)) { try $0(content) }
        try publish(.changes, as: header)
    }

    func path(of part: Part) -> String { "\(directory)/\(part.rawValue)" }

    func discard(_ part: Part) { try? disk.remove(path(of: part)) }

    func publish(_ part: Part, as header: BackupHeader) throws {
        guard let name = header.name else { preconditionFailure("a file without revisions") }
        let folder: String = "\(directory)/\(BackupName.history(start: header.history))"
        try disk.createDirectories(folder)
        try disk.rename(path(of: part), to: "\(folder)/\(name)")
        try disk.syncDirectory(folder)
        if part == .snapshot { verified.withLock { $0 = "\(folder)/\(name)" } }
    }
}
