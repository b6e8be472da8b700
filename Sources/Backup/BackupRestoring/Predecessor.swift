package import MartletBackupFormat

/// The timeline that a backup continues after its host was moved or reverted. The backup records it, because the files
/// and revisions that show this expire. The rules are in docs/formats/backup.md.
package struct Predecessor: Equatable, Sendable {
    /// The history that continues it.
    package let successor: Int64
    package let fingerprint: UInt64
    /// Its end, if the timelines have no revision in common: the cluster must still show that it has the last write.
    package let unprovenEnd: BackupPosition?

    /// Nil unless `own` replaces the latest of the other hosts' timelines that did not begin after it.
    package init?(of own: LineEnd, among foreign: [LineEnd]) throws {
        let earlier = foreign.filter { $0.line.start <= own.line.start }
        guard let other = earlier.max(by: { ($0.line.start, $0.time) < ($1.line.start, $1.time) }),
            let end = other.position, try own.succession(of: other) != nil
        else { return nil }
        // Only the files at a fork show that the other backup had ended by then.
        let hasFork = other.line.chain.contains { $0.link?.before == own.line.chain.first?.link?.before }
        guard hasFork || other.line.start < own.line.start else { return nil }
        (successor, fingerprint) = (own.line.start, other.line.fingerprint)
        unprovenEnd = try own.isTied(to: other) ? nil : end
    }
}

extension BackupLine {
    /// It changes when the timeline's backup writes a file or reaches its cluster again.
    package var fingerprint: UInt64 { ChainLink.extend(chain.last?.link?.after ?? 0, by: UInt64(confirmedTime)) }
}
