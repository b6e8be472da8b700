/// Where a cluster stood when a directory first recorded it. A later history inherits it once its first
/// snapshot has proven to be of the same cluster.
package struct BackupOrigin: Equatable, Sendable {
    /// The first of these histories; 0 in files of 0.3.0 and earlier.
    package let history: Int64
    package let revision: Int64
    package let raftIndex: UInt64

    package init(history: Int64 = 0, revision: Int64 = 0, raftIndex: UInt64 = 0) {
        (self.history, self.revision, self.raftIndex) = (history, revision, raftIndex)
    }

    var fields: [UInt64] { [UInt64(history), UInt64(revision), raftIndex] }

    /// A bootstrap takes at least three raft entries and each revision one more, so only a restore leaves fewer.
    package var isRestored: Bool { UInt64(revision) + 2 > raftIndex }

    /// Each write takes a raft entry, so at least the revisions up to this one came from a restore.
    package var restoredRevision: Int64 { revision - Int64(clamping: raftIndex) }

    package func isRestored(since old: Self) -> Bool { isRestored && !old.isRestored && revision > old.revision }
}

/// The outcome of the last request for the cluster's auth revision.
package enum UsersCheck: UInt64, Sendable {
    case answered
    /// No answer, and the cluster may be lost.
    case unanswered
    /// No answer, although the cluster has served a later read.
    case overdue
    /// etcd 3.4 has no auth revision, and has had users or roles.
    case unsupported
    /// Answered after a reconnection that may hide a revert. Only a snapshot can show that the users are the same.
    case reconnected

    package var hasAnswer: Bool { self == .answered || self == .reconnected }
    /// The newest state does not restore.
    package var isInDoubt: Bool { self == .overdue || self == .reconnected }
}

/// Tells apart the users and roles of one auth revision, which a cluster counts again after a revert.
package struct UsersChecksum: Equatable, Sendable {
    /// 0 in files of 0.3.0 and earlier, and before a history's first snapshot.
    let rawValue: UInt64

    package init(rawValue: UInt64 = 0) { self.rawValue = rawValue }

    package init(_ checksum: UInt32, at version: UsersVersion) { rawValue = version.ordinal << 32 | UInt64(checksum) }

    package func belongs(to version: UsersVersion) -> Bool { version.isKnown && rawValue >> 32 == version.ordinal }
}

/// The state of a history at the end of one of its files.
package struct BackupPosition: Equatable, Sendable {
    package var clusterID: UInt64 = 0
    package var revision: Int64 = 1
    /// Milliseconds since 1970.
    package var time: Int64 = 0
    /// Milliseconds for which backups have run in the directory, by a clock that does not step; 0 in version 1.
    package var runTime: Int64 = 0
    /// The last revision that was stored without the TTL of one of its leases, because the cluster did not answer.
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
    /// The cluster's auth revision, when it was last asked.
    package var users: UsersVersion = UsersVersion()
    package var usersCheck: UsersCheck = .answered
    /// That of the last mark with users. Snapshots do not store it.
    package var usersChecksum: UsersChecksum = UsersChecksum()
    package var origin: BackupOrigin = BackupOrigin()
    /// The fingerprint of the line that this one was seen to continue, or 0.
    package var predecessor: UInt64 = 0
    /// The last outage of the backup: the writes up to `outageRevision` were made at unknown times after `outageTime`.
    package var outageTime: Int64 = 0
    package var outageRevision: Int64 = 0
    /// After marks and steps, the chain checksum before the first of them; otherwise 0.
    var beforeMarks: UInt64 = 0

    /// Whether a mark or a step follows the last revision.
    package var endsWithMark: Bool { beforeMarks != 0 }

    /// The chain checksum after the last revision.
    var changesChain: UInt64 { beforeMarks == 0 ? chain : beforeMarks }

    package init() {}

    /// - Parameter time: when the revision arrived.
    package mutating func advance(to revision: Int64, checksum: UInt32, at time: Int64) {
        (self.revision, self.time, beforeMarks) = (revision, time, 0)
        if checksums.count >= ChangeBatch.overlap { checksums.removeFirst() }
        checksums.append(checksum)
        chain = ChainLink.extend(chain, by: UInt64(revision), UInt64(time), UInt64(checksum))
    }

    /// Whether both have marked the users of one auth revision, and these differ.
    package func contradictsUsers(of other: BackupPosition) -> Bool {
        usersChecksum != other.usersChecksum && [self, other].allSatisfy { $0.usersChecksum.belongs(to: users) }
    }

    /// Whether both are of one cluster, and have the same checksums for the revisions that both know.
    package func agrees(with other: BackupPosition) -> Bool {
        let shared: Int64 = min(revision, other.revision)
        let ours: ArraySlice<UInt32> = checksums.dropLast(Int(clamping: revision - shared))
        let theirs: ArraySlice<UInt32> = other.checksums.dropLast(Int(clamping: other.revision - shared))
        return clusterID == other.clusterID && zip(ours.reversed(), theirs.reversed()).allSatisfy { $0 == $1 }
    }
}
