public import Base
public import MartletAdmission
public import MartletBackend
public import MartletIntegrity

/// A member's metrics and status at one moment: the source of `/metrics`, `/version`, `/health` and of `Status`.
///
/// A plain copy, made in an iteration of the member. Counters run from the start of the process.
public struct MemberStatistics: Sendable {
    // MARK: Identity and membership

    public var clusterID = ClusterID(0)
    public var memberID = MemberID.none
    public var name = ""
    public var isLearner = false
    /// All members of the cluster, ordered by ID.
    public var members: [Member] = []
    /// The lowest version that all members support, such as `3.7.0`; empty until it has been decided.
    public var clusterVersion = ""
    /// The version of the backend's schema, such as `3.7.0`; empty while unknown.
    public var storageVersion = ""
    /// A downgrade to the minor version below is in progress.
    public var isDowngrading = false

    // MARK: Consensus

    /// Apply checksums of the last windows of the log, which must be equal on every member.
    public var effects: [ApplyChecksum.Window] = []
    /// The last entry up to which each other member was found to have the same checksums, ordered by ID.
    public var effectsAgreed: [(member: MemberID, through: LogIndex)] = []
    /// The number of comparisons with another member's windows.
    public var effectsComparisons: UInt64 = 0
    /// Members whose state diverged from this one's, ordered by ID.
    public var divergences: [Divergence] = []
    /// The number of divergences found since the start.
    public var divergencesFound: UInt64 = 0
    public var term = Term.zero
    /// `.none` while no leader is known.
    public var leader = MemberID.none
    /// For how long no leader has been known; nil while there is one, and if there has been none since the start.
    public var timeWithoutLeader: Duration?
    public var committedIndex = LogIndex.zero
    public var appliedIndex = LogIndex.zero
    /// On a leader, the last entry that each member is known to store, ordered by ID.
    public var matches: [(member: MemberID, index: LogIndex)] = []
    public var proposalsPending = 0
    public var proposalsFailed: UInt64 = 0
    /// Requests that a limit has refused.
    public var refusals: [RefusalCause: UInt64] = [:]
    /// How long changes have waited for the window, in seconds; those that did not wait are left out.
    public var changeWaits: Histogram = Histogram(from: 0.001, doubling: 14)
    public var leaderChanges: UInt64 = 0
    public var readIndexesFailed: UInt64 = 0
    public var readIndexesSlow: UInt64 = 0
    /// Reads with a staleness limit: answered at once, after a confirmation, and refused.
    public var boundedReadsAtOnce: UInt64 = 0
    public var boundedReadsAfterRound: UInt64 = 0
    public var boundedReadsRefused: UInt64 = 0
    /// Heartbeats that were sent late because the leader was busy.
    public var heartbeatsFailed: UInt64 = 0

    /// Learners that this member has promoted, and refused promotions by error text, in order of first occurrence.
    public var learnerPromotions: UInt64 = 0
    public var refusedPromotions: [(reason: String, count: UInt64)] = []
    /// Whether a leader's snapshot is being installed.
    public var isInstallingSnapshot = false
    /// A write waits for space on the disk.
    public var isDiskFull = false
    /// How long the current write of the log or of the backend has run, whichever is longer.
    public var diskStall: Duration = .zero
    /// Bytes of entries and changes that wait in memory for the disk.
    public var diskBacklogBytes = 0
    /// Whether clients are refused because the disk is stalled or full.
    public var refusesForDisk = false
    /// Whether entries have waited for a quorum for three election timeouts, although a leader is known.
    public var isCommitStalled = false
    /// Leadership transfers begun because this member was slow.
    public var slowLeaderTransfers: UInt64 = 0
    /// Those begun because another member has a higher priority.
    package var priorityTransfers: UInt64 = 0
    /// `--leader-priority` and `--max-learners`.
    package var leaderPriority: Int16 = 0
    package var learnerLimit: Int = 0

    // MARK: Network

    /// Filled in by the owner of the transport.
    public var network = NetworkStatistics()

    // MARK: Store

    public var revision: Int64 = 1
    /// −1 when the store was never compacted.
    public var compactRevision: Int64 = -1
    public var keys = 0
    /// Sizes in bytes.
    public var databaseSize: Int64 = 0
    public var databaseSizeInUse: Int64 = 0
    /// The quota in force, in bytes; 0 when there is none.
    public var quota: Int64 = 0
    package var reserve: ReserveStatistics = ReserveStatistics()
    /// At the backend's last commit.
    public var openReadTransactions = 0
    public var puts: UInt64 = 0
    public var deletes: UInt64 = 0
    public var ranges: UInt64 = 0
    /// Transactions with more than one change.
    public var txns: UInt64 = 0
    /// Bytes of all stored key-value pairs put so far.
    public var putBytes: UInt64 = 0
    public var compactedKeys: UInt64 = 0
    /// Seconds since 1970 of the last compaction; 0 when there was none since the start.
    public var lastCompaction: Double = 0
    /// Changes of users, roles and permissions.
    public var authRevision: UInt64 = 0
    package var isAuthEnabled: Bool = false
    /// Whether authentication has been enabled at any time since the start.
    package var hasSeenAuthentication: Bool = false
    /// Whether the settings name a password for root, and authentication is off all the same.
    package var lacksAuthentication: Bool = false
    /// Whether root exists, and can log in only with a certificate.
    package var rootTakesNoPassword: Bool = false
    /// Alarms that are raised, of any member, ordered by kind and member.
    public var alarms: [Alarm] = []
    public var slowApplies: UInt64 = 0
    /// Why this member is in quarantine and serves no clients: its data are proven to differ from the others'. Nil if
    /// it is not.
    public var quarantine: String?
    /// Whether damage has been found in the backend file.
    package var isDamaged: Bool = false
    /// Comparisons of the members' data that this member has started.
    public var corruptionChecks: UInt64 = 0

    // MARK: Leases

    public var leases = LeaseMetrics()

    // MARK: Durations, in seconds unless named otherwise

    public var walFsync = Histogram(from: 0.001, doubling: 14)
    public var walWrite = Histogram(from: 0.001, doubling: 14)
    public var walBytes: UInt64 = 0
    public var backendCommit = Histogram(from: 0.001, doubling: 14)
    public var snapshotSave = Histogram(from: 0.001, doubling: 14)
    /// Syncing a snapshot file.
    public var snapshotSync = Histogram(from: 0.001, doubling: 14)
    /// Seconds for each defragmentation.
    public var defragmentation = Histogram(from: 0.1, doubling: 13)
    public var hashKV = Histogram(from: 0.01, doubling: 15)
    /// Milliseconds.
    public var compactionTotal = Histogram(from: 100, doubling: 14)
    /// Applying one committed request, by its name (`Put`, `Txn`, …), in order of first use.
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
        /// Renewals while this member was the leader.
        public var renewed: UInt64 = 0
        public var expired: UInt64 = 0
        /// Seconds.
        public var grantedTTL = Histogram(from: 1, doubling: 24)

        public init() {}
    }

    /// One entry of the member list.
    public struct Member: Sendable, Equatable {
        public var id: MemberID
        /// Empty until the member has published its attributes.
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
            /// As in etcd's API: `NOSPACE`, `CORRUPT`, or the number.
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
