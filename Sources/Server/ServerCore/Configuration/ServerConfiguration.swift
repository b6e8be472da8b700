package import Base

/// The operator's settings from flags, environment or configuration file, with etcd's names and defaults.
package struct ServerConfiguration: Sendable, Equatable {
    // MARK: Member

    package var name = "default"
    /// Empty means `<name>.etcd`; see `resolvedDataDirectory`.
    package var dataDirectory = ""
    /// Empty means inside the data directory.
    package var walDirectory = ""
    package var snapshotCount: UInt64 = 10_000
    package var heartbeatMilliseconds: UInt64 = 100
    package var electionMilliseconds: UInt64 = 1_000
    package var initialElectionTickAdvance = true
    package var listenPeerURLs: [ServerURL] = []
    package var listenClientURLs: [ServerURL] = []
    /// Files kept; 0 keeps all.
    package var maxSnapshots: UInt64 = 5
    package var maxWALs: UInt64 = 5
    /// 0 is 2 GiB, negative is none.
    package var quotaBackendBytes: Int64 = 0
    /// 0: by what has gathered.
    package var backendBatchInterval = Duration.zero
    /// 0 is 10,000.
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
    /// `name=URL` pairs, comma separated; empty means this member alone with its advertised peer URLs.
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
    /// Validity in years of certificates generated at the start.
    package var selfSignedCertificateYears: UInt64 = 1
    /// For clients and peers; empty is the library's choice.
    package var cipherSuites: [String] = []
    package var tlsMinimumVersion = "TLS1.2"
    /// Empty is the newest.
    package var tlsMaximumVersion = ""

    // MARK: Auth

    /// See ``TokenOptions``.
    package var initialRootPasswordFile: String = ""
    package var authToken = "simple"
    /// Of simple tokens, in seconds; 0 is 300.
    package var authTokenTTL: UInt64 = 300
    package var bcryptCost: UInt64 = 10

    // MARK: Access, monitoring, logging, safety

    package var corsOrigins: [String] = []
    package var hostWhitelist: [String] = []
    /// Empty: HTTP requests are served at the gRPC addresses.
    package var listenClientHTTPURLs: [ServerURL] = []
    package var servesHTTPApart: Bool { !listenClientHTTPURLs.isEmpty }
    package var grpcGateway = true
    package var enablesConsole: Bool = false
    package var listenMetricsURLs: [ServerURL] = []
    /// `extensive` adds how long calls take; anything else is `basic`, as in etcd.
    package var metricsSecurity: SecurityOptions = SecurityOptions()
    /// `extensive` adds how long calls take; anything else is `basic`, as in etcd.
    package var metrics = "basic"
    package var peerGRPC = false
    package var clientMemoryBytes: UInt64 = 512 << 20
    package var logOutputs = ["default"]
    package var logLevel = "info"
    /// `--debug` of etcd 3.4: as `--log-level=debug`.
    package var logsDebug = false
    package var logFormat = "json"
    /// Empty for none.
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
    /// As in etcd, zero and negative values disable the check.
    package var downgradeCheckTime: Duration = .seconds(5)
    /// `alarm` or `reserve`.
    package var quotaPolicy: String = "alarm"
    package var manualNoSpaceDisarm = false
    package var bufferedWAL: Bool = false
    /// Negative values count as 0.
    package var maxLearners: Int64 = 1
    /// Within the range of `Int16`, as which it travels.
    package var leaderPriority: Int64 = 0
    /// 0 is 5000.
    package var snapshotCatchUpEntries: UInt64 = 5000
    package var autoCompactionMode = "periodic"
    /// See `historyRetention`.
    package var autoCompactionRetention = "0"
    /// 0 selects the member's default; the same applies to the next one.
    package var compactionBatchLimit: Int64 = 0
    package var compactionSleepInterval = Duration.zero
    /// 0 is 10 minutes.
    package var watchProgressNotifyInterval = Duration.zero
    /// 0 is no limit.
    package var snapshotSendBytesPerSecond: UInt64 = 0

    // MARK: Comparing the members' data

    package var featureGates = FeatureGates()
    /// Gates enabled by the flags that they were before etcd 3.6.
    package var gatesByFormerFlag: Set<FeatureGates.Gate> = []
    package func isOn(_ gate: FeatureGates.Gate) -> Bool { featureGates.isOn(gate) || gatesByFormerFlag.contains(gate) }

    /// 0 is never.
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

    /// The founding members; if none are given, only this one with its advertised peer URLs. Empty if they will be
    /// discovered.
    package var resolvedInitialCluster: String {
        if explicit.contains("initial-cluster") { return initialCluster }
        if discovery.isUsed { return "" }
        // A member that keeps the default name keeps the default cluster too, as with etcd.
        guard name != "default" else { return "default=http://localhost:2380" }
        return initialAdvertisePeerURLs.map { "\(name)=\($0)" }.joined(separator: ",")
    }
}
