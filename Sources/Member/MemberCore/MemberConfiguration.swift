public import Base
internal import MartletAdmission
internal import MartletLeasing
internal import MartletMVCC
public import MartletMembership
internal import Platform

#if DEBUG
    package import RaftCore
#endif

/// A member's configuration. Names and defaults are those of etcd's flags.
public struct MemberConfiguration: Sendable {
    /// `--name`.
    public var name = "default"
    /// `--data-dir`.
    public var dataDirectory = "default.etcd"
    /// `--wal-dir`; nil for `member/wal` in the data directory.
    public var walDirectory: String?
    /// `--initial-advertise-peer-urls`.
    public var peerURLs = ["http://localhost:2380"]
    /// `--advertise-client-urls`, published to the cluster.
    public var clientURLs = ["http://localhost:2379"]
    /// `--initial-cluster`: the founding members' names and peer URLs; a name may repeat.
    public var initialCluster = [FoundingMember(name: "default", peerURL: "http://localhost:2380")]
    /// `--initial-cluster-token`.
    public var initialClusterToken = "etcd-cluster"
    /// URLs with their host names resolved to addresses, so that both spellings can be compared. URLs that are not here
    /// are compared as they are.
    public var resolvedURLs: [String: String] = [:]
    /// `--initial-cluster-state existing`: the cluster that a new member joins, as reported by its members.
    public var joining: JoinedCluster?
    /// Whether `--initial-root-password-file` is set.
    package var expectsAuthentication: Bool = false
    /// `--strict-reconfig-check`.
    public var strictReconfigurationCheck = true
    /// `--max-learners`.
    public var learnerLimit = RaftCluster.defaultLearnerLimit

    /// `--heartbeat-interval`: the length of a raft tick.
    public var heartbeatInterval: Duration = .milliseconds(100)
    /// `--election-timeout`; at least five heartbeat intervals.
    public var electionTimeout: Duration = .milliseconds(1000)
    /// `--initial-election-tick-advance`.
    public var advancesInitialElectionTicks = true
    /// `--pre-vote`.
    public var preVote = true
    /// `--leader-priority`.
    package var leaderPriority: Int16 = 0
    /// The election timeouts for which a voter must be fit before the first transfer to it. Tests make them fewer.
    package var priorityWaitTimeouts: Int = 10

    /// `--snapshot-count`: applied entries between two snapshots on disk.
    public var snapshotCount: UInt64 = 10_000
    /// `--snapshot-catchup-entries`: entries kept in memory behind a snapshot for slow followers.
    public var snapshotCatchUpEntries: UInt64 = 5000
    /// Bytes of applied entries that trigger a snapshot before there are ``snapshotCount`` of them, and that stay in
    /// memory behind it for followers. Tests make it smaller.
    package var snapshotLogBytes = 128 << 20
    /// Bytes of applied entries that stay in memory though no follower is known to need them. Tests make it smaller.
    package var keptLogBytes = 32 << 20
    /// Bytes of entries that may wait for the log's disk while the member applies and asks for further ones. Tests
    /// make it smaller.
    package var logBacklogBytes = 64 << 20
    /// Bytes of changes that may wait behind a commit of the backend.
    var backendBacklogBytes: Int { 2 * logBacklogBytes }
    /// Bytes of entries in a message to a follower, if there is more than one entry. Tests make it smaller.
    package var appendMessageBytes: UInt64 = 1 << 20
    /// What a read, or the reads of an entry, may do before other work has its turn, in units of `ReadBudget`. Tests
    /// make them smaller.
    package var readSlice = KeyValueStore.readSlice
    package var applySlice = MemberLimits.readsPerIteration
    /// The revocations of expired leases that may be in progress at once; nil for the lessor's default.
    package var revocationsAtOnce: Int?
    /// See `ClientLimits.requests`. Tests make it smaller.
    package var maxWaitingRequests: Int = ClientLimits.requests
    /// The memory that the process may use, the file's cache included.
    package var memoryBytes: Int = 4 << 30
    /// `--client-memory-bytes`, from which the memory for unfinished responses follows.
    package var clientMemoryBytes: Int = ClientLimits.defaultBudget
    /// The fewest rows in the backend's file for which a range is answered with a plan; nil if the sinks take none.
    package var plannedRangeRows: Int?
    /// Whether no row counts as being in memory. For tests, whose disks are in memory.
    package var fetchesAllRows: Bool = false
    /// The bytes of changes that may be under way; see ``ChangeWindow``. Tests make it smaller.
    package var changeWindowBytes: Int = 2 << 20
    /// `--max-wals`, `--max-snapshots`: files kept; 0 for all.
    public var maxWALs = 5
    public var maxSnapshots = 5

