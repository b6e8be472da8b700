internal import MartletBackupFormat

// A later history may be a stranger's that has taken over the prefix. Without common checksums, its keys must tell.
extension RestoreChoice {
    /// The earlier timelines and replicas that neither an origin nor checksums tie to `head`.
    var unproven: [LineEnd] { get throws { try earlier.filter { try !head.isTied(to: $0) } + presumed } }

    /// Refuses unless the snapshot at `path` descends from the first cluster in the backup.
    /// - Parameter source: the timeline that the snapshot is from.
    func checkAncestry(of path: String, from source: BackupLine, interrupt: () throws -> Void) throws {
        for other in presumed {
            let line = source.isSame(as: other.line) ? head.line : other.line
            let found = try Ancestry(of: path, from: line, interrupt: interrupt)
            // Without a readable snapshot, nothing shows that the keys are the same.
            let isUnknown = line.isLinked && line.hadSnapshot && other.revision > 1 && !found.hasReadSnapshot
            guard found.isContradicted || isUnknown else { continue }
            throw RestoreRefusal(Self.severalClusters, offering: [other, head])
        }
        let lines = earlier + [try LineEnd(head.line)]
        // Histories of 0.3.0 and earlier have no origin, and are refused only for a contradiction.
        var needsAncestor = head.position?.origin.history ?? 0 > 0
        var hasKeys = false
        for (index, other) in earlier.enumerated() {
            if try head.isTied(to: other) {
                needsAncestor = false
                continue
            }
            let restores = try lines.filter { try $0.succession(of: other) == .branches }
            let fork = restores.map { $0.position?.origin.restoredRevision ?? 0 }.min()
            // A restore abandons the clusters after its source, such as one that came back empty.
            if fork != nil, !needsAncestor { continue }
            let found = try Ancestry(of: path, from: other.line, fork: fork, interrupt: interrupt)
            if found.isRelated || replicas.contains(where: { $0.line.isSame(as: other.line) }) { needsAncestor = false }
            hasKeys = hasKeys || (other.line.hadSnapshot && !found.isEmpty)
            // The next history of the same cluster may still have a write in common.
            let next = lines[index + 1]
            let isStranger = try needsAncestor && hasKeys && !next.hasPredecessor(other) && !next.isTied(to: other)
            // A history's own snapshot says nothing about another that merely begins at its last revision.
            let isCircular = source.isSame(as: other.line) && head.position?.origin.revision == other.revision
            guard found.isContradicted || isStranger || (isCircular && head.revision > other.revision) else { continue }
            let reason = "\(Self.severalClusters): the keys do not show that \(head.line.name) continues "
            throw RestoreRefusal(reason + other.line.name, offering: earlier + [head])
        }
    }
}
