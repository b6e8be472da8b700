package import MartletBackupFormat

// What other directories have sent to the same store.
extension CopyState {
    /// The lines in the store that end with another directory's file.
    /// - Parameter forksOnly: leaves out the histories in which this directory has no part.
    package func foreignLines(forksOnly: Bool = false) -> [BackupLine] {
        func folder(_ path: String) -> Substring { path.prefix { $0 != "/" } }
        let paths: [String] = Array((objects ?? [:]).keys)
        var folders: Set<Substring> = Set(paths.filter { receipts[$0] == nil }.map(folder))
        if forksOnly, !folders.isEmpty { folders.formIntersection(receipts.keys.map(folder)) }
        if folders.isEmpty { return [] }
        return BackupLine.all(paths.filter { folders.contains(folder($0)) }, at: location).filter { line in
            guard let last = line.chain.last ?? line.snapshots.last else { return false }
            return line.storedPaths(of: last).allSatisfy { receipts[$0] == nil }
        }
    }

    /// The foreign lines that a restore would prefer to the directory's newest, because that has recorded nothing since
    /// they began: the future that a revert has lost, or the history of a stand-in. A snapshot shows that it goes on.
    package func hiding(_ newest: BackupLine) -> [BackupLine] {
        foreignLines().filter { other in
            guard other.start == newest.start else {
                return max(other.start, other.firstTime) > max(newest.start, newest.endTime)
            }
            // Where it has merged or expired the shared files, only the revisions show it.
            return other.chain.contains { $0.link?.after == newest.chain.last?.link?.after }
                || (other.lastRevision > newest.lastRevision && other.endTime > newest.endTime)
        }
    }
}