    /// `--quota-backend-bytes`; nil for no limit.
    public var quotaBytes: Int64? = 2_147_483_648
    /// `--quota-policy=reserve`: whether writers that do not grow may go on above the quota.
    package var hasReserve: Bool = false
    /// The smallest reserve. Its parts hold all that the members have under way when they reach the quota. Tests make
    /// it smaller.
    package var smallestReserve: Int64 = 64 << 20
    /// The history that an early compaction leaves: kube-apiserver's watches resume within it when a member restarts.
    /// Tests make it shorter.
    package var shortestHistory: Duration = .seconds(10)
    /// How long applied changes wait for their commit to the backend file, once it is needed.
    public var backendBatchInterval: Duration = .milliseconds(100)
    /// `--backend-batch-interval`: the commit is needed when the oldest change has this age, or so many bytes have
    /// gathered. The default leaves it time to end within a second, because a copy of the file serves as a backup.
    package var checkpointAge: Duration = .milliseconds(800)
    package var checkpointBytes: Int = 4 << 20
    /// `--backend-batch-limit`: the maximum number of applied changes that wait for that commit.
    public var backendBatchLimit = 10_000
    /// `--max-request-bytes`: the largest encoded raft request.
    public var maxRequestBytes = 1_572_864
    /// `--warning-apply-duration`.
    public var warningApplyDuration: Duration = .milliseconds(100)
    /// Responses to changes that took at least this long contain the duration of each stage.
    public var slowRequest: Duration = .milliseconds(300)
    /// Whether all responses to changes contain them.
    public var reportsStages = false
    /// `--force-new-cluster`: the member removes all others and continues alone.
    public var forcesNewCluster = false
    /// `--raise-cluster-version`: whether an existing cluster is upgraded to Martlet's own version, after which older
    /// programs cannot read its data.
    public var raisesClusterVersion = false
    /// The operator has given up the keys of the v2 API.
    package var dropsV2Keys: Bool = false
    /// Without `--manual-nospace-disarm`: whether the member clears its own NOSPACE alarm when there is space again.
    public var clearsNoSpaceAlarm = true
    /// `--feature-gates LeaseCheckpoint`: the leader replicates the remaining time to live of long leases.
    public var checkpointsLeases = false
    /// The interval between checkpoints. Tests make it shorter.
    package var leaseCheckpointInterval: Duration = LessorLimits.checkpointInterval
    /// `--feature-gates LeaseCheckpointPersist`: checkpoints are stored in the file below cluster version 3.6, too.
    public var persistsLeaseCheckpoints = false
    /// `--downgrade-check-time`: how often the leader checks whether all members run the older program; nil for never.
    public var downgradeCheckInterval: Duration? = .seconds(5)
    /// `--auto-compaction-mode` and `--auto-compaction-retention`: how much history is kept; nil for all.
    public var historyRetention: HistoryRetention?
    /// `--compaction-batch-limit`: keys and rows that a compaction processes in one slice, while requests wait.
    public var compactionSlice = KeyValueStore.compactionSlice
    /// `--compaction-sleep-interval`: the pause between two slices, in which requests are served.
    public var compactionPause: Duration = .milliseconds(1)
    /// `--corrupt-check-time`: how often the leader compares all members' data; nil for never.
    public var corruptionCheckInterval: Duration?
    /// `--compact-hash-check-time`, with the gate CompactHashCheck: how often the leader compares the hashes that the
    /// members' compactions recorded; nil for never.
    public var compactionHashCheckInterval: Duration?
    /// `--backend-scrub-interval`: how often all pages of the backend file are verified; nil for never.
    package var scrubInterval: Duration? = .seconds(24 * 3600)
    /// `--resync-corrupt-member`: whether a member whose data are proven to differ copies another member's database.
    public var resyncsCorruptMember = false
    /// `--quarantine-by-rolling-hash`: whether a member is put into quarantine when a majority has other apply
    /// checksums; if not, its rows are compared then.
    public var quarantinesByRollingHash = true
    /// `--compare-on-contact`: whether a member compares its data with the others' when a peer connects.
    public var comparesOnContact = true
    /// `--auth-token-ttl`: how long an unused simple token stays valid.
    public var tokenTimeToLive: Duration = .seconds(300)
    /// `--unsafe-no-fsync`.
    public var unsafeNoSync = false
    /// Without `--buffered-wal`: whether the log bypasses the page cache where the file system suits that.
    package var writesLogDirectly: Bool = true
    /// Bytes after which a segment of the log is full; etcd's value. Tests make it smaller.
    package var logSegmentBytes: Int64 = 64_000_000
    /// How long the log is kept for the receiver of a snapshot after its arrival. Tests make it shorter.
    package var snapshotLogRetention = SnapshotSending.logRetention
    /// Bytes of address space reserved for the backend file, which cannot grow beyond it; nil to follow the quota.
    public var backendMapCapacity: Int?
    /// Bytes that a defragmentation copies between two commits. Tests make it smaller.
    package var defragmentationStepBytes = 4 << 20
    /// Whether a sick member refuses clients and hands over. The simulator compares with a cluster that does not.
    package var followsHealthPolicy: Bool = true
    #if DEBUG
        /// Faults to inject, for the simulation.
        package var fault: MemberFault?
        package var raftFault: SeededFault?
    #endif

