package import MartletBackupFormat

/// A running backup's comparison of its own timeline with those of other backups in its remote store. It finds
/// conflicts and expired histories, by the same rules by which a restore chooses a timeline.
package struct StoreReview {
    /// The timelines that a restore would take instead of this backup's, or that would make it refuse.
    package private(set) var conflicts: [Timeline] = []
    /// The range of the times at which the conflicting histories last reached their cluster. The backup records it in
    /// `BackupPosition.conflicts`.
    package private(set) var conflictingContacts: ClosedRange<Int64> = 0...0
    /// The fingerprint of the fork that this backup's timeline replaces. The backup records it, because the files that
    /// show the replacement expire.
    package private(set) var predecessor: UInt64?
    /// The histories of the same cluster that `--keep` no longer needs, and that no running backup will remove itself.
    package private(set) var expired: [Timeline] = []

    /// Compares the newest timeline in `local` with the timelines in `foreign`.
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
        // A conflict with another cluster ID or with a fork stays visible after files expire, so only the other
        // conflicts are recorded. They include the earlier histories of each conflicting one.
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
        // `--keep` counts only the time in which a backup was recording, and in each history only the time since its
        // last clock step.
        var horizon = newest.lastContact
        for line in ends.map(\.line).sorted(by: { $0.lastContact > $1.lastContact }) where left > 0 {
            let first = line.steps.last?.to ?? line.firstTime
            let last = min(horizon, line.lastContact)
            if first < last {
                horizon = max(first, last - left)
                left -= last - first
            }
        }
        // The histories of one directory share an origin, so one live history keeps them all. Releases up to 0.3.0
        // write no heartbeat that could show their end, and count as live.
        let living = others.filter {
            $0.line.heartbeats.last.map { $0.time >= horizon || $0.isFresh(at: horizon) } ?? true
        }
        let outdated = try own.outdated(among: ends, before: horizon).filter { old in
            !living.contains { $0.origin.history == old.origin.history }
        }
        // The forks of a history share files, so they are removed together or not at all.
        let staying = local + foreign.filter { line in !outdated.contains { $0.line.isSame(as: line) } }
        expired = foreign.filter { line in !staying.contains { $0.start == line.start } }
    }
}
