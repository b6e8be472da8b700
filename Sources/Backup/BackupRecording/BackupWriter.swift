internal import Base
package import MartletBackupFormat
internal import MartletBackupRestoring
internal import MartletBackupStores
internal import MartletOperations
internal import MartletPlatformLinux
internal import Platform
internal import Synchronization

/// Writes the files in a backup's local directory, which it locks. A file is renamed into place when it is complete and
/// durable, and never changes afterwards. Different kinds of `Part` may be written concurrently.
package final class BackupWriter: Sendable {
    /// The point where the newest recording in the directory ends, and from which a restarted backup continues.
    package struct End: Sendable {
        package let history: Int64
        package let position: BackupPosition
        /// The header of the newest snapshot. It is nil if later writes are missing, or if a later file marks the
        /// position of a snapshot that does not exist.
        package let snapshot: BackupHeader?
    }

    /// The temporary names of files that are being written.
    package enum Part: String, CaseIterable {
        case changes = "changes.part"
        case merged = "merged.part"
        case received = "received.part"
        case earlier = "received.part.earlier"
        case snapshot = "snapshot.part"
    }

    package let directory: String
    private let lock: Mutex<any DiskFile>
    /// The cached names of the newest files, or nil until they are first needed.
    private let recent: Mutex<RecentFiles?> = Mutex(nil)
    private let disk: LinuxDisk = LinuxDisk()
    private let beats: Mutex<[Heartbeat]>
    /// Identifies the oldest retained snapshot of each recording by its running checksum. The key is the recording's
    /// start time. See `Heartbeat.base`.
    let bases: Mutex<[Int64: UInt64]> = Mutex([:])

    /// The last heartbeat (the backup's periodic sign of life) of each recording, even if writing it to disk has
    /// failed.
    package var heartbeats: [Heartbeat] { beats.withLock { $0 } }
    package var location: BackupLocation { BackupLocation(directory: directory) }

    /// Creates the directory if it is missing, locks it, and removes unfinished files.
    package init(_ directory: String) throws {
        self.directory = directory
        lock = Mutex(try Self.lock(directory))
        beats = Mutex(try DirectoryStore(directory).list().compactMap(Heartbeat.init).sorted { $0.time < $1.time })
        for beat in heartbeats where beat.base != 0 { bases.withLock { $0[beat.history] = beat.base } }
        for part in Part.allCases { discard(part) }
    }

    private static func lock(_ directory: String) throws -> any DiskFile {
        let disk: LinuxDisk = LinuxDisk()
        try disk.createDirectories(disk.absolutePath(directory))
        let lock: any DiskFile = try disk.open("\(directory)/lock", .create)
        do throws(DiskError) { try lock.lock(.flock) } catch {
            throw OperationError(error.reason == .locked ? "another backup is running in \(directory)" : "\(error)")
        }
        return lock
    }

    /// Replaces the file that shows that the backup is alive by `beat`. The corresponding files of earlier recordings
    /// are marked as final.
    package func renew(_ beat: Heartbeat) throws {
        let before = heartbeats
        var next = try before.filter {
            try $0.history != beat.history && disk.exists("\(directory)/\(BackupName.history($0.history))")
        }
        // An earlier recording's heartbeat file is marked as final, but keeps its old time. With the present time, a
        // clone of this directory could hide the newer heartbeats of the original.
        for (index, old) in next.enumerated() where !old.isFinal {
            next[index].isFinal = true
            next[index].time = old.time + 1
        }
        next.append(beat)
        next[next.count - 1].base = bases.withLock { $0[beat.history] } ?? 0
        beats.withLock { $0 = next }
        // The old heartbeat file is renamed where possible. That needs no space, so it also works on a full disk.
        for new in next where try !disk.exists("\(directory)/\(new.path)") {
            let old = before.last { $0.history == new.history } ?? new
            if (try? disk.rename("\(directory)/\(old.path)", to: "\(directory)/\(new.path)")) != nil { continue }
            try location.store.write(new.content, size: 1, to: new.path)
        }
    }

    /// Returns the backup's most recent files from a cache, without listing the directory. See `RecentFiles`.
    package func recentLines() throws -> [Timeline] {
        try recent.withLock { recent in
            if recent == nil { recent = RecentFiles(try location.store.list()) }
            return recent?.timelines(at: location) ?? []
        }
    }

    package func remove(_ path: String) throws {
        forget(path)
        try location.store.remove(path)
    }

    /// Drops a file from the cache of recent files, for use when something else has removed that file.
    package func forget(_ path: String) { recent.withLock { $0?.remove(path) } }

    /// Returns where the directory's newest recording ends. Returns nil if there is none, or if it is in an older
    /// backup format.
    /// - Throws: `BackupDamage` if that recording's last file is damaged or lost.
    package func end() throws -> End? {
        guard let line = try location.timelines().last, line.isLinked, let last = line.chain.last else { return nil }
        guard last.kind != .snapshot else { throw line.gap(after: last.revision) }
        let snapshot: BackupHeader? = line.snapshots.last.flatMap {
            guard line.reach(from: $0.revision) == line.lastRevision, line.marksWithoutSnapshot(after: $0).isEmpty
            else { return nil }
            return try? line.open($0).header
        }
        let file: BackupFile = try line.open(last)
        try file.read { _ in }
        let end = file.header.position
        // The heartbeat file says how far the backup had got. If it is ahead of the other files, the last files are
        // lost, and this recording must not continue. That would replace the heartbeat, a restore's only evidence of
        // the loss.
        if let beat = heartbeats.last(where: { $0.history == line.start })?.position,
            end.revision < beat.revision || (end.users.isKnown && end.users < beat.users)
        {
            throw BackupDamage(path: line.path, reason: "its files after revision \(end.revision) are missing")
        }
        return End(history: line.start, position: end, snapshot: snapshot)
    }

    /// Returns the total milliseconds for which backups have run in this directory, according to the newest files. See
    /// `BackupPosition.runTime`.
    package func runTime() throws -> Int64 {
        try location.timelines().flatMap { line in
            [line.snapshots.last, line.chain.last].compactMap { name in
                name.flatMap { try? line.open($0) }?.header.position.runTime
            }
        }.max() ?? 0
    }

    /// Checks by file names that a snapshot, and the recorded writes from there to `end`, still exist.
    /// - Throws: `BackupDamage`.
    package func check(_ snapshot: BackupHeader, upTo end: BackupPosition) throws {
        let (line, base): (Timeline, BackupName) = try find(snapshot)
        _ = try line.open(base)
        let reach: Int64 = line.reach(from: base.revision)
        // The file that ended at `end` may since have been merged into one that ends later.
        guard reach > end.revision || (reach == end.revision && line.chain.contains { $0.link?.after == end.chain })
        else { throw line.gap(after: reach) }
    }

    /// Runs a trial restore: replays all changes onto a snapshot in a temporary file, and checks the result.
    /// - Parameter interrupt: called often; it throws to stop the work.
    /// - Returns: the restored revision.
    /// - Throws: `BackupDamage` if a file is missing or damaged; `RestoreRefusal` if a restore needs `--history`.
    package func trialRestore(from snapshot: BackupHeader, interrupt: @escaping () throws -> Void) throws -> Int64 {
        defer { discard(.received) }
        let (line, base): (Timeline, BackupName) = try find(snapshot)
        var restore: BackupRestore = BackupRestore(location)
        restore.interrupt = interrupt
        return try restore.trialRestore(base, of: line, at: prepare(.received))
    }

    private func find(_ snapshot: BackupHeader) throws -> (Timeline, BackupName) {
        _ = try prepare(.received)
        if let line = try recentLines().last {
            let needed: [BackupName] = snapshot.name.map { [$0] + line.needed(from: $0) } ?? []
            for path in needed.flatMap(line.storedPaths) where try !disk.exists("\(directory)/\(path)") { forget(path) }
        }
        guard let name = snapshot.name,
            let line = try recentLines().last(where: { $0.start == snapshot.history && $0.snapshots.contains(name) })
        else { throw BackupDamage(path: "\(directory)/\(Self.path(of: snapshot))", reason: "it is missing") }
        return (line, name)
    }

    /// Returns the start time for a new history (one unbroken recording of a cluster). The result is later than all
    /// existing histories, even if the clock has been set back.
    package func nextHistory(at time: Int64) throws -> Int64 {
        _ = try prepare(.changes)
        let taken: [Int64] =
            try disk.list(directory).compactMap(BackupName.history(of:)) + location.timelines().map(\.lastContact)
        return taken.reduce(time) { max($0, $1 + 1) }
    }

    /// Writes a batch as a file of the recording that began at the time `history`.
    /// - Returns: the new file's path, relative to the directory.
    @discardableResult package func write(_ batch: ChangeBatch, timesToLive: [Int64: Int64], history: Int64) throws
        -> String
    {
        let content: [UInt8] = batch.content(timesToLive: timesToLive)
        let header: BackupHeader = batch.header(history: history, contentBytes: content.count)
        try write(.changes, header) { try $0(content) }
        return Self.path(of: header)
    }

    package func write(_ part: Part, _ header: BackupHeader, content: (([UInt8]) throws -> Void) throws -> Void) throws
    {
        do {
            try BackupFile.write(header, to: prepare(part), content: content)
            try publish(part, as: header)
        } catch {
            discard(part)
            throw error
        }
    }

    /// Returns the path of a temporary file. If the backup's directory was removed, it is first created and locked
    /// again.
    func prepare(_ part: Part) throws -> String {
        try lock.withLock { if try !disk.exists($0.path) { $0 = try Self.lock(directory) } }
        return path(of: part)
    }

    private func path(of part: Part) -> String { "\(directory)/\(part.rawValue)" }

    private static func path(of header: BackupHeader) -> String {
        guard let name = header.name else { preconditionFailure("a file without revisions") }
        return "\(BackupName.history(header.history))/\(name)"
    }

    func discard(_ part: Part) { try? disk.remove(path(of: part)) }

    func publish(_ part: Part, as header: BackupHeader) throws {
        let target: String = "\(directory)/\(Self.path(of: header))"
        // The lock is needed because two threads may both find the new directory missing.
        try lock.withLock { _ in try disk.createDirectories(parent(of: target)) }
        try disk.rename(path(of: part), to: target)
        defer { recent.withLock { $0?.insert(Self.path(of: header)) } }
        try disk.syncDirectory(parent(of: target))
        if header.kind == .snapshot {
            bases.withLock { $0[header.history] = $0[header.history] ?? header.position.chain }
        }
    }
}