    public init() {}

    /// The bytes above the quota that `--quota-policy=reserve` adds; 0 without it.
    package var reserveBytes: Int64 {
        guard hasReserve, let quotaBytes else { return 0 }
        return min(max(quotaBytes / 4, smallestReserve), .max - quotaBytes)
    }

    /// The most bytes of applied entries that stay in memory for the receiver of a snapshot.
    var logBytesForSnapshots: Int { max(1 << 30, memoryBytes / 4) }

    /// The bytes in use at which the NOSPACE alarm is raised; nil for no limit.
    package var alarmBytes: Int64? { quotaBytes.map { $0 + reserveBytes } }

    /// Why a member does not serve in a cluster with v2 keys. etcd 3.6 refuses, too.
    /// - Returns: nil if they may go.
    package func refusalOfV2Keys(at clusterVersion: SemanticVersion?) -> MemberError? {
        guard !dropsV2Keys, clusterVersion ?? ServerVersion.undecided < ServerVersion.withoutV2Requests else {
            return nil
        }
        return MemberError(
            .dataDirectory,
            "clients have stored keys of the v2 API, which Martlet would drop; run etcd with --enable-v2=false on this "
                + "directory until you have copied them to v3 from a member that has never run Martlet, and then start "
                + "with --v2-deprecation=write-only-drop-data")
    }

    /// Election timeout in ticks.
    public var electionTicks: Int {
        assert(electionTimeout >= heartbeatInterval * 5, "a few lost heartbeats would start an election")
        return Int(electionTimeout.inNanoseconds / heartbeatInterval.inNanoseconds)
    }

    /// The minimum time to live in seconds: one and a half election timeouts. Shorter leases are granted this much.
    public var minimumLeaseTTL: Int64 {
        let nanoseconds = Int64(3 * electionTicks / 2) * heartbeatInterval.inNanoseconds
        return (nanoseconds + 999_999_999) / 1_000_000_000
    }

    /// How long a voter must be fit before a transfer for its priority. Each attempt doubles it, up to seven times.
    func priorityWait(after attempts: Int) -> Duration { electionTimeout * (priorityWaitTimeouts << min(attempts, 7)) }

    /// The timeout of a request: 5 s and two election timeouts.
    public var requestTimeout: Duration { .seconds(5) + electionTimeout + electionTimeout }

    public var memberDirectory: String { "\(dataDirectory)/member" }
    /// An empty file, which says that the member has seen authentication enabled.
    package var authenticationMarkerPath: String { "\(memberDirectory)/authentication-seen" }
    /// An empty file, which says that damage has been found in the backend file. Only a new backend file ends that.
    package var damageMarkerPath: String { "\(memberDirectory)/database-damaged" }
    public var snapshotDirectory: String { "\(memberDirectory)/snap" }
    public var backendPath: String { "\(snapshotDirectory)/db" }
    public var effectiveWALDirectory: String {
        guard var directory = walDirectory else { return "\(memberDirectory)/wal" }
        while directory.count > 1, directory.hasSuffix("/") { directory.removeLast() }
        return directory
    }
}

