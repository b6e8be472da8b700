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
    /// The users and leases of a later snapshot that is not there, which replace those of `snapshot`.
    package internal(set) var marked: MarkedState?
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
        for snapshot in candidates {
            do {
                try load(line.open(snapshot))
                var point: RestoredPoint = RestoredPoint(snapshot, of: line)
                point.marked = try markedState(after: snapshot) {
                    warn("\($0): users and roles may be older than the keys")
                }
                return point
            } catch let damage as BackupDamage {
                guard snapshot != candidates.last else {
                    throw OperationError(
                        "\(damage). There is no older snapshot in its history; `backup list --verify` shows what is "
                            + "left, and --history chooses another")
                }
                warn("\(damage); looking for an older snapshot")
            }
        }
        preconditionFailure("a choice without a snapshot")
    }

    /// What the mark of the target's last snapshot holds, if that snapshot is later than `base`.
    /// - Parameter lacks: gets why that cannot be had; an earlier mark's is returned then.
    package func markedState(after base: BackupName, lacks: (String) throws -> Void) throws -> MarkedState? {
        var (marks, steps): ([(name: BackupName, isWithin: Bool)], Int) = ([], base.steps)
        for file in line.needed(from: base) where file.kind != .changes && file.link != base.link {
            if file.kind == .step { steps = max(steps, file.steps) }
            guard file.kind == .mark else { continue }
            let place: BackupName = BackupName(
                .snapshot, file.revision...file.revision, time: file.time, steps: steps, link: nil)
            marks.append((file, reaches(place)))
            // A snapshot precedes its mark, so that of the first mark behind the target can belong to the target.
            if !reaches(place) { break }
        }
        let present: [ChainLink?: BackupName] = Dictionary(line.snapshots.map { ($0.link, $0) }) { $1 }
        var hasWarned: Bool = false
        func note(_ reason: String) throws {
            if !hasWarned { try lacks(reason) }
            hasWarned = true
        }
        if let newest = snapshots.first, newest != base, !marks.contains(where: { $0.name.link == newest.link }) {
            try note("\(line.path(of: newest)) is damaged, and has no mark")
        }
        for (mark, isWithin) in marks.reversed() where present[mark.link].map(reaches) ?? true {
            let state: MarkedState?
            do { state = try MarkedState(reading: line.open(mark)) } catch let damage as BackupDamage {
                try note("\(damage)")
                continue
            }
            if let state {
                if reaches(state.snapshot(mark.link)) { return state }
            } else if isWithin || present[mark.link] != nil {
                try note("the snapshot of revision \(mark.revision) is missing in \(line.path), or not finished")
            }
        }
        return nil
    }

    /// Passes the changes from `point` up to the target to `apply`.
    /// - Throws: `BackupDamage`; `point` is the end of the last sound file then.
    package func advance(
        _ point: inout RestoredPoint, progress: Progress = { _, _ in }, interrupt: () throws -> Void = {},
        apply: (StoredChanges.Change, StoredChanges) throws -> Void
    ) throws {
        let base: Int64 = point.revision
        guard base < lastRevision else { return }
        // A snapshot can arrive before its last changes, and the leases of its mark fit only its own keys.
        let least: Int64 = point.marked?.revision ?? 0
        var (line, hasArrived): (BackupLine, Bool) = (self.line, false)
        try line.forEachFile(after: base) { file in
            var next: RestoredPoint = point
            try StoredChanges.read(file) { section in
                try interrupt()
                for change in section.changes where change.revision.main > point.revision && !hasArrived {
                    hasArrived =
                        change.revision.sub == 0 && change.revision.main > least
                        && !includes(change.revision.main, of: change.time)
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
