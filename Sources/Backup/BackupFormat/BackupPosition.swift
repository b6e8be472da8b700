/// The cluster's revision and raft index when a backup directory first began to record it. Restores use this origin to
/// tell whether two recordings are of the same cluster. A later recording inherits the origin, unless there is evidence
/// that it belongs to another cluster.
package struct BackupOrigin: Equatable, Sendable {
    /// The time at which the first recording of the cluster began. It is 0 in files of Martlet 0.3.0 and earlier.
    package let history: Int64
    package let revision: Int64
    package let raftIndex: UInt64

    package init(history: Int64 = 0, revision: Int64 = 0, raftIndex: UInt64 = 0) {
        self.history = history
        self.revision = revision
        self.raftIndex = raftIndex
    }

    var fields: [UInt64] { [UInt64(history), UInt64(revision), raftIndex] }

    /// Whether the cluster was restored from a snapshot, which resets the raft index. Without a restore, the index is
    /// at least the three entries of the bootstrap plus one entry per write.
    package var isRestored: Bool { UInt64(revision) + 2 > raftIndex }

    /// The revision up to which the cluster's data must have come from a restore, since each write takes a raft entry.
    package var restoredRevision: Int64 { revision - Int64(clamping: raftIndex) }

    package func isRestored(since old: Self) -> Bool {
        isRestored && !old.isRestored && !old.isUnrelated && revision > old.revision
    }

    /// A copy of this origin with revision 0. That value records that the cluster's keys contradict the earlier
    /// recordings, so the cluster shares no revision with those recordings.
    package var unrelated: Self { Self(history: history, revision: 0, raftIndex: raftIndex) }
    package var isUnrelated: Bool { history > 0 && revision == 0 }
}

/// The outcome of the last request for the cluster's auth revision.
package enum UsersCheck: UInt64, Sendable {
    case answered
    /// The request failed, perhaps because the cluster is down.
    case unanswered
    /// The request failed, although the cluster is up: it has served a later read, or rejected the backup's user.
    case overdue
    /// The cluster runs etcd 3.4, which reports no auth revision, and has had users or roles.
    case unsupported
    /// The cluster answered, but may have been rolled back while the backup was disconnected. Its users are unknown
    /// until the next snapshot.
    case reconnected

    package var hasAnswer: Bool { self == .answered || self == .reconnected }
    /// Whether the recorded users may be outdated. If so, a restore of the newest state is refused.
    package var isInDoubt: Bool { self == .overdue || self == .reconnected }
}

/// A checksum of a cluster's users and roles. The auth revision alone does not identify them, because a cluster that
/// was reverted to an earlier state uses the same auth revisions again.
package struct UsersChecksum: Equatable, Sendable {
    /// The checksum of the users, packed together with their auth revision. It is 0 in files of Martlet 0.3.0 and
    /// earlier, and until a recording has its first snapshot.
    let rawValue: UInt64

    package init(rawValue: UInt64 = 0) { self.rawValue = rawValue }

    /// Packs the checksums of the users together with the low bits of their auth revision.
    /// - Parameter names: a checksum that leaves out the password hashes.
    package init(_ checksum: UInt32, names: UInt16, at version: UsersVersion) {
        rawValue = version.ordinal << 48 | UInt64(names) << 32 | UInt64(checksum)
    }

    package func belongs(to version: UsersVersion) -> Bool {
        version.isKnown && rawValue != 0 && rawValue >> 48 == version.ordinal & 0xFFFF
    }
}

