public import Base
internal import MartletAdmission
internal import MartletBackend
internal import MartletLeasing
internal import MartletMVCC
public import MartletMembership
internal import Platform

#if DEBUG
    package import RaftCore
#endif

/// A member's configuration. Names and defaults are those of etcd's flags.
public struct MemberConfiguration: Sendable {
    /// The member's name (`--name`).
    public var name = "default"
    /// The path of the data directory (`--data-dir`).
    public var dataDirectory = "default.etcd"
    /// The path of the WAL directory (`--wal-dir`), or nil for `member/wal` in the data directory.
    public var walDirectory: String?
    /// The URLs at which peers reach this member (`--initial-advertise-peer-urls`).
    public var peerURLs = ["http://localhost:2380"]
    /// The client URLs that the member publishes to the cluster (`--advertise-client-urls`).
    public var clientURLs = ["http://localhost:2379"]
    /// The names and peer URLs of the members that bootstrap the cluster (`--initial-cluster`). A name may repeat.
    public var initialCluster = [InitialMember(name: "default", peerURL: "http://localhost:2380")]
    /// The token that distinguishes this cluster from others at bootstrap (`--initial-cluster-token`).
    public var initialClusterToken = "etcd-cluster"
    /// A map from URLs to the same URLs with their host names resolved, so that both spellings can be compared. A URL
    /// without an entry is compared as it is.
    public var resolvedURLs: [String: String] = [:]
    /// `--initial-cluster-state existing`: the cluster that a new member joins, as reported by its members.
    public var joining: JoinedCluster?
    /// Whether `--initial-root-password-file` is set.
    package var expectsAuthentication: Bool = false
    /// Whether to refuse membership changes that would lose the quorum (`--strict-reconfig-check`).
    public var strictReconfigurationCheck = true
    /// The maximum number of learners in the cluster (`--max-learners`).
    public var learnerLimit = RaftCluster.defaultLearnerLimit

    /// `--heartbeat-interval`: the length of a raft tick.
    public var heartbeatInterval: Duration = .milliseconds(100)
    /// The election timeout (`--election-timeout`). It must be at least five heartbeat intervals.
    public var electionTimeout: Duration = .milliseconds(1000)
    /// Whether the first election may begin before an election timeout has passed (`--initial-election-tick-advance`).
    public var advancesInitialElectionTicks = true
    /// Whether raft holds a pre-vote before each election (`--pre-vote`).
    public var preVote = true
    /// The member's priority for leadership (`--leader-priority`). A leader transfers to a voter with a higher one.
    package var leaderPriority: Int16 = 0
    /// The number of election timeouts for which a voter must be healthy and caught up before it is first given
    /// leadership for its `--leader-priority`. Tests lower it.
    package var priorityWaitTimeouts: Int = 10

