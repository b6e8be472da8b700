internal import Base
package import MartletBackupFormat

/// Lists the ranges of revisions that a backup can restore, and the problems that it finds in the backup's files.
package struct BackupListing {
    /// A range of revisions that can all be restored: from a snapshot up to the last recorded write, or up to a gap.
    package struct RestorableRange {
        /// The value of `--history` that selects this range's files for a restore.
        package let history: String
        package let clusterID: UInt64
        package let first: (revision: Int64, time: Int64)
        package fileprivate(set) var last: (revision: Int64, time: Int64)
        package fileprivate(set) var snapshots: Int = 1
    }

    /// The restorable ranges, grouped by the recording that they belong to, oldest first.
    package private(set) var stretches: [RestorableRange] = []
    /// Messages about damaged or missing files, and about why the newest state does not restore.
    package private(set) var problems: [String] = []
    /// The names of the recordings whose first snapshot is missing or not finished yet.
    package private(set) var withoutSnapshot: [String] = []
    package private(set) var steps: [ClockStep] = []
    /// Whether a running backup has removed a snapshot while this listing was being made.
    private var isOvertaken: Bool = false

    /// Examines the backup at `location`.
    /// - Parameters:
    ///   - verifying: whether to read every file. Otherwise only the names and a few headers are read.
    ///   - horizon: missing files are not reported for recordings that had ended by this time.
    package init(of location: BackupLocation, verifying: Bool, horizon: Int64 = 0) throws {
        try self.init(once: location, verifying: verifying, horizon)
        // A running backup has removed every listed snapshot as expired meanwhile, so list again.
        if stretches.isEmpty, isOvertaken { self = try BackupListing(once: location, verifying: verifying, horizon) }
    }

    /// Returns a message for each loss of files that can be seen from file names alone. This needs no decryption key.
    /// - Parameter horizon: recordings that have ended by this time are left out.
    package static func missingFiles(in lines: [Timeline], horizon: Int64) -> [String] {
        var missing: [String] = []
        for (index, line) in lines.enumerated() where line.lastContact > horizon {
            let others = lines[..<index].filter { $0.start == line.start }
            if let first = line.chain.first, !others.contains(where: { $0.chain.first == first }),
                let before = others.last(where: { $0.lastRevision <= first.firstRevision }),
                // A gap is no loss if the files before it are a fork with its own heartbeat file (a backup's sign of
                // life). Such a fork is kept when the files after it expire.
                !(before.heartbeats.dropLast().contains(where: before.has) && !line.snapshots.isEmpty)
            {
                missing.append("\(line.gap(after: before.lastRevision))")
            }
            guard let beat = line.heartbeats.last, beat.stored > 0 else { continue }
            let history = lines.filter { $0.start == line.start }
            if history.allSatisfy({ $0.lastRevision < beat.stored }) {
                missing.append("the changes up to revision \(beat.stored) are missing in \(line.path)")
            }
            // `beat.base` identifies the oldest snapshot that the backup was keeping. If the file that marks its
            // position is gone too, the snapshot may simply have expired since.
            let mark = line.chain.first { $0.link?.after == beat.base }
            let hasBase = history.flatMap(\.snapshots).contains { snapshot in
                mark.map { $0.link == snapshot.link || snapshot.time <= $0.time } ?? true
            }
            if beat.base != 0, !hasBase { missing.append("the oldest snapshot is missing in \(line.path)") }
        }
        return missing
    }

    private init(once location: BackupLocation, verifying: Bool, _ horizon: Int64) throws {
        let lines: [Timeline] = try location.timelines()
        // A listing of the store is not atomic, so a loss counts only if a second listing shows it too.
        if case let missing = Self.missingFiles(in: lines, horizon: horizon), !missing.isEmpty {
            for loss in Self.missingFiles(in: try location.timelines(), horizon: horizon) where missing.contains(loss) {
                note(loss)
            }
        }
        for (index, listed) in lines.enumerated() {
            for file in listed.afterLostMarks { note("\(listed.path): a mark or a step is missing before \(file)") }
            let others: [Timeline] = lines[..<index].filter { $0.start == listed.start }
            if others.isEmpty, lines.allSatisfy({ $0.start != listed.start || $0.snapshots.isEmpty }) {
                withoutSnapshot.append(listed.history)
            }
            steps += listed.steps.filter { !steps.contains($0) }
            var line = listed
            var found: [RestorableRange] = []
            for snapshot in listed.snapshots { try add(snapshot, of: &line, to: &found, verifying: verifying) }
            stretches += found
            if verifying { try verifyRemainingFiles(of: listed) }
        }
        if verifying, !stretches.isEmpty, let reason = try Self.obstacle(toNewestAt: location) {
            note("the newest state is in doubt: \(reason)")
        }
    }

    /// Returns why the newest state does not restore, or nil if it does. The store is listed again, because reading all
    /// files may have taken hours.
    private static func obstacle(toNewestAt location: BackupLocation) throws -> String? {
        do {
            let choice = try RestoreChoice.make(.newest, named: nil, at: location) { _ in }.choice
            _ = try choice.restore({ _ in }, load: { _ in }, replay: { _ in })
            return choice.sources[0].revision < choice.head.revision
                ? "\(choice.head.line.path) lacks its snapshot" : nil
        } catch let refusal as RestoreRefusal {
            return "\(refusal)"
        }
    }

    /// Verifies the files that `add` does not read: the writes before the first snapshot, and the small files that
    /// record snapshots' users or clock jumps.
    private mutating func verifyRemainingFiles(of line: Timeline) throws {
        let first: Int64 = line.snapshots.first?.revision ?? .max
        for file in line.chain where file.kind != .snapshot && (file.kind != .changes || file.revision <= first) {
            do {
                let opened: BackupFile = try line.open(file)
                if file.kind == .mark { _ = try MarkedState(reading: opened) } else { try opened.read { _ in } }
            } catch let damage as BackupDamage {
                // A missing file is no problem here: a running backup may have merged it, or removed it as expired.
                if !damage.isMissing { note("\(damage)") }
            }
        }
    }

    /// Whether a running backup has removed `snapshot` since the files of `line` were listed.
    private mutating func hasExpired(_ snapshot: BackupName, of line: Timeline) throws -> Bool {
        let isGone: Bool = try Set(line.storedPaths(of: snapshot)).isDisjoint(with: line.location.store.list())
        isOvertaken = isOvertaken || isGone
        return isGone
    }

    /// Records a problem unless it is known already. Forks of a backup share files, so a problem can be found several
    /// times.
    private mutating func note(_ problem: String) { if !problems.contains(problem) { problems.append(problem) } }

    private mutating func add(
        _ snapshot: BackupName, of line: inout Timeline, to found: inout [RestorableRange], verifying: Bool
    ) throws {
        let header: BackupHeader
        do {
            let file: BackupFile = try line.open(snapshot)
            if verifying { try file.read { _ in } }
            header = file.header
        } catch let damage as BackupDamage {
            if damage.isMissing, try hasExpired(snapshot, of: line) { return }
            return note("\(damage)")
        }
        if let open = found.last, snapshot.revision <= open.last.revision {
            found[found.count - 1].snapshots += 1
            if snapshot.revision == open.last.revision { found[found.count - 1].last.time = snapshot.time }
            return
        }
        let first: (revision: Int64, time: Int64) = (snapshot.revision, snapshot.time)
        var stretch: RestorableRange = RestorableRange(
            history: line.name, clusterID: header.position.clusterID, first: first, last: first)
        // Without verification, only the last two files of writes are opened. The second to last supplies the end time
        // if the last is damaged.
        if !verifying, let skipped = line.changes(after: snapshot.revision).dropLast(2).last {
            stretch.last.revision = skipped.revision
        }
        do {
            try line.forEachFile(after: stretch.last.revision) { file in
                if verifying { try StoredChanges.read(file) { _ in } }
                stretch.last = (file.header.position.revision, file.header.position.time)
                return true
            }
        } catch let damage as BackupDamage {
            // The files of writes after a snapshot expire together with it, so they are not reported as damaged if it
            // has expired.
            if try hasExpired(snapshot, of: line) { return }
            note("\(damage)")
        }
        found.append(stretch)
    }
}
