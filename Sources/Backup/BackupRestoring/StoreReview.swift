package import MartletBackupFormat

/// Compares a running backup's own files with those of other backups in its remote store, to find conflicting and
/// expired recordings. It uses the rules by which a restore chooses among recordings.
package struct StoreReview {
    /// The other recordings that a restore would prefer to this backup's, or that would make a restore refuse to
    /// choose.
    package private(set) var conflicts: [Timeline] = []
    /// The range of the times at which the conflicting backups last reached their cluster. This backup saves it in
    /// `BackupPosition.conflicts`.
    package private(set) var conflictingContacts: ClosedRange<Int64> = 0...0
    /// Identifies a fork of this backup's recording that its own files supersede, as after a rollback of the host. The
    /// backup saves this value, because the files that prove the relation expire.
    package private(set) var predecessor: UInt64?
    /// The recordings of the same cluster that `--keep` no longer needs, and that no running backup will remove itself.
    package private(set) var expired: [Timeline] = []

    /// Compares this backup's newest files, from `local`, with the files of other backups in `foreign`.
    /// - Parameter keep: `--keep` in milliseconds; nil while the store lacks a verified snapshot of this backup.
    package init(of local: [Timeline], among foreign: [Timeline], keep: Int64?) throws {
        guard let newest = local.last, !foreign.isEmpty else { return }
        let own = try TimelineEnd(newest)
        let others = try foreign.map(TimelineEnd.init).filter { $0.position != nil }
        let ends = try (others + local.map(TimelineEnd.init)).sorted { $0.line.start < $1.line.start }
        let current = try TimelineEnd.current(among: ends).filter {
            try $0.revision > own.revision || !own.isReplica(of: $0)
        }
        conflicts = current.map(\.line)
        // Only conflicts with separate recordings of the same cluster ID are saved, since other conflicts stay visible
        // after files expire. The earlier recordings of each conflicting backup are included.
        let twins = current.filter {
            $0.position?.clusterID == own.position?.clusterID && $0.line.start != newest.start
        }
        let origins = Set(twins.map(\.origin.history)).subtracting([own.origin.history])
        let contacts = (twins + ends.filter { origins.contains($0.origin.history) }).map(\.line.lastContact)
        conflictingContacts = (contacts.min() ?? 0)...(contacts.max() ?? 0)
        if let fork = others.filter({ $0.line.start == newest.start }).max(by: { $0.time < $1.time }),
            fork.line.chain.contains(where: { $0.link?.before == newest.chain.first?.link?.before }),
            try own.succession(of: fork) != nil
        {
            predecessor = fork.line.fingerprint
        }
        guard conflicts.isEmpty, var left = keep else { return }
        // `--keep` counts only the time in which a backup was running. In each recording, only the time since the last
        // clock jump counts.
        var horizon = newest.lastContact
        for line in ends.map(\.line).sorted(by: { $0.lastContact > $1.lastContact }) where left > 0 {
            let first = line.steps.last?.to ?? line.firstTime
            let last = min(horizon, line.lastContact)
            if first < last {
                horizon = max(first, last - left)
                left -= last - first
            }
        }
        // The recordings of one directory share an origin, so one that is still live keeps them all from expiring.
        // Recordings of releases up to 0.3.0 count as live, because they have no heartbeat file that could show their
        // end.
        let living = others.filter {
            $0.line.heartbeats.last.map { $0.time >= horizon || $0.isFresh(at: horizon) } ?? true
        }
        let outdated = try own.outdated(among: ends, before: horizon).filter { old in
            !living.contains { $0.origin.history == old.origin.history }
        }
        // Forks of one recording share files, so they are removed together or not at all.
        let staying = local + foreign.filter { line in !outdated.contains { $0.line.isSame(as: line) } }
        expired = foreign.filter { line in !staying.contains { $0.start == line.start } }
    }
}