    /// The number of applied entries between two snapshots on disk (`--snapshot-count`).
    public var snapshotCount: UInt64 = 10_000
    /// The number of entries before a snapshot that stay in memory for slow followers (`--snapshot-catchup-entries`).
    public var snapshotCatchUpEntries: UInt64 = 5000
    /// The bytes of applied entries that trigger a snapshot before ``snapshotCount`` is reached. This also limits the
    /// entries that stay in memory for followers after a snapshot. Tests lower it.
    package var snapshotLogBytes = 128 << 20
    /// The bytes of applied entries that stay in memory even if no follower is known to need them. Tests lower it.
    package var keptLogBytes = 32 << 20
    /// The limit on the bytes of entries that are not durable in the WAL yet. Below it, the member keeps applying
    /// entries and asking the leader for more. Tests lower it.
    package var logBacklogBytes = 64 << 20
    /// The bytes of changes that may accumulate in memory while a commit of the backend is running.
    var backendBacklogBytes: Int { 2 * logBacklogBytes }
    /// The maximum bytes of entries in one message to a follower, unless it has a single entry. Tests lower it.
    package var appendMessageBytes: UInt64 = 1 << 20
    /// How much a client's read (`readSlice`) or the reads in log entries (`applySlice`) may do before they yield to
    /// other work. `ReadBudget` counts this in keys and rows. Tests lower both.
    package var readSlice = KeyValueStore.readSlice
    package var applySlice = MemberLimits.readsPerIteration
    /// The number of expired leases whose revocation may be in flight at once, or nil for the lessor's default.
    package var revocationsAtOnce: Int?
    /// The maximum number of requests that may wait in the member; see `ClientLimits.requests`. Tests lower it.
    package var maxWaitingRequests: Int = ClientLimits.requests
    /// The memory that the process may use, including the page cache of the backend file.
    package var memoryBytes: Int = 4 << 30
    /// The memory budget for clients (`--client-memory-bytes`). The limit for unfinished responses is derived from it.
    package var clientMemoryBytes: Int = ClientLimits.defaultBudget
    /// A range that needs at least this many rows from the backend file is read on another thread, as a `RangePlan`. If
    /// it is nil, the member reads all ranges itself.
    package var plannedRangeRows: Int?
    /// Whether to treat every row as missing from the page cache. Tests set it, because their disks are in memory.
    package var fetchesAllRows: Bool = false
    /// The bytes of client writes that may be proposed but not yet applied; see ``WriteBudget``. Tests lower it.
    package var writeBudgetBytes: Int = 2 << 20
    /// The numbers of WAL files and snapshot files to keep (`--max-wals`, `--max-snapshots`); 0 keeps all.
    public var maxWALs = 5
    public var maxSnapshots = 5

