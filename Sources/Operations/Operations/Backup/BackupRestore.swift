internal import Base
internal import MartletMembership
internal import MartletPlatformLinux
internal import Platform

/// Makes a data directory from a backup: a snapshot, and the changes behind it up to a revision or a time.
package struct BackupRestore {
    package enum Target: Equatable {
        case newest
        case revision(Int64)
        /// Milliseconds since 1970: all that the backup had received by then.
        case time(Int64)
    }

    /// The state that has been restored.
    package struct Point {
        package let history: String
        package let snapshot: BackupHistory.Snapshot
        package fileprivate(set) var revision: Int64
        /// When the backup received it.
        package fileprivate(set) var time: Int64
        package fileprivate(set) var changes: Int = 0
        /// Leases that have got `fallbackLeaseSeconds`.
        package fileprivate(set) var unknownLeases: Int = 0
    }

    package var target: Target = .newest
    /// The name of the history to restore from; nil for the one that has the target.
    package var history: String?
    /// For leases that had ended before the backup could ask for their time to live.
    package var fallbackLeaseSeconds: Int64 = 60
    private let directory: String

    package init(_ directory: String) { self.directory = directory }

    /// The backup is only read, and may be running. After an error there is no data directory.
    /// - Parameter warn: gets what has been worked around.
    package func run(
        _ restore: Restore, warn: (String) -> Void, progress: Progress = { _, _ in }
    ) throws -> (point: Point, founded: Restore.Founded) {
        guard try restore.newCluster().members.count == 1 || target != .newest else {
            throw OperationError("all members must restore the same state: give each the same --revision or --time")
        }
        let history: BackupHistory = try chooseHistory(warn)
        var reached: Point?
        let founded: Restore.Founded = try restore.build(from: history.path) { database in
            let point: Point = try fill(database, from: history, warn, progress)
            reached = point
            // Members that were restored to different states get different cluster IDs, and so refuse each other.
            return try restore.newCluster(origin: "/\(point.history)/\(point.snapshot.name)/\(point.revision)")
        }
        guard let reached else { preconditionFailure("a restore without a database") }
        return (reached, founded)
    }

    /// Those from which the target can be reached, newest first.
    private func snapshots(of history: BackupHistory) -> [BackupHistory.Snapshot] {
        history.snapshots.reversed().filter { snapshot in
            switch target {
            case .newest: true
            case .revision(let revision): snapshot.revision <= revision && revision <= history.lastRevision
            case .time(let time): snapshot.time <= time
            }
        }
    }

    private func chooseHistory(_ warn: (String) -> Void) throws -> BackupHistory {
        let all: [BackupHistory] = try BackupHistory.all(in: directory).filter { history ?? $0.name == $0.name }
        guard !all.isEmpty else { throw OperationError("there is no \(history ?? "backup") in \(directory)") }
        let fitting: [BackupHistory] = all.filter { !snapshots(of: $0).isEmpty }
        guard let chosen = fitting.last else {
            let offers: [String] = try BackupListing(of: directory, verifying: false).stretches.map {
                "\n  \($0.history): revisions \($0.first.revision) to \($0.last.revision), from "
                    + RFC3339.text(milliseconds: $0.first.time)
            }
            throw OperationError(
                offers.isEmpty
                    ? "the snapshot is missing in \(all.map(\.path).joined(separator: ", ")): nothing can be restored"
                    : "the backup does not have that state; it has:" + offers.joined())
        }
        if case .revision(let revision) = target {
            guard fitting.count == 1 else {
                let names: String = fitting.map(\.name).joined(separator: ", ")
                throw OperationError("revision \(revision) is in several histories; name one with --history: \(names)")
            }
            return chosen
        }
        for later in all where later.start > chosen.start && later.snapshots.isEmpty {
            if case .time(let time) = target, later.start > time { continue }
            warn("the snapshot is missing in \(later.path), or not finished; restoring from the history before it")
        }
        if target == .newest, let fuller = fitting.last(where: { $0.lastRevision > chosen.lastRevision }) {
            warn(
                "the cluster had reached revision \(fuller.lastRevision), and was restored or emptied, before "
                    + "\(chosen.name) began; for the state before that, use --history \(fuller.name)")
        }
        if case .time(let time) = target, let next = all.first(where: { $0.start > time }),
            next.start > chosen.start, chosen.endTime < time
        {
            warn("\(chosen.name) ends before that time, and \(next.name) begins after it: changes may be missing")
        }
        return chosen
    }

    private func fill(
        _ database: String, from history: BackupHistory, _ warn: (String) -> Void, _ progress: Progress
    ) throws -> Point {
        for snapshot in snapshots(of: history) {
            do { try extract(history.open(snapshot.name), to: database, progress) } catch let damage as BackupDamage {
                warn("\(damage); looking for an older snapshot")
                continue
            }
            var replay: ChangeReplay = try ChangeReplay(onto: database)
            defer { replay.close() }
            guard replay.revision == snapshot.revision else {
                throw OperationError("\(history.path(of: snapshot.name)) has revision \(replay.revision)")
            }
            var point: Point = Point(
                history: history.name, snapshot: snapshot, revision: snapshot.revision, time: snapshot.time)
            do { try advance(&point, in: history, &replay, progress) } catch let damage as BackupDamage {
                throw OperationError(
                    "\(damage); the last revision that can be had before it is \(point.revision), of "
                        + "\(RFC3339.text(milliseconds: point.time)): use --revision \(point.revision)")
            }
            point.unknownLeases = try replay.finish(fallbackSeconds: fallbackLeaseSeconds)
            return point
        }
        throw OperationError(
            "no snapshot of \(history.name) before that state can be used; `backup list --verify` shows what is left, "
                + "and --history chooses another")
    }

    private func extract(_ source: BackupFile, to path: String, _ progress: Progress) throws {
        let file: any DiskFile = try LinuxDisk().open(path, .truncate)
        var size: Int64 = 0
        try source.read { piece in
            try file.write(piece.span.bytes, at: size)
            size += Int64(piece.count)
            progress(size, source.header.contentBytes)
        }
        do {
            let snapshot: SnapshotReader = try SnapshotReader(path)
            try snapshot.read(verifying: true, progress: { _, _ in }) { _, _ in }
            try file.truncate(to: snapshot.size)
        } catch is OperationError {
            throw source.damage("the SHA-256 of its content differs")
        }
    }

    private func advance(
        _ point: inout Point, in history: BackupHistory, _ replay: inout ChangeReplay, _ progress: Progress
    ) throws {
        var (lastRevision, lastTime): (Int64, Int64) = (history.lastRevision, .max)
        if case .revision(let revision) = target { lastRevision = revision }
        if case .time(let time) = target { lastTime = time }
        let base: Int64 = point.revision
        for range in history.changes(after: base) where point.revision < lastRevision {
            let file: StoredChanges = try StoredChanges(history.open(.changes(range)))
            let reached: Int64 = point.revision
            for change in file.changes where change.revision.main > reached {
                if change.revision.sub == 0, change.revision.main > lastRevision || change.time > lastTime { return }
                try replay.add(change, of: file)
                (point.revision, point.time) = (change.revision.main, max(point.time, change.time))
                point.changes += 1
            }
            progress(point.revision - base, lastRevision - base)
        }
        guard point.revision >= lastRevision else { throw history.gap(after: point.revision) }
    }
}
