package import MartletBackupFormat

// What other directories have sent to the same store.
extension CopyState {
    /// The lines in the store that end with another directory's file.
    /// - Parameter forksOnly: leaves out the histories in which this directory has no part.
    package func foreignLines(forksOnly: Bool = false) -> [BackupLine] {
        let paths: [String] = Array((objects ?? [:]).keys)
        var starts: Set<Int64?> = Set(paths.filter { receipts[$0] == nil }.map(BackupName.history(of:)))
        if starts.isEmpty { return [] }
        let own: Set<Int64?> = Set(receipts.keys.map(BackupName.history(of:)))
        if forksOnly { starts.formIntersection(own) }
        if starts.isEmpty { return [] }
        // Without reading, another directory's offshoot in an own history has to count as a fork.
        let lines: [BackupLine] = BackupLine.all(
            paths.filter { starts.contains(BackupName.history(of: $0)) }, at: location
        ) { start, last in !own.contains(start) || receipts["\(BackupName.history(start))/\(last)\(suffix)"] != nil }
        return lines.filter { line in
            guard let last = line.chain.last ?? line.snapshots.last else { return false }
            return line.storedPaths(of: last).allSatisfy { receipts[$0] == nil }
        }
    }

    /// The foreign lines that a restore would prefer to the directory's newest, because that has recorded nothing since
    /// they began: the future that a revert has lost, or the history of a stand-in. A snapshot shows that it goes on.
    package func hiding(_ newest: BackupLine, among foreign: [BackupLine]) -> [BackupLine] {
        foreign.filter { other in
            guard other.start == newest.start else {
                return max(other.start, other.firstTime) > max(newest.start, newest.endTime)
            }
            // Where it has merged or expired the shared files, only the revisions show it.
            return other.chain.contains { $0.link?.after == newest.chain.last?.link?.after }
                || (other.lastRevision > newest.lastRevision && other.endTime > newest.endTime)
        }
    }

    /// The foreign lines of another cluster that overlap the directory's newest in time, so that a restore cannot
    /// choose. The cluster's ID alone does not tell: it is the same wherever the peer URLs and the token are.
    /// - Parameter head: a revision that the cluster had not passed when the store was listed.
    package func strangers(beside newest: BackupLine, among foreign: [BackupLine], head: Int64) -> [BackupLine] {
        guard let cluster = newest.lastPosition?.clusterID else { return [] }
        return foreign.filter { other in
            guard other.start != newest.start, other.isLinked, other.start <= newest.endTime,
                max(other.start, other.endTime) >= max(newest.start, newest.firstTime),
                let snapshot = other.snapshots.last,
                // Its host was reverted, and has gone on with another line.
                !foreign.contains(where: { $0.start == other.start && $0.endTime > other.endTime })
            else { return false }
            if other.lastRevision > head { return true }
            if let header = try? other.open(snapshot).header {
                if header.position.clusterID != cluster { return true }
                let shared: Int64 = min(newest.lastRevision, other.lastRevision)
                if let ours = try? newest.position(at: shared), let theirs = try? other.position(at: shared),
                    !ours.checksums.isEmpty, !theirs.checksums.isEmpty
                {
                    return !ours.agrees(with: theirs)
                }
            }
            // The files are encrypted, or share no revision. One cluster has about the same revision at the same time.
            let (end, margin): (Int64, Int64) = (other.endTime, 120_000)
            let least: Int64? = newest.chain.last { $0.time < end - margin }?.revision
            let most: Int64? = newest.chain.first { $0.time > end + margin }?.revision
            return other.lastRevision < least ?? 0 || other.lastRevision > most ?? .max
        }
    }
}