    /// The backend's quota (`--quota-backend-bytes`), or nil for no limit.
    public var quotaBytes: Int64? = 2_147_483_648
    /// Whether writers whose data do not grow may keep writing above the quota (`--quota-policy`). With nil they may
    /// while tenants are defined.
    package var hasReserve: Bool?
    /// The minimum extra space that `--quota-policy=reserve` allows above the quota. Each writer gets a share of it,
    /// and the shares must hold all writes that are in flight when the quota is reached. Tests lower it.
    package var smallestReserve: Int64 = 64 << 20
    /// The span of history that is kept when a nearly full store is compacted early. It lets kube-apiserver's watches
    /// resume when a member restarts. Tests shorten it.
    package var shortestHistory: Duration = .seconds(10)
    /// How long applied changes wait for a commit to the backend file once that commit is needed.
    public var backendBatchInterval: Duration = .milliseconds(100)
    /// A checkpoint, which commits applied changes to the backend file, is needed when the oldest unwritten change has
    /// this age (`--backend-batch-interval`). It is also needed when `checkpointBytes` have accumulated. The default
    /// gets changes into the file within a second, because a copy of the file serves as a backup.
    package var checkpointAge: Duration = .milliseconds(800)
    package var checkpointBytes: Int = 4 << 20
    /// The maximum number of applied changes that wait for a commit to the backend file (`--backend-batch-limit`).
    public var backendBatchLimit = 10_000
    /// `--max-request-bytes`: the largest encoded raft request.
    public var maxRequestBytes = 1_572_864
    /// The member logs a warning if applying entries takes longer than this (`--warning-apply-duration`).
    public var warningApplyDuration: Duration = .milliseconds(100)
    /// If a write takes at least this long, its response reports when the entry was appended, synced and committed.
    public var slowRequest: Duration = .milliseconds(300)
    /// Whether the response to every write, and not only to a slow one, reports when the entry was appended, synced and
    /// committed.
    public var reportsStages = false
    /// `--force-new-cluster`: the member removes all others and continues alone.
    public var forcesNewCluster = false
    /// Whether an existing cluster is upgraded to Martlet's own version (`--raise-cluster-version`). Older binaries
    /// cannot read its data afterwards.
    public var raisesClusterVersion = false
    /// Whether the operator has agreed that the keys of the v2 API are dropped.
    package var dropsV2Keys: Bool = false
    /// Whether the member clears its own NOSPACE alarm when there is space again. `--manual-nospace-disarm` turns this
    /// off.
    public var clearsNoSpaceAlarm = true
    /// `--feature-gates LeaseCheckpoint`: the leader replicates the remaining time to live of long leases.
    public var checkpointsLeases = false
    /// The interval between lease checkpoints. Tests shorten it.
    package var leaseCheckpointInterval: Duration = LessorLimits.checkpointInterval
    /// Whether lease checkpoints are stored in the backend file even below cluster version 3.6
    /// (`--feature-gates LeaseCheckpointPersist`).
    public var persistsLeaseCheckpoints = false
    /// How often the leader checks, during a downgrade, whether all members run the older binary
    /// (`--downgrade-check-time`), or nil for never.
    public var downgradeCheckInterval: Duration? = .seconds(5)
    /// `--auto-compaction-mode` and `--auto-compaction-retention`: how much history is kept; nil for all.
    public var historyRetention: HistoryRetention?
    /// The number of keys and rows that a compaction processes in one batch (`--compaction-batch-limit`). Requests wait
    /// while a batch runs.
    public var compactionSlice = KeyValueStore.compactionSlice
    /// The pause between two batches of a compaction, in which requests are served (`--compaction-sleep-interval`).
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
    /// Whether a member stops serving clients when the rolling hash of its applied writes differs from a majority's
    /// (`--quarantine-by-rolling-hash`). If false, such a difference only triggers a full comparison of the data.
    public var quarantinesByRollingHash = true
    /// `--compare-on-contact`: whether a member compares its data with the others' when a peer connects.
    public var comparesOnContact = true
    /// `--auth-token-ttl`: how long an unused simple token stays valid.
    public var tokenTimeToLive: Duration = .seconds(300)
    /// Whether to skip all syncs to disk, at the risk of losing data (`--unsafe-no-fsync`).
    public var unsafeNoSync = false
    /// Whether the WAL bypasses the page cache on file systems that suit direct I/O. `--buffered-wal` turns this off.
    package var writesLogDirectly: Bool = true
    /// The size at which a WAL segment is full; the default is etcd's. Tests lower it.
    package var logSegmentBytes: Int64 = 64_000_000
    /// How long the leader keeps its log for a follower after a snapshot has arrived there. Tests shorten it.
    package var snapshotLogRetention = SnapshotSending.logRetention
    /// The bytes of address space reserved for the backend file, which cannot grow beyond them, or nil to derive the
    /// size from the quota.
    public var backendMapCapacity: Int?
    /// The bytes that a defragmentation copies between two commits of the backend. Tests lower it.
    package var defragmentationStepBytes = 4 << 20
    /// Whether a degraded member refuses clients and transfers its leadership. The simulator turns this off to compare
    /// the two behaviours.
    package var followsHealthPolicy: Bool = true
    #if DEBUG
        /// Faults to inject, for the simulation.
        package var fault: MemberFault?
        package var raftFault: SeededFault?
    #endif

    public init() {}

    /// Returns the bytes that the reserve adds above the quota, or 0 if there is none.
    /// - Parameter byDefault: Whether there is one if `hasReserve` is nil.
    package func reserveBytes(byDefault: Bool) -> Int64 {
        guard hasReserve ?? byDefault, let quotaBytes else { return 0 }
        return min(max(quotaBytes / 4, smallestReserve), .max - quotaBytes)
    }

    /// The maximum bytes of applied entries that stay in memory for a follower that is receiving a snapshot.
    var logBytesForSnapshots: Int { max(1 << 30, memoryBytes / 4) }

    /// Returns the error with which a member refuses to serve in a cluster that has v2 keys, as etcd 3.6 does.
    /// - Returns: nil if the v2 keys may be dropped.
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

    /// The election timeout in ticks.
    public var electionTicks: Int {
        assert(electionTimeout >= heartbeatInterval * 5, "a few lost heartbeats would start an election")
        return Int(electionTimeout.inNanoseconds / heartbeatInterval.inNanoseconds)
    }

    /// The minimum time to live of a lease, in seconds: one and a half election timeouts. A shorter lease is granted
    /// this much.
    public var minimumLeaseTTL: Int64 {
        let nanoseconds = Int64(3 * electionTicks / 2) * heartbeatInterval.inNanoseconds
        return (nanoseconds + 999_999_999) / 1_000_000_000
    }

