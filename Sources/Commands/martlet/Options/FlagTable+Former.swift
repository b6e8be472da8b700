internal import MartletServerCore

/// Flags of etcd 3.4 to 3.6 that 3.7 has renamed or removed. They remain valid, so that unit files and manifests for
/// those releases need no change. The help text omits them.
extension FlagTable {
    package static let former: [Flag] = renamed + gates + removed

    private static let renamed: [Flag] =
        [
            "backend-bbolt-freelist-type", "bootstrap-defrag-threshold-megabytes", "compact-hash-check-time",
            "compaction-batch-limit", "compaction-sleep-interval", "corrupt-check-time",
            "distributed-tracing-address", "distributed-tracing-instance-id", "distributed-tracing-sampling-rate",
            "distributed-tracing-service-name", "downgrade-check-time", "enable-distributed-tracing", "max-learners",
            "memory-mlock", "peer-skip-client-san-verification", "snapshot-catchup-entries", "warning-apply-duration",
            "warning-unary-request-duration", "watch-progress-notify-interval",
        ].map { current($0, as: "experimental-\($0)") } + [current("log-outputs", as: "log-output")]

    /// Boolean flags that are feature gates since 3.6.
    private static let gates: [Flag] = [
        .formerGate("experimental-initial-corrupt-check", .initialCorruptCheck),
        .formerGate("experimental-compact-hash-check-enabled", .compactHashCheck),
        .formerGate("experimental-enable-lease-checkpoint", .leaseCheckpoint),
        .formerGate("experimental-enable-lease-checkpoint-persist", .leaseCheckpointPersist),
        .withoutEffect(.bool, "experimental-stop-grpc-service-on-defrag", "false", "Stop serving during a defrag."),
        .withoutEffect(
            .bool, "experimental-txn-mode-write-with-shared-buffer", "true", "Share a buffer with reads in writes."),
    ]

    private static let removed: [Flag] = [
        .bool("debug", "false", \.logsDebug, "Log at level debug."),
        .withoutEffect(.text, "log-package-levels", "", "Log levels of etcd's packages."),
        .withoutEffect(.bool, "enable-v2", "false", "Serve API v2, which etcd 3.6 removed."),
        .withoutEffect(.text, "experimental-enable-v2v3", "", "Serve API v2 from v3 keys, which etcd 3.6 removed."),
        .unsupported(.choice(["off", "readonly", "on"]), "proxy", "off", "Run as a v2 proxy, not as a member."),
        .withoutEffect(.unsigned, "proxy-failure-wait", "5000", "Setting of the v2 proxy."),
        .withoutEffect(.unsigned, "proxy-refresh-interval", "30000", "Setting of the v2 proxy."),
        .withoutEffect(.unsigned, "proxy-dial-timeout", "1000", "Setting of the v2 proxy."),
        .withoutEffect(.unsigned, "proxy-write-timeout", "5000", "Setting of the v2 proxy."),
        .withoutEffect(.unsigned, "proxy-read-timeout", "0", "Setting of the v2 proxy."),
    ]

    /// Returns a copy of a current flag under its former name, which was also its key in a configuration file.
    private static func current(_ name: String, as former: String) -> Flag {
        guard var flag = all.first(where: { $0.name == name }) else { preconditionFailure("no flag --\(name)") }
        flag.name = former
        flag.fileKey = former
        return flag
    }
}
