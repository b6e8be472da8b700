internal import Base
package import MartletBackupFormat
package import MartletOperations

/// The state that has been restored.
package struct RestoredPoint {
    /// The name of its line.
    package let history: String
    package let snapshot: BackupName
    package fileprivate(set) var revision: Int64
    /// When the backup received it.
    package fileprivate(set) var time: Int64
    package fileprivate(set) var changes: Int = 0
    /// Tells it from the same revision of another line behind the same snapshot.
    fileprivate(set) var chain: UInt64 = 0
    /// Leases that have got the time to live for unknown ones.
    package internal(set) var unknownLeases: Int = 0
    var leaseChecksum: UInt32 = 0

    init(_ snapshot: BackupName, of line: BackupLine) {
        (history, self.snapshot, revision, time) = (line.name, snapshot, snapshot.revision, snapshot.time)
    }
}

extension RestoreChoice {
    /// Passes snapshots to `load`, newest first, until it throws no `BackupDamage`.
    package func loadSnapshot(_ warn: (String) -> Void, load: (BackupFile) throws -> Void) throws -> RestoredPoint {
        let candidates: [BackupName] = snapshots
        let olderUsers: String = "users and roles may be older than the keys"
        for snapshot in candidates {
            do {
                try load(line.open(snapshot))
                if let mark = line.marksWithoutSnapshot(after: snapshot).last(where: {
                    includes($0.revision, of: $0.time)
                }) {
                    warn("the snapshot of revision \(mark.revision) is missing: \(olderUsers)")
                }
                return RestoredPoint(snapshot, of: line)
            } catch let damage as BackupDamage {
                guard snapshot != candidates.last else {
                    throw OperationError(
                        "\(damage). There is no older snapshot in its history; `backup list --verify` shows what is "
                            + "left, and --history chooses another")
                }
                warn("\(damage); looking for an older snapshot: \(olderUsers)")
            }
        }
        preconditionFailure("a choice without a snapshot")
    }

    /// Passes the changes from `point` up to the target to `apply`.
    /// - Throws: `BackupDamage`; `point` is the end of the last sound file then.
    package func advance(
        _ point: inout RestoredPoint, progress: Progress = { _, _ in }, interrupt: () throws -> Void = {},
        apply: (StoredChanges.Change, StoredChanges) throws -> Void
    ) throws {
        let base: Int64 = point.revision
        guard base < lastRevision else { return }
        var (line, hasArrived): (BackupLine, Bool) = (self.line, false)
        try line.forEachFile(after: base) { file in
            var next: RestoredPoint = point
            try StoredChanges.read(file) { section in
                try interrupt()
                for change in section.changes where change.revision.main > point.revision && !hasArrived {
                    hasArrived = change.revision.sub == 0 && !includes(change.revision.main, of: change.time)
                    if hasArrived { break }
                    try apply(change, section)
                    (next.revision, next.time, next.changes) = (change.revision.main, change.time, next.changes + 1)
                }
                for stored in section.revisions
                where stored.revision > point.revision && stored.revision <= next.revision {
                    next.chain = ChainLink.extend(next.chain, by: UInt64(stored.checksum))
                }
            }
            point = next
            progress(point.revision - base, lastRevision - base)
            return !hasArrived && point.revision < lastRevision
        }
    }
}
