package import Base

/// The operator's settings from flags, environment or configuration file, with etcd's names and defaults.
package struct ServerConfiguration: Sendable, Equatable {
    // MARK: Member

    package var name = "default"
    /// The data directory. If it is empty, `resolvedDataDirectory` uses `<name>.etcd`.
    package var dataDirectory = ""
    /// The directory of the WAL. If it is empty, the WAL is inside the data directory.
    package var walDirectory = ""
    package var snapshotCount: UInt64 = 10_000
    package var heartbeatMilliseconds: UInt64 = 100
    package var electionMilliseconds: UInt64 = 1_000
    package var initialElectionTickAdvance = true
    package var listenPeerURLs: [ServerURL] = []
    package var listenClientURLs: [ServerURL] = []
    /// The number of snapshot files to keep, or 0 to keep all.
    package var maxSnapshots: UInt64 = 5
    package var maxWALs: UInt64 = 5
    /// The backend's quota in bytes. 0 selects 2 GiB, and a negative value disables the quota.
    package var quotaBackendBytes: Int64 = 0
    /// The longest time that a change waits for a commit of the backend. 0 selects the default, which is under a
    /// second.
    package var backendBatchInterval = Duration.zero
    /// The number of changes after which the backend is committed. 0 selects 10,000.
    package var backendBatchLimit: Int64 = 0
    package var maxTxnOperations: UInt64 = 128
    package var maxRequestBytes: UInt64 = 1_572_864
    package var maxConcurrentStreams: UInt64 = 4_294_967_295
    package var keepaliveMinTime = Duration.seconds(5)
    package var keepaliveInterval = Duration.seconds(7_200)
    package var keepaliveTimeout = Duration.seconds(20)
    package var socketReusePort = false
    package var socketReuseAddress = false

    // MARK: Cluster

    package var initialAdvertisePeerURLs: [ServerURL] = []
    /// The initial members as comma-separated `name=URL` pairs. The default is this member alone, with its advertised
    /// peer URLs.
    package var initialCluster = ""
    package var initialClusterState = "new"
    package var initialClusterToken = "etcd-cluster"
    package var discovery = DiscoveryConfiguration()
    package var discoveryFallback = "exit"
    package var advertiseClientURLs: [ServerURL] = []
    package var strictReconfigCheck = true
    package var preVote = true

    // MARK: Security

    package var clientSecurity = SecurityOptions()
    package var peerSecurity = SecurityOptions()
    /// The validity in years of the self-signed certificates that are generated at the start.
    package var selfSignedCertificateYears: UInt64 = 1
    /// The TLS cipher suites for clients and peers. An empty list leaves the choice to the TLS library.
    package var cipherSuites: [String] = []
    package var tlsMinimumVersion = "TLS1.2"
    /// The highest TLS version to use. An empty string selects the newest.
    package var tlsMaximumVersion = ""

    // MARK: Auth

    /// The file with root's initial password, or empty for none. See ``InitialRoot``.
    package var initialRootPasswordFile: String = ""
    package var authToken = "simple"
    /// The time to live in seconds of simple tokens, and of JWTs without a `ttl` option. 0 selects 300.
    package var authTokenTTL: UInt64 = 300
    package var bcryptCost: UInt64 = 10

    // MARK: Access, monitoring, logging, safety

    package var corsOrigins: [String] = []
    package var hostWhitelist: [String] = []
    /// The URLs that serve only HTTP. If the list is empty, HTTP requests are served at the gRPC addresses.
    package var listenClientHTTPURLs: [ServerURL] = []
    package var servesHTTPApart: Bool { !listenClientHTTPURLs.isEmpty }
    package var grpcGateway = true
    package var enablesConsole: Bool = false
    package var listenMetricsURLs: [ServerURL] = []
    /// The TLS settings for the metrics URLs.
    package var metricsSecurity: SecurityOptions = SecurityOptions()
    /// `extensive` adds how long calls take; anything else is `basic`, as in etcd.
    package var metrics = "basic"
    package var peerGRPC = false
    package var clientMemoryBytes: UInt64 = 512 << 20
    package var logOutputs = ["default"]
    package var logLevel = "info"
    /// The `--debug` flag of etcd 3.4, which has the same effect as `--log-level=debug`.
    package var logsDebug = false
    package var logFormat = "json"
    /// The path of the audit log, or empty to write none.
    package var auditLogPath = ""
    package var enableLogRotation = false
    package var logRotation = #"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#
    package var enablePprof = false
    package var tracing = TracingOptions()
    package var warningUnaryRequestDuration = Duration.milliseconds(300)
    package var warningApplyDuration = Duration.milliseconds(100)
    package var unsafeNoFsync = false
    package var forceNewCluster = false
    package var raiseClusterVersion = false
    package var v2Deprecation: String = "write-only"
    /// How often the leader checks whether a downgrade is complete. As in etcd, zero and negative values disable the
    /// check.
    package var downgradeCheckTime: Duration = .seconds(5)
    /// The value of `--quota-policy`: `auto`, `alarm` or `reserve`.
    package var quotaPolicy: String = "auto"
    package var manualNoSpaceDisarm = false
    package var bufferedWAL: Bool = false
    /// The most learners that the cluster may have. Negative values count as 0.
    package var maxLearners: Int64 = 1
    /// This member's priority for leadership. It must fit an `Int16`, because it is sent to peers as one.
    package var leaderPriority: Int64 = 0
    /// The number of entries kept after a snapshot for lagging followers. 0 selects 5000.
    package var snapshotCatchUpEntries: UInt64 = 5000
    package var autoCompactionMode = "periodic"
    /// The history that automatic compaction keeps, as the flag's text. `historyRetention` parses it.
    package var autoCompactionRetention = "0"
    /// The batch size of a compaction. For this setting and for `compactionSleepInterval`, 0 selects the member's
    /// default.
    package var compactionBatchLimit: Int64 = 0
    package var compactionSleepInterval = Duration.zero
    /// The interval between progress notifications of watches. 0 selects 10 minutes.
    package var watchProgressNotifyInterval = Duration.zero
    /// The rate limit for sending snapshots, or 0 for no limit.
    package var snapshotSendBytesPerSecond: UInt64 = 0

    // MARK: Comparing the members' data

    package var featureGates = FeatureGates()
    /// The feature gates that were enabled through the separate flags that etcd had for them before 3.6.
    package var gatesByFormerFlag: Set<FeatureGates.Gate> = []
    package func isOn(_ gate: FeatureGates.Gate) -> Bool { featureGates.isOn(gate) || gatesByFormerFlag.contains(gate) }

    /// The interval of the periodic corruption check, or 0 to disable it.
    package var corruptCheckTime = Duration.zero
    package var compactHashCheckTime = Duration.seconds(60)
    package var resyncCorruptMember = false
    package var insecureDatabaseTransfer = false
    package var quarantineByRollingHash = true
    package var backendScrubInterval: Duration = .seconds(24 * 3600)
    package var compareOnContact = true

    package var checksDataAtStart: Bool { isOn(.initialCorruptCheck) }
    package var checksCompactions: Bool { isOn(.compactHashCheck) }

    /// The source address for connections to other members: the first advertised address that belongs to an interface.
    /// nil lets the system choose.
    package var peerSourceHost: String? {
        guard isOn(.setMemberLocalAddress) else { return nil }
        return initialAdvertisePeerURLs.first {
            IPAddress.isValid($0.host) && !$0.isLoopback && $0.host != "0.0.0.0" && $0.host != "::"
        }?.host
    }

    /// The names of settings given by flag, variable or file; all others have their defaults.
    package var explicit: Set<String> = []

    package init() {}

    package var resolvedDataDirectory: String { dataDirectory.isEmpty ? "\(name).etcd" : dataDirectory }

    /// The initial members. If none are given, this member is the only one, with its advertised peer URLs. The string
    /// is empty if the members will be discovered.
    package var resolvedInitialCluster: String {
        if explicit.contains("initial-cluster") { return initialCluster }
        if discovery.isUsed { return "" }
        // A member that keeps the default name keeps the default cluster too, as with etcd.
        guard name != "default" else { return "default=http://localhost:2380" }
        return initialAdvertisePeerURLs.map { "\(name)=\($0)" }.joined(separator: ",")
    }
}