    /// Returns how long a voter must be healthy and caught up before it is given leadership for its priority. Each
    /// earlier attempt doubles the wait, up to seven times.
    func priorityWait(after attempts: Int) -> Duration { electionTimeout * (priorityWaitTimeouts << min(attempts, 7)) }

    /// The timeout of a request: 5 s and two election timeouts.
    public var requestTimeout: Duration { .seconds(5) + electionTimeout + electionTimeout }

    public var memberDirectory: String { "\(dataDirectory)/member" }
    /// The path of an empty file that records that the member has seen authentication enabled.
    package var authenticationMarkerPath: String { "\(memberDirectory)/authentication-seen" }
    package var damageMarkerPath: String { "\(dataDirectory)/\(DirectoryMarker.damage)" }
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

/// The size and time limits of a member's internal work. The limits for its clients' requests are in `ClientLimits`.
public enum MemberLimits {
    /// The bytes of leaf pages that the background check of the backend file reads in one step. A commit may have to
    /// wait for one step.
    package static let scrubStepBytes: Int = 64 << 10
    /// The maximum number of keys and rows that a compaction processes without a pause, whatever
    /// `--compaction-batch-limit` says. That many take a few milliseconds, during which the member sends no heartbeats.
    public static let compactionSlice = 10_000
    /// How long a watch creation or a lease renewal waits at a member that cannot serve it yet. After that its stream
    /// ends, and the client opens a new one.
    public static let streamHold: Duration = .seconds(60)
    /// How long a read of many keys may take, unless its client sets an earlier deadline.
    public static let longestRead: Duration = .seconds(300)
    /// The longest deadline that a client may set for a change of the membership or a leadership transfer.
    public static let membershipWait: Duration = .seconds(60)
    /// The maximum bytes of proposals that are in the log but not yet committed.
    public static let uncommittedLogBytes: UInt64 = 256 << 20
    /// The maximum bytes of entries in flight from a leader to one follower. Entries that the follower has
    /// acknowledged, or has reported as received in memory, do not count.
    package static let inflightBytes: UInt64 = 64 << 20
    /// The maximum bytes of committed entries that are applied in one batch.
    public static let appliedBytesPerReady: UInt64 = 64 << 20
    /// The NOSPACE alarm is cleared when live bytes have fallen to this percentage of the quota.
    public static let clearedQuotaPercent: Int64 = 90
    /// Space counts as scarce when usage reaches this percentage of the quota.
    package static let scarceQuotaPercent: Int64 = 80
    /// A long-running read is logged once it keeps this many bytes of the backend file from being reused.
    public static let reportedReaderBytes: Int64 = 256 << 20
    /// The minimum interval between two warnings about readers that keep pages from being reused.
    public static let readerReportInterval: Duration = .seconds(30)
    /// How long a new commit index waits for entries with which it can be written to the WAL. The wait is bounded
    /// because a member that starts without a quorum applies only what its WAL records as committed.
    package static let heldCommitIndexDuration: Duration = .milliseconds(500)
    /// The keys and rows, as `ReadBudget` counts them, that may be read in one iteration of the member's loop: about 10
    /// ms of work. Clients' reads and applied entries each get this much. Longer reads continue in later iterations.
    public static let readsPerIteration = 10_000
    /// How long a compaction waits for a large response that still needs the old history. After that the server buffers
    /// the rest of the response in memory. If it does not fit, the compaction waits until the client has been idle for
    /// this long.
    package static let pinDuration: Duration = .seconds(300)
    /// How long a client may stall a large response that blocks a compaction, while another client waits for that
    /// compaction or for a defragmentation. It replaces the longer `pinDuration`.
    package static let awaitedPinDuration: Duration = .seconds(30)
    /// When a large response blocks a compaction, its event loop is asked to buffer the rest. The loop has this long to
    /// begin, and then to request each further part.
    package static let pinRevocationTimeout: Duration = .seconds(2)
    /// The maximum number of ranges that other threads read at once. The member reads any further ranges itself.
    package static let rangePlans: Int = 64
}
