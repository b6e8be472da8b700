public import Base
public import MartletAdmission
public import MartletBackend
public import MartletIntegrity
package import MartletUsage

/// A member's metrics and status at one moment: the source of `/metrics`, `/version`, `/health` and of `Status`.
///
/// This is a copy, and does not change afterwards. Counters run from the start of the process.
public struct MemberStatistics: Sendable {
    // MARK: Identity and membership

    public var clusterID = ClusterID(0)
    /// The identity of the cluster, or nil until the members have agreed on one.
    package var clusterIdentity: ClusterIdentity?
    /// The members that have another identity than this one, ordered by ID.
    package var foreignMembers: [(member: MemberID, identity: ClusterIdentity)] = []
    public var memberID = MemberID.none
    public var name = ""
    public var isLearner = false
    /// All members of the cluster, ordered by ID.
    public var members: [Member] = []
    /// The lowest version that all members support, such as `3.7.0`; empty until it has been decided.
    public var clusterVersion = ""
    /// The version of the backend's schema, such as `3.7.0`; empty while unknown.
    public var storageVersion = ""
    /// Whether a downgrade to the previous minor version is in progress.
    public var isDowngrading = false

    // MARK: Consensus

    /// Checksums of what the latest intervals of the log wrote to the store. They must be equal on every member.
    public var applyChecksums: [ApplyChecksum.Interval] = []
    /// For each other member, the last entry up to which the checksums of its applied writes matched this member's. The
    /// list is ordered by ID.
    public var applyChecksumsAgreed: [(member: MemberID, through: LogIndex)] = []
    /// The number of times that the checksums of applied writes were compared with another member's.
    public var applyChecksumComparisons: UInt64 = 0
    /// Members whose state diverged from this one's, ordered by ID.
    public var divergences: [Divergence] = []
    /// The number of times since the start that another member's data were found to differ from this one's.
    public var divergencesFound: UInt64 = 0
    public var term = Term.zero
    /// The ID of the leader, or `.none` while no leader is known.
    public var leader = MemberID.none
    /// For how long no leader has been known; nil while there is one, and if there has been none since the start.
    public var timeWithoutLeader: Duration?
    public var committedIndex = LogIndex.zero
    public var appliedIndex = LogIndex.zero
    /// On a leader, the last entry that each member is known to store, ordered by ID.
    public var matches: [(member: MemberID, index: LogIndex)] = []
    /// On a leader, how long committed entries wait until each learner has stored them, ordered by ID. On a learner,
    /// how long the entries that it knows to be committed wait until it has applied them.
    package var learnerLags: [(learner: MemberID, lag: Duration)] = []
    public var proposalsPending = 0
    public var proposalsFailed: UInt64 = 0
    /// The number of requests that were refused because of a limit, by cause.
    public var refusals: [RefusalCause: UInt64] = [:]
    /// How long writes have waited because too many writes were in flight, in seconds. Writes that did not wait are
    /// left out.
    public var changeWaits: Histogram = Histogram(from: 0.001, doubling: 14)
    public var leaderChanges: UInt64 = 0
    public var readIndexesFailed: UInt64 = 0
    public var readIndexesSlow: UInt64 = 0
    /// The numbers of reads with a staleness limit that were answered at once, answered after a read index, and
    /// refused.
    public var boundedReadsAtOnce: UInt64 = 0
    public var boundedReadsAfterRound: UInt64 = 0
    public var boundedReadsRefused: UInt64 = 0
    /// The number of heartbeats that were sent late because the leader was busy.
    public var heartbeatsFailed: UInt64 = 0

    /// The number of learners that this member has promoted. `refusedPromotions` counts the refusals by error text, in
    /// order of first occurrence.
    public var learnerPromotions: UInt64 = 0
    public var refusedPromotions: [(reason: String, count: UInt64)] = []
    /// Whether a leader's snapshot is being installed.
    public var isInstallingSnapshot = false
    /// Whether a write is waiting for space on the disk.
    public var isDiskFull = false
    /// How long the current write to the WAL or to the backend has been running, whichever is longer.
    public var diskStall: Duration = .zero
    /// The bytes of entries and changes that wait in memory for the disk.
    public var diskBacklogBytes = 0
    /// Whether clients are refused because the disk is stalled or full.
    public var refusesForDisk = false
    /// Whether entries have waited for a quorum for three election timeouts, although a leader is known.
    public var isCommitStalled = false
    /// The number of leadership transfers that this member began because it was slow.
    public var slowLeaderTransfers: UInt64 = 0
    /// The number of leadership transfers that this member began because another member has a higher priority.
    package var priorityTransfers: UInt64 = 0
    /// The values of `--leader-priority` and `--max-learners`.
    package var leaderPriority: Int16 = 0
    package var learnerLimit: Int = 0

    // MARK: Network

    /// The traffic to and from the peers. The owner of the transport fills it in, not the member.
    public var network = NetworkStatistics()

    // MARK: Store

