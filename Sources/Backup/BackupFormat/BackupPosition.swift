/// How far a history has come, and what shows that a cluster continues it.
package struct BackupPosition: Equatable, Sendable {
    package var clusterID: UInt64 = 0
    package var revision: Int64 = 1
    /// Milliseconds since 1970.
    package var time: Int64 = 0
    /// Milliseconds for which backups have run in the directory, by a clock that does not step; 0 in version 1.
    package var runTime: Int64 = 0
    /// The last revision that was written without the time of a lease that may have been alive.
    package var lacksLeasesAt: Int64 = 0
    /// An index that the cluster has committed.
    package var raftIndex: UInt64 = 0
    /// The checksums of the last revisions, the newest at the end.
    package var checksums: [UInt32] = []
    /// The checksum of all that the history has recorded; see `ChainLink`.
    package var chain: UInt64 = 0
    /// The number of the clock's last step.
    package var steps: Int = 0
    /// A checksum of the recipients that the history's copy is encrypted for; 0 for none.
    package var recipients: UInt32 = 0

    package init() {}

    /// - Parameter time: when the revision arrived.
    package mutating func advance(to revision: Int64, checksum: UInt32, at time: Int64) {
        (self.revision, self.time) = (revision, time)
        if checksums.count >= ChangeBatch.overlap { checksums.removeFirst() }
        checksums.append(checksum)
        chain = ChainLink.extend(chain, by: UInt64(revision), UInt64(time), UInt64(checksum))
    }

    /// Whether both are of one cluster, and have the same checksums for the revisions that both know.
    package func agrees(with other: BackupPosition) -> Bool {
        let shared: Int64 = min(revision, other.revision)
        let ours: ArraySlice<UInt32> = checksums.dropLast(Int(clamping: revision - shared))
        let theirs: ArraySlice<UInt32> = other.checksums.dropLast(Int(clamping: other.revision - shared))
        return clusterID == other.clusterID && zip(ours.reversed(), theirs.reversed()).allSatisfy { $0 == $1 }
    }
}
