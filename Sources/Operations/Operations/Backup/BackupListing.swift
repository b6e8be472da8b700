internal import Base

/// What can be restored from a backup's directory.
package struct BackupListing {
    /// Every revision from a snapshot on, up to the end of its history or a gap.
    package struct Stretch {
        package let history: String
        package let clusterID: UInt64
        package let first: (revision: Int64, time: Int64)
        package fileprivate(set) var last: (revision: Int64, time: Int64)
        package fileprivate(set) var snapshots: Int = 1
    }

    /// Oldest first.
    package private(set) var stretches: [Stretch] = []
    /// Files that are damaged or missing.
    package private(set) var problems: [String] = []
    /// Histories whose first snapshot is not there, or not yet.
    package private(set) var withoutSnapshot: [String] = []

    /// - Parameter verifying: reads every file; otherwise only names and a few headers.
    package init(of directory: String, verifying: Bool) throws {
        for history in try BackupHistory.all(in: directory) {
            if history.snapshots.isEmpty { withoutSnapshot.append(history.name) }
            for snapshot in history.snapshots { try add(snapshot, of: history, verifying: verifying) }
        }
    }

    private mutating func add(_ snapshot: BackupHistory.Snapshot, of history: BackupHistory, verifying: Bool) throws {
        let read: (BackupFile) throws -> Void = { if verifying { try $0.read { _ in } } }
        guard let header = try header(of: snapshot.name, in: history, read) else { return }
        if let open = stretches.last, open.history == history.name, snapshot.revision <= open.last.revision {
            stretches[stretches.count - 1].snapshots += 1
            stretches[stretches.count - 1].last.time = max(open.last.time, snapshot.time)
            return
        }
        let first: (revision: Int64, time: Int64) = (snapshot.revision, snapshot.time)
        var stretch: Stretch = Stretch(
            history: history.name, clusterID: header.position.clusterID, first: first, last: first)
        let files: [ClosedRange<Int64>] = history.changes(after: snapshot.revision)
        var isDamaged: Bool = false
        for (number, range) in files.enumerated() {
            // The last two, so that there is a time if the last one is damaged.
            if verifying || number >= files.count - 2 {
                let read: (BackupFile) throws -> Void = { if verifying { _ = try StoredChanges($0) } }
                guard let found = try self.header(of: .changes(range), in: history, read) else {
                    isDamaged = true
                    break
                }
                stretch.last.time = max(stretch.last.time, found.position.time)
            }
            stretch.last.revision = range.upperBound
        }
        if !isDamaged, stretch.last.revision < history.lastRevision {
            problems.append("\(history.gap(after: stretch.last.revision))")
        }
        stretches.append(stretch)
    }

    /// Nil, with a problem noted, if the file is damaged.
    private mutating func header(
        of name: BackupName, in history: BackupHistory, _ read: (BackupFile) throws -> Void
    ) throws -> BackupHeader? {
        do {
            let file: BackupFile = try history.open(name)
            try read(file)
            return file.header
        } catch let damage as BackupDamage {
            problems.append("\(damage)")
            return nil
        }
    }
}
