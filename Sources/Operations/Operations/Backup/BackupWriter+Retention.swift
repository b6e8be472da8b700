internal import MartletPlatformLinux
internal import Platform

extension BackupWriter {
    /// Removes what no restore to `horizon` or later needs: all that precedes the newest snapshot up to that time.
    /// That snapshot is read first; if it is damaged, the one before it takes its place.
    /// - Parameter interrupt: called often; it throws to stop the work.
    /// - Returns: the number of removed files, and the damaged snapshots.
    package func removeExpired(
        before horizon: Int64, interrupt: () throws -> Void = {}
    ) throws -> (removed: Int, damaged: [BackupDamage]) {
        let histories: [BackupHistory] = try BackupHistory.all(in: directory)
        var damaged: [BackupDamage] = []
        for (number, history) in histories.enumerated().reversed() {
            for (place, base) in history.snapshots.enumerated().reversed() where base.time <= horizon {
                // Snapshots go first: an interrupted removal leaves none whose changes are missing. The file that ends
                // with the snapshot's revision stays, because a restart may continue from it.
                let expired: [String] =
                    histories[..<number].flatMap { $0.paths($0.snapshots, $0.changes) }
                    + history.paths(
                        history.snapshots[..<place], history.changes.filter { $0.upperBound < base.revision })
                if expired.isEmpty { return (0, damaged) }
                do { try history.open(base.name).read { _ in try interrupt() } } catch let damage as BackupDamage {
                    damaged.append(damage)
                    continue
                }
                for path in expired {
                    try interrupt()
                    try LinuxDisk().remove(path)
                }
                // One that has somebody else's files stays.
                for old in histories[..<number] { try? LinuxDisk().remove(old.path) }
                return (expired.count, damaged)
            }
        }
        return (0, damaged)
    }
}

extension BackupHistory {
    fileprivate func paths(_ snapshots: some Sequence<Snapshot>, _ changes: [ClosedRange<Int64>]) -> [String] {
        snapshots.map { path(of: $0.name) } + changes.map { path(of: .changes($0)) }
    }
}