/// A running cluster that a member is to join.
public struct JoinedCluster: Sendable, Equatable {
    public var id: ClusterID
    public var members: [ClusterMember]

    public init(id: ClusterID, members: [ClusterMember]) {
        self.id = id
        self.members = members
    }
}

/// One `name=URL` pair of `--initial-cluster`.
public struct FoundingMember: Sendable, Equatable {
    public var name: String
    public var peerURL: String

    public init(name: String, peerURL: String) {
        self.name = name
        self.peerURL = peerURL
    }
}

/// The sizes and times of a member's own work. The limits for its clients' requests are in `ClientLimits`.
public enum MemberLimits {
    /// The leaves that one step of a scrub reads from the disk. A commit may wait for that step.
    package static let scrubStepBytes: Int = 64 << 10
    /// Keys and rows that a compaction may process in one iteration, whatever `--compaction-batch-limit` says: some
    /// milliseconds, in which the member sends no heartbeats.
    public static let compactionSlice = 10_000
    /// How long the creation of a watch or the renewal of a lease waits for a member that does not serve it yet. Its
    /// stream ends then, and its client opens another one.
    public static let streamHold: Duration = .seconds(60)
    /// How long a read may wait for its slices, if its client allows that.
    public static let longestRead: Duration = .seconds(300)
    /// The longest deadline that a client may set for a change of the membership or a leadership transfer.
    public static let membershipWait: Duration = .seconds(60)
    /// Bytes of proposals that may be in the log and not committed.
    public static let uncommittedLogBytes: UInt64 = 256 << 20
    /// Bytes of entries that a leader sends to a follower beyond what that has acknowledged or has in memory.
    package static let inflightBytes: UInt64 = 64 << 20
    /// Bytes of committed entries that are applied in one batch.
    public static let appliedBytesPerReady: UInt64 = 64 << 20
    /// The NOSPACE alarm is cleared when live bytes have fallen to this percentage of the quota.
    public static let clearedQuotaPercent: Int64 = 90
    /// From this percentage of the quota on, space counts as scarce.
    package static let scarceQuotaPercent: Int64 = 80
    /// Bytes of the backend file that one reader may keep from being reused before it is logged.
    public static let reportedReaderBytes: Int64 = 256 << 20
    /// The interval between these log lines.
    public static let readerReportInterval: Duration = .seconds(30)
    /// How long a commit index waits for entries to go into the log with. A member that starts without a quorum applies
    /// no more than its log calls committed.
    package static let heldCommitIndexDuration: Duration = .milliseconds(500)
    /// The read budget of one iteration for clients, and that for applied entries, in units of `ReadBudget`: some 10 ms
    /// of work. Longer reads continue in slices in later iterations.
    public static let readsPerIteration = 10_000
    /// How long a compaction waits for a response in parts before it recalls it. One that finds no room in memory then
    /// keeps its history until its client has taken nothing for as long.
    package static let pinDuration: Duration = .seconds(300)
    /// The client's pause that ends such a response if a client waits for the compaction or for a defragmentation.
    package static let awaitedPinDuration: Duration = .seconds(30)
    /// How long a sink has to begin taking a recalled response into memory, and to ask for each further part.
    package static let recallDuration: Duration = .seconds(2)
    /// Ranges that other threads read at a time. The member reads the others itself.
    package static let rangePlans: Int = 64
}

/// The versions that this server implements.
public enum ServerVersion {
    /// The level of etcd's API.
    public static let etcd = SemanticVersion(major: 3, minor: 7, patch: 1)
    /// The first release whose backend holds the whole membership, and which has no v2 API.
    package static let withoutV2Requests = SemanticVersion(major: 3, minor: 6)
    /// What makes the data of a newer etcd readable.
    package static let downgradeAdvice: String = "run `etcdctl downgrade enable \(etcd.major).\(etcd.minor)`"
    /// The cluster version until all founding members have reported theirs.
    package static let undecided = SemanticVersion(major: 3, minor: 0)
}