    public var revision: Int64 = 1
    /// The revision of the last compaction, or −1 if the store was never compacted.
    public var compactRevision: Int64 = -1
    public var keys = 0
    /// The size of the backend file, and the part of it that is in use, in bytes.
    public var databaseSize: Int64 = 0
    public var databaseSizeInUse: Int64 = 0
    /// The quota in force, in bytes; 0 when there is none.
    public var quota: Int64 = 0
    package var reserve: ReserveStatistics = ReserveStatistics()
    /// What each tenant uses. The figures about watches are zero, because the event loops count them.
    package var tenants: TenantReport = TenantReport()
    /// The number of open readers of the backend file at its last commit.
    public var openReadTransactions = 0
    public var puts: UInt64 = 0
    public var deletes: UInt64 = 0
    public var ranges: UInt64 = 0
    /// The number of transactions that made more than one change.
    public var txns: UInt64 = 0
    /// The total bytes of the key-value pairs that have been put so far.
    public var putBytes: UInt64 = 0
    public var compactedKeys: UInt64 = 0
    /// The time of the last compaction in seconds since 1970, or 0 if there has been none since the start.
    public var lastCompaction: Double = 0
    /// The auth revision, which counts the changes to users, roles and permissions.
    public var authRevision: UInt64 = 0
    package var isAuthEnabled: Bool = false
    /// Whether authentication has been enabled at any time since the start.
    package var hasSeenAuthentication: Bool = false
    /// Whether authentication is off although the settings name a password for root.
    package var lacksAuthentication: Bool = false
    /// The raised alarms of all members, ordered by kind and member.
    public var alarms: [Alarm] = []
    public var slowApplies: UInt64 = 0
    /// The reason why this member serves no clients because of its data, for example that they differ from the other
    /// members'. It is nil if there is none.
    public var quarantine: String?
    /// Whether damage has been found in the backend file.
    package var isDamaged: Bool = false
    /// The number of comparisons of the members' data that this member has started.
    public var corruptionChecks: UInt64 = 0

    // MARK: Leases

    public var leases = LeaseMetrics()

    // MARK: Durations, in seconds unless named otherwise

    public var walFsync = Histogram(from: 0.001, doubling: 14)
    public var walWrite = Histogram(from: 0.001, doubling: 14)
    public var walBytes: UInt64 = 0
    public var backendCommit = Histogram(from: 0.001, doubling: 14)
    public var snapshotSave = Histogram(from: 0.001, doubling: 14)
    /// The durations of syncing a snapshot file, in seconds.
    public var snapshotSync = Histogram(from: 0.001, doubling: 14)
    /// The durations of defragmentations, in seconds.
    public var defragmentation = Histogram(from: 0.1, doubling: 13)
    public var hashKV = Histogram(from: 0.01, doubling: 15)
    /// The durations of compactions, in milliseconds.
    public var compactionTotal = Histogram(from: 100, doubling: 14)
    /// The durations of applying committed requests, by request name (`Put`, `Txn`, …), in order of first use.
    public var applies: [Labelled] = []

    public init() {}

    public var isLeader: Bool { leader != .none && leader == memberID }
    public var hasLeader: Bool { leader != .none }

    /// Durations of one kind of operation with one outcome.
    public struct Labelled: Sendable {
        public var operation: String
        public var success: Bool
        public var durations: Histogram

        public init(operation: String, success: Bool, durations: Histogram) {
            self.operation = operation
            self.success = success
            self.durations = durations
        }
    }

    /// Counts of lease events since the start of the process.
    public struct LeaseMetrics: Sendable {
        public var granted: UInt64 = 0
        public var revoked: UInt64 = 0
        /// The number of renewals while this member was the leader.
        public var renewed: UInt64 = 0
        public var expired: UInt64 = 0
        /// The time to live of the granted leases, in seconds.
        public var grantedTTL = Histogram(from: 1, doubling: 24)

        public init() {}
    }

    /// One entry of the member list.
    public struct Member: Sendable, Equatable {
        public var id: MemberID
        /// The member's name, which is empty until the member has published its attributes.
        public var name: String
        public var peerURLs: [String]
        public var clientURLs: [String]
        public var isLearner: Bool

        public init(id: MemberID, name: String, peerURLs: [String], clientURLs: [String], isLearner: Bool) {
            self.id = id
            self.name = name
            self.peerURLs = peerURLs
            self.clientURLs = clientURLs
            self.isLearner = isLearner
        }
    }

    /// A raised alarm.
    public struct Alarm: Sendable, Hashable {
        public var member: MemberID
        public var kind: Kind

        public init(member: MemberID, kind: Kind) {
            self.member = member
            self.kind = kind
        }

        /// The number of etcd's `AlarmType`; numbers that etcd does not define can be stored, too.
        public struct Kind: Sendable, Hashable {
            public let rawValue: Int32
            public init(rawValue: Int32) { self.rawValue = rawValue }
            public static let noSpace = Kind(rawValue: 1)
            public static let corrupt = Kind(rawValue: 2)
            /// The alarm's name as in etcd's API: `NOSPACE`, `CORRUPT`, or the number of an unknown kind.
            public var name: String {
                switch self {
                case .noSpace: "NOSPACE"
                case .corrupt: "CORRUPT"
                default: String(rawValue)
                }
            }
        }
    }
}
