package import MartletBackupFormat

// It removes only objects that it has a receipt for, and lines that have forked from its own histories and expired. A
// file is never removed because the directory lacks it: only if the store has a merged file that repeats it, or a
// snapshot that `Retention` has accepted.
extension CopyState {
    /// The objects to remove, in order.
    /// - Parameter local: the directory's files.
    package func needless(before base: Retention.Base?, local: [BackupLine]) -> [String] {
        let present: Set<String> = Set(
            local.flatMap { line in line.files.flatMap(line.storedPaths) }.map { $0 + suffix })
        let gone: [String] = (objects ?? [:]).keys.filter { receipts[$0] != nil && !present.contains($0) }
        let foreign: [BackupLine] = foreignLines(forksOnly: true)
        if gone.isEmpty, foreign.isEmpty { return [] }
        let own: [BackupLine] = BackupLine.all((objects ?? [:]).keys.filter { receipts[$0] != nil }, at: location)
        // Only a sound snapshot replaces anything.
        let accepted: Retention.Base? = base.flatMap { base in
            own.contains { $0.start == base.history && $0.storedPaths(of: base.snapshot).contains(where: has) }
                ? base : nil
        }
        var paths: [String] = accepted?.expired(among: own) ?? []
        for line in own {
            let wholes: [BackupName] = local.filter { $0.start == line.start }.flatMap(\.chain)
            for part in line.superseded + line.chain where part.kind == .changes {
                guard let object = line.storedPaths(of: part).first, !present.contains(object),
                    let whole = wholes.first(where: { $0.holds(part.firstRevision) && $0.holds(part.revision) }),
                    whole != part, line.storedPaths(of: whole).contains(where: has)
                else { continue }
                paths += line.storedPaths(of: part)
            }
        }
        var kept: Set<String> = present
        for line in foreign {
            // A clock that has stepped back must not make the line look older.
            let end: Int64 = line.steps.reduce(line.endTime) { $0 + max(0, $1.from - $1.to) }
            guard let accepted, line.start <= accepted.history, end < accepted.snapshot.time else {
                kept.formUnion((line.snapshots + line.chain).flatMap(line.storedPaths))
                continue
            }
            paths += line.files.flatMap(line.storedPaths).filter { receipts[$0] == nil }
        }
        return paths.filter { kept.insert($0).inserted }
    }
}
