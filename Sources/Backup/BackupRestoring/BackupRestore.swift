internal import Base
internal import FoundationEssentials
package import MartletBackupFormat
internal import MartletBolt
package import MartletEtcdProto
internal import MartletMembership
package import MartletOperations
internal import MartletPlatformLinux
internal import Platform

/// Creates a data directory from a continuous backup, by restoring a snapshot and replaying the later changes up to a
/// revision or a time. Set the properties, and then call `run`.
package struct BackupRestore {
    package typealias Target = RestoreChoice.Target
    package typealias Point = RestoredPoint

    package var target: Target = .newest
    /// The value of `--history`, which names the recording to restore from, or nil to use the one that has the wanted
    /// state.
    package var history: String?
    /// The TTL in seconds for leases that had ended before the backup could ask for their TTL.
    package var fallbackLeaseSeconds: Int64 = 60
    /// Whether to restore the keys even if the backup lacks the users and roles that the cluster had at the restored
    /// point.
    package var acceptsOlderUsers: Bool = false
    /// Whether the restore chooses the revision bump itself, so that the new cluster begins far above every revision of
    /// the backup.
    package var choosesBump: Bool = false
    /// The tenant whose keys, leases and users alone are restored, or nil to restore the whole cluster.
    package var tenant: TenantExtraction?
    /// A closure that the restore calls often, and that throws to cancel the restore.
    package var interrupt: () throws -> Void = {}
    private let location: BackupLocation

    package init(_ location: BackupLocation) { self.location = location }

    /// Runs the restore. It only reads the backup, which may still be running. After an error there is no data
    /// directory.
    /// - Parameter warn: gets a message for each problem that the restore has worked around.
    package func run(
        _ restore: Restore, warn: (String) -> Void, progress: Progress = { _, _ in }
    ) throws -> (point: Point, newCluster: Restore.NewCluster) {
        let (choice, restore): (RestoreChoice, Restore) = try plan(restore, warn)
        var reached: Point?
        let newCluster: Restore.NewCluster = try restore.build(from: choice.head.line.path) { database in
            let point: Point
            if let tenant {
                point = try fill(database, with: tenant, choice, bump: restore.revisionBump, warn, progress)
            } else {
                point = try fill(database, choice, warn, progress)
                // A replay keeps every old revision, but the original cluster may have compacted since the snapshot to
                // stay below its quota. So old revisions are removed if the bump marks them as compacted anyway.
                if restore.revisionBump > 0 {
                    try DatabaseFile(database, lockTimeout: .zero).removeReplacedRows(progress: progress)
                }
            }
            try LinuxDisk().open(database, .readWrite).sync()
            reached = point
            return try restore.newCluster(origin: Self.origin(of: point, bump: restore.revisionBump))
        }
        guard let reached else { preconditionFailure("a restore without a database") }
        return (reached, newCluster)
    }

    /// Returns text that identifies the restored state. Members that were restored to different states get different
    /// cluster IDs from it, and so refuse each other.
    private static func origin(of point: Point, bump: UInt64) -> String {
        let state: String = "\(point.revision)/\(point.leaseChecksum)/\(bump)"
        let users = [point.marked, point.users].compactMap(\.self).map { "/\(CRC32C.checksum($0.encoded))" }.joined()
        let fork: String = point.line.isLinked ? "/\(point.chain)\(users)" : ""
        return "/\(point.line.history)/\(point.snapshot)/\(state)\(fork)\(point.tenant?.origin ?? "")"
    }

    /// Returns the state to restore, and `restore` with the revision bump to use.
    /// - Throws: `RestoreRefusal` if the members could be restored to different states, or if clients could miss the
    ///   new cluster's writes.
    private func plan(_ restore: Restore, _ warn: (String) -> Void) throws -> (RestoreChoice, Restore) {
        let hasPeers: Bool = try restore.newCluster().members.count > 1
        let choice: RestoreChoice
        let all: [Timeline]
        do {
            (choice, all) = try choose(warn)
            if hasPeers, target == .newest { throw refusalOfTheNewest(choice) }
        } catch var refusal as RestoreRefusal where hasPeers && choosesBump {
            let known: Int64 = Self.lastRevision(in: try location.timelines())
            for (index, candidate) in refusal.candidates.enumerated() {
                refusal.candidates[index].flags += " --bump-revision \(Self.bump(of: candidate.revision, above: known))"
            }
            throw refusal
        }
        let revision = choice.head.revision
        let known = Self.lastRevision(in: all)
        let bump: UInt64 = Self.bump(of: revision, above: known)
        func refusal(_ reason: String) -> RestoreRefusal {
            var refusal: RestoreRefusal = RestoreRefusal(reason, offering: [])
            let summary: String = "far above revision \(known), the last of the backup"
            refusal.candidates = [.init(summary: summary, flags: "--bump-revision \(bump)", revision: revision)]
            return refusal
        }
        var restore: Restore = restore
        if choosesBump {
            // With several members the bump must be given explicitly. Each member could otherwise choose a different
            // one, because the clock and the backup move on between their restores.
            guard !hasPeers else { throw refusal("all members must get the same --bump-revision") }
            restore.revisionBump = bump
        }
        let start: Int128 = max(Int128(revision) + Int128(restore.revisionBump), Int128(restore.bumpTarget))
        guard restore.revisionBump == 0 || start > known else {
            throw refusal(
                "the new cluster would start at revision \(start), but clients may have seen \(known), and would miss "
                    + "the new writes"
                    + (hasPeers
                        ? ". Give all members the new number; if the others run already, add this one with "
                            + "`martletctl member replace` instead" : ""))
        }
        return (choice, restore)
    }

    private func refusalOfTheNewest(_ choice: RestoreChoice) -> RestoreRefusal {
        let reason = "all members must restore the same state: give each the same --revision or --time"
        var refusal = RestoreRefusal(reason, offering: [choice.sources[0]])
        // The suggested command has no `--history`. That flag would select one recording, and leave out later changes
        // that only another recording has.
        if case let revision = choice.head.revision, history == nil, choice.sources[0].revision < revision {
            let flags: String = "--revision \(revision)"
            refusal.candidates = [.init(summary: "the newest state", flags: flags, revision: revision)]
        }
        return refusal
    }

    /// Returns the highest revision anywhere in the backup. Clients may have seen any recorded revision, including
    /// those of a cluster from an earlier restore.
    private static func lastRevision(in lines: [Timeline]) -> Int64 {
        lines.flatMap { [$0.lastRevision] + $0.heartbeats.map(\.position.revision) }.max() ?? 0
    }

    private static func bump(of revision: Int64, above known: Int64) -> UInt64 {
        UInt64(RevisionBump.start(above: max(known, revision)) - revision)
    }

    /// Returns the keys of each range as they were at the chosen revision or time, in the form of
    /// `DatabaseFile.entries`. To read them, it restores the backup into a temporary directory.
    package func entries(
        in ranges: [(key: [UInt8], end: [UInt8])], warn: (String) -> Void, progress: Progress
    ) throws -> (Point, [[Mvccpb_KeyValue]]) {
        let choice: RestoreChoice = try choose(warn).choice
        let directory: String = FileManager.default.temporaryDirectory.path + "/martlet-\(UUID())"
        try LinuxDisk().createDirectory(directory)
        defer { try? LinuxDisk().removeTree(directory) }
        let point: Point = try fill(directory + "/db", choice, warn, progress)
        let file: DatabaseFile = DatabaseFile(directory + "/db", lockTimeout: .zero)
        return (point, try ranges.map { try file.entries(from: $0.key, to: $0.end) })
    }

    /// Runs a trial restore of the newest state from this snapshot and no other, and checks every page of the result.
    /// - Returns: the restored revision.
    package func trialRestore(_ snapshot: BackupName, of line: Timeline, at path: String) throws -> Int64 {
        try Self.extract(line.open(snapshot), to: path, interrupt)
        // A trial restore must also fail if a real restore would refuse to choose among the directory's recordings.
        _ = try RestoreChoice.make(.newest, named: nil, at: location) { _ in }
        var point: Point = Point(snapshot, of: line)
        let choice = RestoreChoice(try TimelineEnd(line))
        // The trial restore fails if a file with a later snapshot's users and leases is damaged. It does not fail if
        // new users still wait for their snapshot, because the backup's age metric shows that.
        for mark in line.marksWithoutSnapshot(after: snapshot) { _ = try MarkedState(reading: line.open(mark)) }
        try advance(&point, in: path, choice) { _, _ in }
        let database: Database = try DatabaseFile(path, lockTimeout: .zero).open()
        defer { try? database.close() }
        if let problem = try database.check().first {
            throw BackupDamage(path: line.path(of: snapshot), reason: "its restore is damaged: \(problem)")
        }
        return try database.revision()
    }

    /// Chooses the state to restore. If the choice depends on whether a backup is still running, this waits for up to
    /// `Heartbeat.timeout` to find out.
    private func choose(_ warn: (String) -> Void) throws -> (choice: RestoreChoice, lines: [Timeline]) {
        let deadline = ContinuousClock.now + .milliseconds(Heartbeat.timeout)
        while true {
            do {
                return try RestoreChoice.make(
                    target, named: history, at: location, now: LinuxClock().unixMilliseconds(), warn)
            } catch let refusal as RestoreRefusal where .now < deadline {
                if refusal.awaitsHeartbeat {
                    warn("waiting to see whether the backup is still running")
                } else {
                    if (try? RestoreChoice.make(target, named: history, at: location) { _ in }) == nil { throw refusal }
                    warn("waiting to see whether the backup of an earlier history is still running")
                }
                Parker().park(until: LinuxClock().now() + .seconds(5))
                try interrupt()
            }
        }
    }

    /// Restores the keys of `end` into a database at `path`, and stops before the first damaged file of writes.
    /// - Returns: the restored revision.
    func restoreSoundKeys(of end: TimelineEnd, at path: String) throws -> Int64 {
        var failure = BackupDamage(path: end.line.path, reason: "it has no snapshot")
        for snapshot in end.line.snapshots.reversed() where end.includes(snapshot) {
            do { try Self.extract(end.line.open(snapshot), to: path, interrupt) } catch let damage as BackupDamage {
                if damage.isUnavailable { throw damage }
                failure = damage
                continue
            }
            var point = Point(snapshot, of: end.line)
            do { try advance(&point, in: path, RestoreChoice(end)) { _, _ in } } catch let damage as BackupDamage {
                guard !damage.isUnavailable, point.revision < end.revision else { throw damage }
                // The database may already have some rows from a damaged file, so start again, and stop before that
                // file.
                return try restoreSoundKeys(of: end.upTo(point.revision), at: path)
            }
            return point.revision
        }
        throw failure
    }

    private func fill(_ database: String, _ choice: RestoreChoice, _ warn: (String) -> Void, _ progress: Progress)
        throws -> Point
    {
        try choice.restore(
            acceptingOlderUsers: acceptsOlderUsers, warn,
            load: { try Self.extract($0, to: database, interrupt, progress) },
            replay: { try advance(&$0, in: database, choice, warn: warn, progress) })
    }

    /// Creates `database` with one tenant's part of the chosen state.
    private func fill(
        _ database: String, with tenant: TenantExtraction, _ choice: RestoreChoice, bump: UInt64,
        _ warn: (String) -> Void, _ progress: Progress
    ) throws -> Point {
        // The other tenants' data must not reach the new member's volume, nor outlast a kill of this process.
        let directory: String = FileManager.default.temporaryDirectory.path
        let whole: UnnamedFile = try UnnamedFile(in: directory)
        defer { whole.close() }
        do {
            var point: Point = try fill(whole.path, choice, warn, progress)
            let summary: TenantExtraction.Summary = try tenant.run(
                from: DatabaseFile(whole.path, lockTimeout: .zero), to: database,
                origin: Self.origin(of: point, bump: bump), progress: progress)
            for warning in summary.warnings { warn(warning) }
            point.tenant = summary
            point.unknownLeases.formIntersection(summary.leases)
            point.inferredLeases.formIntersection(summary.leases)
            return point
        } catch  where "\(error)".contains(whole.path) {
            throw OperationError(
                "\(error)".replacing(whole.path, with: "the whole cluster's database in \(directory) (TMPDIR)"))
        }
    }

    private static func extract(
        _ source: BackupFile, to path: String, _ interrupt: () throws -> Void, _ progress: Progress = { _, _ in }
    ) throws {
        let file: any DiskFile = try LinuxDisk().open(path, .truncate)
        var digest: SnapshotDigest = SnapshotDigest()
        try source.read { piece in
            try interrupt()
            try file.write(piece.span.bytes, at: digest.byteCount)
            digest.update(piece)
            progress(digest.byteCount, source.header.contentBytes)
        }
        do { try digest.verify() } catch { throw source.damage("the SHA-256 of its content differs") }
        try file.truncate(to: SnapshotReader(path).size)
    }

    /// Replays the recorded changes after `point` onto `database`, up to the chosen state. After an error, `point` is
    /// the end of the last intact file.
    private func advance(
        _ point: inout Point, in database: String, _ choice: RestoreChoice, warn: (String) -> Void = { _ in },
        _ progress: Progress
    ) throws {
        var replay: ChangeReplay = try ChangeReplay(onto: database)
        defer { replay.close() }
        guard replay.revision == point.revision else {
            throw OperationError("\(point.line.path(of: point.snapshot)) has revision \(replay.revision)")
        }
        if let state = point.marked { try replay.adopt(state, usersOnly: false) }
        if let state = point.users { try replay.adopt(state, usersOnly: true) }
        try choice.advance(&point, progress: progress, interrupt: interrupt) { try replay.add($0, of: $1) }
        try replay.finish(&point, fallbackSeconds: fallbackLeaseSeconds) { [point] in
            // This lookup reads files from after the restored state. If they are unreadable, the restore must still
            // succeed.
            do { return try choice.laterTimesToLive(than: point) } catch {
                warn("the leases of later snapshots cannot be read: \(error)")
                return [:]
            }
        }
    }
}
