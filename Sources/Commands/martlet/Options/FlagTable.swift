internal import Base
internal import MartletServerCore

/// Every flag of etcd 3.7, grouped by the headings of the help text. Unsupported flags are included to distinguish them
/// from typing errors.
package enum FlagTable {
    package static let sections: [FlagSection] = [
        member, cluster, security, auth, monitoring, logging, tracing, feature, unsafety, own,
    ]

    package static let all: [Flag] = sections.flatMap(\.flags)

    /// Settings that only a configuration file can contain; the names are only used in errors.
    private static let fileOnly: [Flag] = [
        .text(
            "discovery-server-name", "", \.discovery.serverName,
            fileKey: "discovery-config.client.secure.server-name", ""),
        .list(
            "client-cert-allowed-cn", "", \.clientSecurity.allowedCNs, kind: .allowList,
            fileKey: "client-transport-security.allowed-cn", ""),
    ]

    /// All settings that can be given as a flag or an environment variable.
    package static let known = all + former

    private static let byName = Dictionary(uniqueKeysWithValues: known.map { ($0.name, $0) })
    private static let byFileKey = Dictionary(
        uniqueKeysWithValues: (known + fileOnly).filter { !$0.fileKey.isEmpty }.map { ($0.fileKey, $0) })

    /// The keys of a configuration file that are sections with nested keys, such as `client-transport-security`.
    static let fileSections: Set<String> = Set(
        byFileKey.keys.flatMap { key in key.indices.filter { key[$0] == "." }.map { String(key[..<$0]) } })

    package static func flag(named name: String) -> Flag? { byName[name] }
    package static func flag(fileKey: String) -> Flag? { byFileKey[fileKey] }

    /// The flags from before etcd 3.0, which are accepted and ignored with a warning.
    package static let ignored: Set<String> = [
        "cluster-active-size", "cluster-remove-delay", "cluster-sync-interval", "config", "force", "max-result-buffer",
        "max-retry-attempts", "peer-heartbeat-interval", "peer-election-timeout", "retry-interval", "snapshot", "v",
        "vv", "test.coverprofile", "test.outputdir",
    ]

    /// The flags in `ignored` that are boolean, and so take no value.
    package static let ignoredBooleans: Set<String> = ["force", "snapshot", "v", "vv"]

    /// etcd 3.7's log messages for deprecated flags.
    package static let deprecations = [
        "max-snapshots": "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8."
    ]

    private static let member = FlagSection(
        title: "Member",
        flags: [
            .text("name", "default", \.name, "Name of this member; must match its entry in --initial-cluster."),
            .text(
                "data-dir", "", \.dataDirectory, "Data directory; empty means '<name>.etcd' in the working directory."),
            .text(
                "wal-dir", "", \.walDirectory,
                "Directory of the write-ahead log; empty means inside the data directory."),
            .unsigned("snapshot-count", "10000", \.snapshotCount, "Applied entries between two snapshot files."),
            .unsigned(
                "heartbeat-interval", "100", \.heartbeatMilliseconds,
                "Interval of heartbeats and raft ticks, in milliseconds."),
            .unsigned(
                "election-timeout", "1000", \.electionMilliseconds,
                "Election timeout in milliseconds; at least 5 heartbeat intervals, at most 50000."),
            .bool(
                "initial-election-tick-advance", "true", \.initialElectionTickAdvance,
                "Skip most of the first election timeout after the start."),
            .urls(
                "listen-peer-urls", "http://localhost:2380", \.listenPeerURLs,
                "URLs to listen on for traffic between members."),
            .urls(
                "listen-client-urls", "http://localhost:2379", \.listenClientURLs,
                "URLs to listen on for clients, gRPC and HTTP; requires --advertise-client-urls."),
            .urls(
                "listen-client-http-urls", "", \.listenClientHTTPURLs, kind: .urlsOrNone,
                "URLs to listen on for HTTP requests of clients; --listen-client-urls then serves only gRPC."),
            .unsigned("max-snapshots", "5", \.maxSnapshots, "Maximum number of snapshot files to keep; 0 keeps all."),
            .unsigned("max-wals", "5", \.maxWALs, "Maximum number of write-ahead log files to keep; 0 keeps all."),
            .withoutEffect(.bool, "memory-mlock", "false", "Lock memory pages into RAM."),
            .signed(
                "quota-backend-bytes", "0", \.quotaBackendBytes,
                "Backend size in bytes at which writes are refused; 0 means 2 GiB, negative means no limit."),
            .withoutEffect(
                .choice(["map", "array"]), "backend-bbolt-freelist-type", "map",
                "Type of the backend's freelist."),
            .duration(
                "backend-batch-interval", "0s", \.backendBatchInterval,
                "Maximum time before the backend commits; 0 means within a second."),
            .signed(
                "backend-batch-limit", "0", \.backendBatchLimit,
                "Maximum number of operations before the backend commits; 0 means 10000."),
            .unsigned(
                "max-txn-ops", "128", \.maxTxnOperations, "Maximum number of operations in one list of a transaction."),
            .unsigned("max-request-bytes", "1572864", \.maxRequestBytes, "Maximum size of a client request in bytes."),
            .unsigned(
                "max-concurrent-streams", "4294967295", \.maxConcurrentStreams, kind: .unsigned32,
                "Maximum number of open HTTP/2 streams on a client connection."),
            .duration(
                "grpc-keepalive-min-time", "5s", \.keepaliveMinTime, "Minimum interval between pings of a client."),
            .duration(
                "grpc-keepalive-interval", "2h", \.keepaliveInterval,
                "Idle time before the server pings a client; 0 disables pings."),
            .duration(
                "grpc-keepalive-timeout", "20s", \.keepaliveTimeout,
                "Time without a response to a ping before the connection is closed."),
            .bool(
                "socket-reuse-port", "false", \.socketReusePort, fileKey: "socket-options.reuse-port",
                "Set SO_REUSEPORT on listeners."),
            .bool(
                "socket-reuse-address", "false", \.socketReuseAddress, fileKey: "socket-options.reuse-address",
                "Set SO_REUSEADDR on listeners; always enabled, as in Go."),
            .bool("enable-grpc-gateway", "true", \.grpcGateway, "Serve the API as JSON over HTTP, below /v3/."),
            .withoutEffect(.duration, "raft-read-timeout", "5s", fileKey: "", "Read timeout of peer connections."),
            .withoutEffect(.duration, "raft-write-timeout", "5s", fileKey: "", "Write timeout of peer connections."),
            .gates(
                "feature-gates", \.featureGates,
                "Feature gates as Name=true|false,…: CompactHashCheck, InitialCorruptCheck, LeaseCheckpoint, "
                    + "LeaseCheckpointPersist, SetMemberLocalAddr."),
        ])

    private static let cluster = FlagSection(
        title: "Clustering",
        flags: [
            .urls(
                "initial-advertise-peer-urls", "http://localhost:2380", \.initialAdvertisePeerURLs,
                "Peer URLs to advertise to the other members; must match this member's entry in --initial-cluster."),
            .text(
                "initial-cluster", "default=http://localhost:2380", \.initialCluster,
                "The founding members: name=URL,name=URL,…"),
            .text(
                "initial-cluster-state", "new", \.initialClusterState, kind: .choice(["new", "existing"]),
                "Bootstrap a new cluster or join an existing one; ignored if the data directory has data."),
            .text(
                "initial-cluster-token", "etcd-cluster", \.initialClusterToken,
                "Distinguishes clusters that are bootstrapped with the same URLs."),
            .urls(
                "advertise-client-urls", "http://localhost:2379", \.advertiseClientURLs,
                "Client URLs to advertise in the member list."),
            .bool(
                "strict-reconfig-check", "true", \.strictReconfigCheck,
                "Refuse membership changes that would endanger the quorum."),
            .bool(
                "pre-vote", "true", \.preVote,
                "Run a pre-vote round before an election, so that rejoining members do not disturb the leader."),
            .text(
                "discovery-token", "", \.discovery.token, fileKey: "discovery-config.token",
                "Discovery: token of the cluster; requires --discovery-endpoints."),
            .list(
                "discovery-endpoints", "", \.discovery.endpoints, fileKey: "discovery-config.client.endpoints",
                "Discovery: endpoints of the discovery service."),
            .duration(
                "discovery-dial-timeout", "2s", \.discovery.dialTimeout,
                fileKey: "discovery-config.client.dial-timeout", "Discovery: timeout for connecting."),
            .duration(
                "discovery-request-timeout", "5s", \.discovery.requestTimeout,
                fileKey: "discovery-config.client.request-timeout", "Discovery: timeout for a request."),
            .duration(
                "discovery-keepalive-time", "2s", \.discovery.keepaliveTime,
                fileKey: "discovery-config.client.keepalive-time",
                "Discovery: interval between pings; a value below 10s is raised to 10s, and 0 turns them off."),
            .duration(
                "discovery-keepalive-timeout", "6s", \.discovery.keepaliveTimeout,
                fileKey: "discovery-config.client.keepalive-timeout", "Discovery: timeout for the response to a ping."),
            .bool(
                "discovery-insecure-transport", "true", \.discovery.insecureTransport,
                fileKey: "discovery-config.client.secure.insecure-transport", "Discovery: connect without TLS."),
            .bool(
                "discovery-insecure-skip-tls-verify", "false", \.discovery.insecureSkipVerify,
                fileKey: "discovery-config.client.secure.insecure-skip-tls-verify",
                "Discovery: do not verify the server's certificate."),
            .text(
                "discovery-cert", "", \.discovery.certFile, fileKey: "discovery-config.client.secure.cert",
                "Discovery: client certificate."),
            .text(
                "discovery-key", "", \.discovery.keyFile, fileKey: "discovery-config.client.secure.key",
                "Discovery: private key of the client certificate."),
            .text(
                "discovery-cacert", "", \.discovery.authoritiesFile, fileKey: "discovery-config.client.secure.cacert",
                "Discovery: trusted certificate authorities (PEM)."),
            .text(
                "discovery-user", "", \.discovery.user, fileKey: "discovery-config.client.auth.username",
                "Discovery: user or user:password."),
            .text(
                "discovery-password", "", \.discovery.password, fileKey: "discovery-config.client.auth.password",
                "Discovery: password."),
            .text(
                "discovery-fallback", "exit", \.discoveryFallback, kind: .choice(["exit", "proxy"]), fileKey: "",
                "Behaviour after a failure of v2 discovery, which Martlet lacks; ignored."),
            .text(
                "discovery-srv", "", \.discovery.domain, "DNS domain whose SRV records name the founding members."),
            .text("discovery-srv-name", "", \.discovery.serviceSuffix, "Suffix of the SRV records' service name."),
            .text(
                "auto-compaction-retention", "0", \.autoCompactionRetention,
                "History that automatic compaction keeps: hours, a duration such as 30m, or revisions; 0 disables it."),
            .text(
                "auto-compaction-mode", "periodic", \.autoCompactionMode,
                "Unit of --auto-compaction-retention: time (periodic) or revisions (revision)."),
            .text(
                "v2-deprecation", "write-only", \.v2Deprecation,
                kind: .choice(["not-yet", "write-only", "write-only-skip-check", "write-only-drop-data", "gone"]),
                "With write-only-drop-data, v2 keys may be lost."),
        ])

    private static let auth = FlagSection(
        title: "Auth",
        flags: [
            .text(
                "auth-token", "simple", \.authToken,
                "Type of auth tokens: simple, or jwt,sign-method=RS256,priv-key=FILE,pub-key=FILE,ttl=5m."),
            .text(
                "initial-root-password-file", "", \.initialRootPasswordFile,
                "File with a password for the user root: enables authentication, unless this member has seen it on."),
            .unsigned(
                "bcrypt-cost", "10", \.bcryptCost,
                "bcrypt cost for hashing passwords, 4 to 31; each step doubles the time."),
            .unsigned(
                "auth-token-ttl", "300", \.authTokenTTL,
                "Seconds after which an unused simple token expires, or a JWT if --auth-token names no ttl."),
        ])

    private static let monitoring = FlagSection(
        title: "Monitoring",
        flags: [
            .urls(
                "listen-metrics-urls", "", \.listenMetricsURLs, kind: .urlsOrNone,
                "Additional URLs to listen on that only serve /metrics and health checks."),
            .text(
                "metrics", "basic", \.metrics,
                "Detail of metrics: basic, or extensive, which adds the latency of unary calls."),
            .bool("enable-pprof", "false", \.enablePprof, "Serve the CPU time of each thread at /debug/pprof/."),
        ])

    private static let logging = FlagSection(
        title: "Logging",
        flags: [
            .list(
                "log-outputs", "default", \.logOutputs,
                "Log outputs: default (stderr), stderr, stdout, systemd/journal, or file paths."),
            .text(
                "log-level", "info", \.logLevel, kind: .choice(["debug", "info", "warn", "error", "panic", "fatal"]),
                "Minimum level of log messages."),
            .text("log-format", "json", \.logFormat, "Log format: json or console."),
            .duration(
                "warning-unary-request-duration", "300ms", \.warningUnaryRequestDuration,
                "Log a warning for unary requests slower than this."),
            .withoutEffect(
                .choice(["zap", "capnslog"]), "logger", "zap", "Type of logger; log messages are always structured."),
            .bool(
                "enable-log-rotation", "false", \.enableLogRotation,
                "Rotate the file in --log-outputs, and the audit log, according to --log-rotation-config-json."),
            .text(
                "log-rotation-config-json",
                #"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#,
                \.logRotation,
                "Maximum size of a log file in MiB; days and number of old files to keep, 0 for all; time zone; gzip."),
        ])

    private static let tracing = FlagSection(
        title: "Tracing",
        flags: [
            .bool(
                "enable-distributed-tracing", "false", \.tracing.isEnabled,
                "Send trace spans of requests to an OpenTelemetry collector."),
            .text(
                "distributed-tracing-address", "localhost:4317", \.tracing.address,
                "The collector's host and port for OTLP over gRPC, without TLS."),
            .text("distributed-tracing-service-name", "etcd", \.tracing.serviceName, "service.name of the spans."),
            .text(
                "distributed-tracing-instance-id", "", \.tracing.instanceID,
                "service.instance.id of the spans; should be unique for each member."),
            .signed(
                "distributed-tracing-sampling-rate", "0", \.tracing.samplesPerMillion,
                "Sampling rate in traces per million; traces sampled by the client are always recorded."),
        ])

    private static let feature = FlagSection(
        title: "Feature",
        flags: [
            .duration(
                "warning-apply-duration", "100ms", \.warningApplyDuration,
                "Log a warning for entries and reads that take longer than this to apply."),
            .duration(
                "corrupt-check-time", "0s", \.corruptCheckTime,
                "Interval between comparisons of the members' data; with 0, three or more Martlets compare daily."),
            .duration(
                "compact-hash-check-time", "1m0s", \.compactHashCheckTime,
                "Interval between comparisons of compaction hashes; requires the feature gate CompactHashCheck."),
            .signed(
                "compaction-batch-limit", "0", \.compactionBatchLimit,
                "Keys and revisions in one step of a compaction, at most 10000; 0 means 100."),
            .duration(
                "compaction-sleep-interval", "0s", \.compactionSleepInterval,
                "Pause between the steps of a compaction; 0 means 1ms. Writes cause further steps."),
            .duration(
                "watch-progress-notify-interval", "0s", \.watchProgressNotifyInterval,
                "Interval of progress notifications for watches without events; 0 means 10m."),
            .duration(
                "downgrade-check-time", "5s", \.downgradeCheckTime,
                "Interval at which the leader checks whether a downgrade is complete; 0 disables the check."),
            .withoutEffect(
                .unsigned, "bootstrap-defrag-threshold-megabytes", "0",
                "Free space in megabytes that triggers a defragmentation at start."),
            .signed(
                "max-learners", "1", \.maxLearners,
                "Maximum number of learners in the cluster; must be equal on all members."),
            .unsigned(
                "snapshot-catchup-entries", "5000", \.snapshotCatchUpEntries,
                "Log entries to keep after a snapshot for slow followers; 0 means 5000."),
        ])

    private static let own = FlagSection(
        title: "Martlet's own",
        flags: [
            .bool(
                "raise-cluster-version", "false", \.raiseClusterVersion,
                "Upgrade existing data to this version; older servers cannot open it afterwards."),
            .signed(
                "leader-priority", "0", \.leaderPriority,
                "From -32768 to 32767; a leader hands over to a healthy voter with a higher one."),
            .bool(
                "buffered-wal", "false", \.bufferedWAL,
                "Write the WAL through the page cache, as etcd does: for a disk on which short direct writes are slow."),
            .text(
                "quota-policy", "auto", \.quotaPolicy, kind: .choice(["auto", "alarm", "reserve"]),
                "At the quota refuse all puts, as etcd does, or only writers that grow; auto is reserve with tenants."),
            .bool(
                "manual-nospace-disarm", "false", \.manualNoSpaceDisarm,
                "Keep the NOSPACE alarm until an operator disarms it, as etcd does, even if there is space again."),
            .unsigned(
                "client-memory-bytes", "536870912", \.clientMemoryBytes,
                "Bytes for all clients' requests and responses; by default at most a quarter of the cgroup's memory."),
            .text(
                "audit-log-path", "", \.auditLogPath,
                "File that gets a JSON line for each change, log-in, refusal and administrative call."),
            .bool(
                "enable-console", "false", \.enablesConsole,
                "Serve a web console at /console/ of the client URLs."),
            .bool(
                "peer-grpc", "false", \.peerGRPC,
                "Also serve gRPC clients at peer URLs, as etcd up to 3.5 does."),
            .unsigned(
                "snapshot-send-bytes-per-second", "0", \.snapshotSendBytesPerSecond,
                "Rate limit in bytes per second for all snapshots that this member sends; 0 means no limit."),
            .bool(
                "resync-corrupt-member", "false", \.resyncCorruptMember,
                "Replace this member's data with another member's if they are damaged, or differ from a majority's."),
            .duration(
                "backend-scrub-interval", "24h0m0s", \.backendScrubInterval,
                "Time between two slow passes that verify every page of the backend on the disk; 0 means never."),
            .bool(
                "insecure-database-transfer", "false", \.insecureDatabaseTransfer,
                "Send the database for --resync-corrupt-member also to members without a verified certificate."),
            .bool(
                "quarantine-by-rolling-hash", "true", \.quarantineByRollingHash,
                "Quarantine this member if its apply checksum differs from a majority's; if false, compare rows first."),
            .bool(
                "compare-on-contact", "true", \.compareOnContact,
                "Compare this member's data with the others' when a peer connects, if all run Martlet."),
        ])

    private static let unsafety = FlagSection(
        title: "Unsafe",
        flags: [
            .bool("unsafe-no-fsync", "false", \.unsafeNoFsync, "Disable fsync: a power failure can lose data."),
            .bool(
                "force-new-cluster", "false", \.forceNewCluster,
                "Start a single-member cluster from existing data; removes all other members."),
        ])
}
