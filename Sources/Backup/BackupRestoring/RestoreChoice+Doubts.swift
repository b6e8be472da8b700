internal import MartletBackupFormat

// What other histories in the store say against a choice. The files cannot prove either doubt, so neither changes it: a
// twin of the cluster can have the same ID and checksums, and a stranger looks like a successor.
extension RestoreChoice {
    /// The users of the last snapshot within a target.
    private struct Users {
        let place: (revision: Int64, time: Int64)
        /// Nil if the snapshot is not stored, or cannot be read.
        let version: UsersVersion?
        /// Nil if its mark is empty, or cannot be read.
        let rows: [MarkedState.Row]?

        func areSame(as other: Users) -> Bool {
            if let rows, let theirs = other.rows { return rows == theirs }
            return version != nil && version == other.version
        }
    }

    /// A line of a backup that ran beside this one, and has later users within the target. Users are recorded only with
    /// snapshots, so a backup whose snapshots fail can have the newest keys and old users.
    func neighbourWithLaterUsers(among lines: [BackupLine]) throws -> BackupLine? {
        let first: Int64 = snapshots.first?.revision ?? .max
        let others: [BackupLine] = lines.filter { $0.start != line.start && $0.isLinked && $0.lastRevision >= first }
        guard !others.isEmpty, let own = try users() else { return nil }
        return try others.last { other in
            let moments: [BackupLine.Moment] = moment.map { other.moments(at: $0.time) } ?? []
            guard moment == nil || moments.count == 1, try LineEnd(line).ranBeside(LineEnd(other)),
                let theirs = try RestoreChoice(other, upTo: lastRevision, at: moments.first).users()
            else { return false }
            return theirs.place > own.place && !theirs.areSame(as: own)
        }
    }

    /// An earlier line of another cluster. The doubt ends when this line's beginning has expired: a cluster that was
    /// only quiet would have written by then.
    func formerCluster(among lines: [BackupLine]) -> BackupLine? {
        let others: [BackupLine] = lines.filter { $0.start < line.start && !$0.snapshots.isEmpty }
        guard !others.isEmpty, let own = line.lastPosition?.clusterID, line.isWhole(of: own) else { return nil }
        return others.last { ($0.lastPosition?.clusterID ?? own) != own }
    }

    func hasUsers(asNewAs other: RestoreChoice) throws -> Bool {
        guard let theirs = try other.users() else { return true }
        return try users().map { $0.place.revision > theirs.place.revision || $0.areSame(as: theirs) } ?? false
    }

    private func users() throws -> Users? {
        guard let base = snapshots.first else { return nil }
        if let state = try markedState(after: base, lacks: { _ in }) {
            return Users(place: (state.revision, state.time), version: nil, rows: state.users)
        }
        let mark: BackupName? = line.chain.last { $0.kind == .mark && $0.link == base.link }
        return Users(
            place: (base.revision, base.time), version: try? line.open(base).header.users,
            rows: mark.flatMap { try? MarkedState(reading: line.open($0)) }?.users)
    }
}
