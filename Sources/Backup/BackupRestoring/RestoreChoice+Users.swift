internal import MartletBackupFormat

// Users are recorded only with snapshots. A backup whose snapshots fail can have the newest keys and old users.
extension RestoreChoice {
    /// The latest state within the target that a backup beside this line has marked, if its users differ from `point`.
    func laterUsers(than point: RestoredPoint) throws -> (state: MarkedState, line: BackupLine)? {
        var newest: (revision: Int64, time: Int64) =
            point.marked.map { ($0.revision, $0.time) } ?? (point.snapshot.revision, point.snapshot.time)
        var found: (state: MarkedState, line: BackupLine)?
        for other in neighbours where other.isLinked && other.lastRevision >= newest.revision {
            let moments: [BackupLine.Moment] = moment.map { other.moments(at: $0.time) } ?? []
            guard moment == nil || moments.count == 1, try LineEnd(line).ranBeside(LineEnd(other)) else { continue }
            let theirs: RestoreChoice = RestoreChoice(other, upTo: lastRevision, at: moments.first)
            guard let base = theirs.snapshots.first,
                let state = try theirs.markedState(after: base, lacks: { _ in }) ?? theirs.state(of: base),
                (state.revision, state.time - LineEnd.skew) > newest
            else { continue }
            (newest, found) = ((state.revision, state.time), (state, other))
        }
        guard let found, try (point.marked ?? state(of: point.snapshot))?.users != found.state.users else { return nil }
        return found
    }

    /// Nil if the snapshot's mark is missing, damaged or empty.
    private func state(of snapshot: BackupName) throws -> MarkedState? {
        guard let mark = line.chain.last(where: { $0.kind == .mark && $0.link == snapshot.link }) else { return nil }
        do { return try MarkedState(reading: line.open(mark)) } catch is BackupDamage { return nil }
    }
}
