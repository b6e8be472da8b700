internal import Base
package import MartletBackupFormat
package import MartletOperations

/// Describes the state that a restore has reached, and the files that it came from.
package struct RestoredPoint {
    /// The sequence of backup files that contains the snapshot from which the restore started.
    let line: Timeline
    package var history: String { line.name }
    /// The ID of the cluster that was backed up.
    package fileprivate(set) var clusterID: UInt64 = 0
    package let snapshot: BackupName
    package fileprivate(set) var revision: Int64
    /// The time at which the backup received `revision`.
    package fileprivate(set) var time: Int64
    package fileprivate(set) var changes: Int = 0
    /// A checksum of the replayed revisions. It tells apart two forks that start from the same snapshot and reach the
    /// same revision.
    fileprivate(set) var chain: UInt64 = 0
    /// The separately saved users and leases of a later snapshot whose own file is missing. They replace those in
    /// `snapshot`.
    package internal(set) var marked: MarkedState?
    /// The users and roles to restore, if neither `snapshot` nor `marked` has the right ones.
    package internal(set) var users: MarkedState?
    /// The IDs of the leases whose TTL is unknown, and that got the fallback TTL.
    package internal(set) var unknownLeases: Set<Int64> = []
    /// The IDs of the leases whose TTL was taken from a later snapshot. They may have been granted again by then.
    package internal(set) var inferredLeases: Set<Int64> = []
    var leaseChecksum: UInt32 = 0
    /// What the restore has kept, if it was limited to one tenant.
    package internal(set) var tenant: TenantExtraction.Summary?

    init(_ snapshot: BackupName, of line: Timeline) {
        self.line = line
        self.snapshot = snapshot
        revision = snapshot.revision
        time = snapshot.time
    }
}

extension RestoreChoice {
    /// Tries each sequence of backup files in `sources`, and restores from the first one that is intact.
    /// - Parameters:
    ///   - load: replaces the database by a snapshot.
    ///   - replay: applies the later changes, by calling `advance`.
    /// - Throws: `RestoreRefusal`, which lists what each source can still restore.
    package func restore(
        acceptingOlderUsers: Bool = false, _ warn: (String) -> Void, load: (BackupFile) throws -> Void,
        replay: (inout RestoredPoint) throws -> Void
    ) throws -> RestoredPoint {
        var failures: [RestoreRefusal] = []
        for source in sources {
            for snapshot in source.line.snapshots.reversed() where source.includes(snapshot) {
                do { try load(source.line.open(snapshot)) } catch let damage as BackupDamage {
                    failures.append(RestoreRefusal("\(damage)", offering: []))
                    continue
                }
                var point = RestoredPoint(snapshot, of: source.line)
                point.clusterID = try (source.position ?? source.line.header(snapshot)?.position)?.clusterID ?? 0
                let doubt = try addUsers(to: &point, from: source).map { "users and roles may be outdated: \($0)" }
                if let doubt, !acceptingOlderUsers {
                    var refusal = RestoreRefusal(doubt, offering: [source], adding: " --accept-older-users")
                    // `source` ends before the wanted revision, so naming it with `--history` would restore only a part
                    // of the keys. A command without that flag is therefore suggested first.
                    if source.revision < head.revision, sources[0].line.isSame(as: source.line) {
                        let flags = "--revision \(head.revision) --accept-older-users"
                        let summary = "all keys, from several histories"
                        refusal.candidates.insert(.init(summary: summary, flags: flags, revision: head.revision), at: 0)
                    }
                    failures.append(refusal)
                    break
                }
                do { try replay(&point) } catch let damage as BackupDamage {
                    failures.append(RestoreRefusal("\(damage)", offering: [source.upTo(point.revision)]))
                    break
                }
                for failure in failures { warn("\(failure.reason); other files stand in") }
                if let doubt { warn(doubt) }
                return point
            }
        }
        let untried = try head.line.location.timelines().filter { line in
            !sources.contains { $0.line.name == line.name }
        }
        let reasons = failures.prefix(3).map(\.reason).joined(separator: "; ")
        var refusal = RestoreRefusal(reasons, offering: try untried.map { try TimelineEnd($0).upTo(head.revision) })
        refusal.candidates = failures.flatMap(\.candidates) + refusal.candidates
        throw refusal
    }

    /// Passes the recorded changes after `point` to `apply`, up to the chosen state.
    /// - Throws: `BackupDamage`. In that case `point` is the end of the last intact file.
    package func advance(
        _ point: inout RestoredPoint, progress: Progress = { _, _ in }, interrupt: () throws -> Void = {},
        apply: (StoredChanges.Change, StoredChanges) throws -> Void
    ) throws {
        // `point.marked` holds the leases of a later snapshot, which can arrive before the watch delivers its last
        // changes. Those leases fit only that snapshot's keys, so the replay goes at least up to its revision.
        let base = point.revision
        let target = max(head.revision, point.marked?.revision ?? 0)
        // The restored snapshot may come from another backup of the cluster that ends before `target`. The replay then
        // continues in `head.line`, which has the rest.
        for var line in [point.line, head.line] where point.revision < target {
            try line.forEachFile(after: point.revision) { file in
                var next: RestoredPoint = point
                let wanted = point.revision + 1...target
                try StoredChanges.read(file) { section in
                    try interrupt()
                    for change in section.changes where wanted.contains(change.revision.main) {
                        try apply(change, section)
                        next.revision = change.revision.main
                        next.time = change.time
                        next.changes += 1
                    }
                    for stored in section.revisions where wanted.contains(stored.revision) {
                        next.chain = ChainLink.extend(next.chain, by: UInt64(stored.checksum))
                    }
                }
                point = next
                progress(point.revision - base, target - base)
                return point.revision < target
            }
        }
    }
}
