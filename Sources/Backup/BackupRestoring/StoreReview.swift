package import MartletBackupFormat

/// What a running backup makes of the other timelines in its store. It chooses as a restore from the store does.
package struct StoreReview {
    /// The timelines that a restore would take instead of this backup's, or that would make it refuse.
    package private(set) var rivals: [BackupLine] = []
    /// The value for `BackupPosition.rivals`.
    package private(set) var rivalContacts: ClosedRange<Int64> = 0...0
    /// The fingerprint of the fork that this backup's timeline replaces. The files that show this expire.
    package private(set) var predecessor: UInt64?
    /// The same cluster's histories that `--keep` no longer needs, and that no running backup expires itself.
    package private(set) var expired: [BackupLine] = []

    /// - Parameter keep: `--keep` in milliseconds; nil while the store lacks a verified snapshot of this backup.
    package init(of local: [BackupLine], among foreign: [BackupLine], keep: Int64?) throws {
        guard let newest = local.last, !foreign.isEmpty else { return }
        let own = try LineEnd(newest)
        let others = try foreign.map(LineEnd.init).filter { $0.position != nil }
        let ends = try (others + local.map(LineEnd.init)).sorted { $0.line.start < $1.line.start }
        let current = try LineEnd.current(among: ends).filter {
            try $0.revision > own.revision || !own.isReplica(of: $0)
        }
        rivals = current.map(\.line)
        // Expiry hides neither another cluster ID nor a fork. A rival's earlier histories are rivals too.
        let twins = current.filter {
            $0.position?.clusterID == own.position?.clusterID && $0.line.start != newest.start
        }
        let origins = Set(twins.map(\.origin.history)).subtracting([own.origin.history])
        let contacts = (twins + ends.filter { origins.contains($0.origin.history) }).map(\.line.lastContact)
        rivalContacts = (contacts.min() ?? 0)...(contacts.max() ?? 0)
        if let fork = others.filter({ $0.line.start == newest.start }).max(by: { $0.time < $1.time }),
            fork.line.chain.contains(where: { $0.link?.before == newest.chain.first?.link?.before }),
            try own.succession(of: fork) != nil
        {
            predecessor = fork.line.fingerprint
        }
        guard rivals.isEmpty, var left = keep else { return }
        // `--keep` counts only the time in which a backup has recorded, by a clock that was not set.
        var horizon = newest.lastContact
        for line in ends.map(\.line).sorted(by: { $0.lastContact > $1.lastContact }) where left > 0 {
            let first = line.steps.last?.to ?? line.firstTime
            let last = min(horizon, line.lastContact)
            if first < last {
                horizon = max(first, last - left)
                left -= last - first
            }
        }
        // The histories of one directory have one origin. Writers up to 0.3.0 have no heartbeat to show their end.
        let living = others.filter {
            $0.line.heartbeats.last.map { $0.time >= horizon || $0.isFresh(at: horizon) } ?? true
        }
        let outdated = try own.outdated(among: ends, before: horizon).filter { old in
            !living.contains { $0.origin.history == old.origin.history }
        }
        // The forks of a history share files, so they go together or not at all.
        let staying = local + foreign.filter { line in !outdated.contains { $0.line.isSame(as: line) } }
        expired = foreign.filter { line in !staying.contains { $0.start == line.start } }
    }
}
