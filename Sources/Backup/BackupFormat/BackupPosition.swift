/// The cluster's revision and raft index when this directory began to back it up. A later history inherits the origin
/// unless a fact shows that it is of another cluster.
package struct BackupOrigin: Equatable, Sendable {
    /// The start time of the cluster's first history; 0 in files of 0.3.0 and earlier.
    package let history: Int64
    package let revision: Int64
    package let raftIndex: UInt64

    package init(history: Int64 = 0, revision: Int64 = 0, raftIndex: UInt64 = 0) {
        self.history = history
        self.revision = revision
        self.raftIndex = raftIndex
    }

    var fields: [UInt64] { [UInt64(history), UInt64(revision), raftIndex] }

    /// Whether a restore has reset the raft index: it is below the bootstrap's three entries plus one per write.
    package var isRestored: Bool { UInt64(revision) + 2 > raftIndex }

    /// Each write takes a raft entry, so the revisions up to this one must have come from a restore.
    package var restoredRevision: Int64 { revision - Int64(clamping: raftIndex) }

    package func isRestored(since old: Self) -> Bool {
        isRestored && !old.isRestored && !old.isUnrelated && revision > old.revision
    }

    /// The verdict that the cluster's keys contradict the earlier histories: it shares no revision with them.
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
    /// The cluster answered, but may have been reverted while disconnected. The next snapshot shows its users.
    case reconnected

    package var hasAnswer: Bool { self == .answered || self == .reconnected }
    /// Whether a restore of the newest state refuses, because the users may be outdated.
    package var isInDoubt: Bool { self == .overdue || self == .reconnected }
}

/// A checksum of the users and roles. A reverted cluster reuses auth revisions, so those alone do not identify them.
package struct UsersChecksum: Equatable, Sendable {
    /// 0 in files of 0.3.0 and earlier, and before a history's first snapshot.
    let rawValue: UInt64

    package init(rawValue: UInt64 = 0) { self.rawValue = rawValue }

    /// - Parameter names: a checksum that leaves out the password hashes.
    package init(_ checksum: UInt32, names: UInt16, at version: UsersVersion) {
        rawValue = version.ordinal << 48 | UInt64(names) << 32 | UInt64(checksum)
    }

    package func belongs(to version: UsersVersion) -> Bool {
        version.isKnown && rawValue != 0 && rawValue >> 48 == version.ordinal & 0xFFFF
    }
}

/// The state of a history after one of its files, like a WAL position in PostgreSQL. Each file's header has one.
package struct BackupPosition: Equatable, Sendable {
    package var clusterID: UInt64 = 0
    package var revision: Int64 = 1
    /// Milliseconds since 1970.
    package var time: Int64 = 0
    /// Milliseconds for which backups have run in this directory, by a monotonic clock; 0 in format 1.
    package var runTime: Int64 = 0
    /// The last revision that was stored without the TTL of one of its leases, because the cluster did not answer.
    package var lacksLeasesAt: Int64 = 0
    /// A raft index that the cluster had committed. A restore resets the index, so a lower one reveals it.
    package var raftIndex: UInt64 = 0
    /// The checksums of the last revisions, the newest at the end.
    package var checksums: [UInt32] = []
    /// The running checksum of all that the history has recorded; see `ChainLink`.
    package var chain: UInt64 = 0
    /// The number of clock steps so far.
    package var steps: Int = 0
    /// A checksum of the `--encrypt-to` keys of the history; 0 if it is not encrypted.
    package var recipients: UInt32 = 0
    /// The cluster's auth revision at the last request.
    package var users: UsersVersion = UsersVersion()
    package var usersCheck: UsersCheck = .answered
    /// The checksum of the users in the last snapshot, and so in its mark file.
    package var usersChecksum: UsersChecksum = UsersChecksum()
    package var origin: BackupOrigin = BackupOrigin()
    /// Whether `origin` has the writer's verdict on the earlier histories. 0.4.0 gave none.
    package var isJudged: Bool = false
    /// The fingerprint of the fork that this timeline replaces, or 0. 0.4.0 also recorded a former host's history.
    package var predecessor: UInt64 = 0
    /// The last contacts of the histories that the writer has found in conflict with its own, or 0...0.
    package var rivals: ClosedRange<Int64> = 0...0
    /// The last disconnection: the writes up to `outageRevision` were made at unknown times after `outageTime`.
    package var outageTime: Int64 = 0
    package var outageRevision: Int64 = 0
    /// If mark or clock-step files follow the last revision, the chain checksum before them; otherwise 0.
    var beforeMarks: UInt64 = 0

    /// Whether a mark or clock-step file follows the last revision.
    package var endsWithMark: Bool { beforeMarks != 0 }

    /// The chain checksum after the last revision.
    var changesChain: UInt64 { beforeMarks == 0 ? chain : beforeMarks }

    package init() {}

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

    /// The same, but ignoring passwords: each member of etcd 3.4 salts its own hashes, and keeps them after an upgrade.
    package func contradictsUserNames(of other: BackupPosition) -> Bool {
        contradictsUsers(of: other) && usersChecksum.rawValue >> 32 != other.usersChecksum.rawValue >> 32
    }

    /// Whether both are of one cluster, and have the same checksums for the revisions that both know.
    package func agrees(with other: BackupPosition) -> Bool {
        let shared: Int64 = min(revision, other.revision)
        let ours: ArraySlice<UInt32> = checksums.dropLast(Int(clamping: revision - shared))
        let theirs: ArraySlice<UInt32> = other.checksums.dropLast(Int(clamping: other.revision - shared))
        return clusterID == other.clusterID && zip(ours.reversed(), theirs.reversed()).allSatisfy { $0 == $1 }
    }
}
