internal import Base
package import MartletBackupFormat
package import MartletOperations

/// The state that has been restored.
package struct RestoredPoint {
    /// The timeline that has the snapshot.
    let line: BackupLine
    package var history: String { line.name }
    /// The cluster that was backed up.
    package fileprivate(set) var clusterID: UInt64 = 0
    package let snapshot: BackupName
    package fileprivate(set) var revision: Int64
    /// When the backup received it.
    package fileprivate(set) var time: Int64
    package fileprivate(set) var changes: Int = 0
    /// Tells it from the same revision of another timeline after the same snapshot.
    fileprivate(set) var chain: UInt64 = 0
    /// The users and leases of a later snapshot that is not there, which replace those of `snapshot`.
    package internal(set) var marked: MarkedState?
    /// The mark that has the users and roles of the target, if neither `snapshot` nor `marked` does.
    package internal(set) var users: MarkedState?
    /// Leases that have got the time to live for unknown ones.
    package internal(set) var unknownLeases: Int = 0
    /// Leases that have got the time to live of a later snapshot. Their IDs may have been granted again by then.
    package internal(set) var inferredLeases: Int = 0
    var leaseChecksum: UInt32 = 0

    init(_ snapshot: BackupName, of line: BackupLine) {
        self.line = line
        self.snapshot = snapshot
        revision = snapshot.revision
        time = snapshot.time
    }
}

extension RestoreChoice {
    /// Restores from the first source whose files are sound.
    /// - Parameters:
    ///   - load: starts over from a snapshot.
    ///   - replay: calls `advance`.
    /// - Throws: `RestoreRefusal`, with what each source can still give.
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
                    // With its own name, a replica that ends early would give only its own keys.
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
        let untried = try head.line.location.lines().filter { line in !sources.contains { $0.line.name == line.name } }
        let reasons = failures.prefix(3).map(\.reason).joined(separator: "; ")
        var refusal = RestoreRefusal(reasons, offering: try untried.map { try LineEnd($0).upTo(head.revision) })
        refusal.candidates = failures.flatMap(\.candidates) + refusal.candidates
        throw refusal
    }

    /// Passes the changes from `point` up to the target to `apply`.
    /// - Throws: `BackupDamage`; `point` is the end of the last sound file then.
    package func advance(
        _ point: inout RestoredPoint, progress: Progress = { _, _ in }, interrupt: () throws -> Void = {},
        apply: (StoredChanges.Change, StoredChanges) throws -> Void
    ) throws {
        // A snapshot can arrive before its last changes, and the leases of its mark fit only its own keys.
        let base = point.revision
        let target = max(head.revision, point.marked?.revision ?? 0)
        // A replica that stands in for a damaged file may end before the target.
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