/// How far the recording of a cluster had got after one backup file, like a WAL position in PostgreSQL. Each file's
/// header has a position.
package struct BackupPosition: Equatable, Sendable {
    package var clusterID: UInt64 = 0
    package var revision: Int64 = 1
    /// The wall-clock time of this position, in milliseconds since 1970.
    package var time: Int64 = 0
    /// The total milliseconds for which backups have run in this directory, by a monotonic clock. It is 0 in files of
    /// backup format 1.
    package var runTime: Int64 = 0
    /// The last revision that was stored without the TTL of one of its leases, because the cluster did not answer.
    package var lacksLeasesAt: Int64 = 0
    /// A raft index that the cluster had committed. A restore resets the index, so a lower index later reveals a
    /// restore.
    package var raftIndex: UInt64 = 0
    /// The checksums of the last revisions, the newest at the end.
    package var checksums: [UInt32] = []
    /// A running checksum of everything that has been recorded up to this position. See `ChainLink`.
    package var chain: UInt64 = 0
    /// How many times the backup's wall clock has jumped so far.
    package var steps: Int = 0
    /// A checksum of the `--encrypt-to` keys with which the files are uploaded; 0 without encryption.
    package var recipients: UInt32 = 0
    /// The cluster's auth revision when the backup last asked for it.
    package var users: UsersVersion = UsersVersion()
    package var usersCheck: UsersCheck = .answered
    /// The checksum of the users and roles in the last snapshot.
    package var usersChecksum: UsersChecksum = UsersChecksum()
    package var origin: BackupOrigin = BackupOrigin()
    /// Whether the backup has compared a snapshot with earlier recordings to see if they are of the same cluster. The
    /// result is in `origin`. Martlet 0.4.0 made no such check.
    package var isLineageChecked: Bool = false
    /// A cloned or rolled-back backup host forks the sequence of files. This is the `Timeline.fingerprint` of the fork
    /// that this file's sequence replaces, or 0. Martlet 0.4.0 also identified a former host's recording here.
    package var predecessor: UInt64 = 0
    /// Identifies other recordings in the remote store that conflict with this one. The range spans the times at which
    /// those recordings last reached their cluster. It is 0...0 if there are none.
    package var conflicts: ClosedRange<Int64> = 0...0
    /// The start of the backup's last disconnection from the cluster. The writes up to `outageRevision` were made at
    /// unknown times after `outageTime`.
    package var outageTime: Int64 = 0
    package var outageRevision: Int64 = 0
    /// The running checksum just after the last revision, if files without writes (mark or clock-step files) have
    /// extended the checksum since. Otherwise 0.
    var beforeMarks: UInt64 = 0

    /// Whether a file without writes follows the last revision. Such a file records a snapshot, the state of the users,
    /// or a clock jump.
    package var endsWithMark: Bool { beforeMarks != 0 }

    /// The running checksum just after the last revision, ignoring later files that hold no writes.
    var changesChain: UInt64 { beforeMarks == 0 ? chain : beforeMarks }

    package init() {}

    /// Moves the position to the next revision, and mixes that revision into the running checksum `chain`.
    /// - Parameter time: when the backup received the revision.
    package mutating func advance(to revision: Int64, checksum: UInt32, at time: Int64) {
        self.revision = revision
        self.time = time
        beforeMarks = 0
        if checksums.count >= ChangeBatch.overlap { checksums.removeFirst() }
        checksums.append(checksum)
        chain = ChainLink.extend(chain, by: UInt64(revision), UInt64(time), UInt64(checksum))
    }

    /// Whether both positions have a checksum of the users for the same auth revision, and the checksums differ.
    package func contradictsUsers(of other: BackupPosition) -> Bool {
        usersChecksum != other.usersChecksum && [self, other].allSatisfy { $0.usersChecksum.belongs(to: users) }
    }

    /// Whether the positions have different names of users or roles for the same auth revision. Passwords are ignored,
    /// because each member of etcd 3.4 salts its own hashes and keeps them after an upgrade.
    package func contradictsUserNames(of other: BackupPosition) -> Bool {
        contradictsUsers(of: other) && usersChecksum.rawValue >> 32 != other.usersChecksum.rawValue >> 32
    }

    /// Whether both positions have the same cluster ID, and the same checksums for the revisions that both know.
    package func agrees(with other: BackupPosition) -> Bool {
        let shared: Int64 = min(revision, other.revision)
        let ours: ArraySlice<UInt32> = checksums.dropLast(Int(clamping: revision - shared))
        let theirs: ArraySlice<UInt32> = other.checksums.dropLast(Int(clamping: other.revision - shared))
        return clusterID == other.clusterID && zip(ours.reversed(), theirs.reversed()).allSatisfy { $0 == $1 }
    }
}
