internal import Base
internal import Logging
internal import MartletClientAPI
internal import MartletPlatformLinux

/// Writes the log messages about a member's settings and its start. Messages that tools wait for are the same as
/// etcd's.
struct StartLog {
    let configuration: ServerConfiguration
    let logger: Logger

    /// Logs that the member serves clients. Tools wait for these exact messages.
    func logReady() {
        logger.info("ready to serve client requests")
        let shared = configuration.servesHTTPApart ? "grpc" : "grpc+http"
        let listeners =
            configuration.listenClientURLs.map { ($0, shared) }
            + configuration.listenClientHTTPURLs.map { ($0, "http") }
        for (url, traffic) in listeners {
            logger.info(
                url.isSecure
                    ? "serving client traffic securely"
                    : "serving client traffic insecurely; this is strongly discouraged!",
                metadata: ["traffic": "\(traffic)", "address": "\(url.listenAddress)"])
        }
        for (url, traffic) in listeners where configuration.enablesConsole && traffic != "grpc" && !url.isUnixSocket {
            logger.info("serving the console", metadata: ["address": "\(url)/console/"])
        }
        for url in configuration.listenMetricsURLs {
            logger.info("serving metrics", metadata: ["address": "\(url.listenAddress)"])
        }
    }

    /// Warns, with etcd's message, if a directory's permissions are not 0700. Directories that Martlet creates have
    /// those permissions.
    private func warnOfAccess(to directory: String) {
        let recommended: UInt32 = 0o700
        // A missing directory will be created. The bits above rwx, such as an inherited setgid, give no access.
        guard let permissions = try? LinuxDisk().permissions(directory), permissions & 0o777 != recommended
        else { return }
        logger.warning(
            "check file permission",
            metadata: [
                "error": .string(
                    "directory \"\(directory)\" exist, but the permission is \"\(Self.mode(permissions))\". "
                        + "The recommended permission is \"\(Self.mode(recommended))\" to prevent possible unprivileged "
                        + "access to the data")
            ])
    }

    /// The permissions of a directory as `ls -l` shows them.
    private static func mode(_ permissions: UInt32) -> String {
        "d"
            + zip("rwxrwxrwx", (0..<9).reversed()).map { letter, bit in
                permissions >> UInt32(bit) & 1 == 1 ? String(letter) : "-"
            }.joined()
    }

    /// Warns of risky settings, as etcd does.
    func warn() {
        warnOfAccess(to: configuration.resolvedDataDirectory)
        let recommendedRequestBytes: UInt64 = 10 << 20
        // This is the largest quota that docs/operating/sizing.md has figures for. etcd warns from 8 GiB on.
        let recommendedQuota: Int64 = 32 << 30
        if configuration.dataDirectory.isEmpty {
            logger.warning(
                "'data-dir' was empty; using default", metadata: ["data-dir": "\(configuration.resolvedDataDirectory)"])
        }
        if configuration.maxRequestBytes > recommendedRequestBytes {
            logger.warning(
                "exceeded recommended request limit",
                metadata: [
                    "max-request-bytes": .stringConvertible(configuration.maxRequestBytes),
                    "recommended-request-bytes": .stringConvertible(recommendedRequestBytes),
                ])
        }
        if configuration.quotaBackendBytes > recommendedQuota {
            logger.warning(
                "quota exceeds the maximum value",
                metadata: [
                    "quota-size-bytes": .stringConvertible(configuration.quotaBackendBytes),
                    "quota-maximum-size-bytes": .stringConvertible(recommendedQuota),
                ])
        }
        if configuration.unsafeNoFsync {
            logger.warning(
                "DISABLED FSYNC: data may be lost when the machine stops", metadata: ["flag": "--unsafe-no-fsync"])
        }
    }

    var identity: Logger.Metadata {
        [
            "name": "\(configuration.name)",
            "data-dir": "\(configuration.resolvedDataDirectory)",
            "advertise-peer-urls": list(configuration.initialAdvertisePeerURLs),
            "advertise-client-urls": list(configuration.advertiseClientURLs),
        ]
    }

    func logStart(processors: Int) {
        logger.info(
            "configuring client listeners",
            metadata: [
                "listen-client-urls": list(configuration.listenClientURLs + configuration.listenClientHTTPURLs)
            ])
        let heartbeat = Duration.milliseconds(Int64(clamping: configuration.heartbeatMilliseconds))
        let election = Duration.milliseconds(Int64(clamping: configuration.electionMilliseconds))
        logger.info(
            "starting an etcd server",
            metadata: [
                "etcd-version": "\(Version.api)",
                "martlet-version": "\(Version.martlet)",
                "swift-version": "\(Version.swift)",
                "max-cpu-available": .stringConvertible(processors),
                "name": "\(configuration.name)",
                "data-dir": "\(configuration.resolvedDataDirectory)",
                "wal-dir": "\(configuration.walDirectory)",
                "heartbeat-interval": "\(GoDuration.format(heartbeat))",
                "election-timeout": "\(GoDuration.format(election))",
                "initial-election-tick-advance": .stringConvertible(configuration.initialElectionTickAdvance),
                "snapshot-count": .stringConvertible(configuration.snapshotCount),
                "snapshot-catchup-entries": .stringConvertible(configuration.snapshotCatchUpEntries),
                "initial-advertise-peer-urls": list(configuration.initialAdvertisePeerURLs),
                "listen-peer-urls": list(configuration.listenPeerURLs),
                "advertise-client-urls": list(configuration.advertiseClientURLs),
                "listen-client-urls": list(configuration.listenClientURLs),
                "listen-metrics-urls": list(configuration.listenMetricsURLs),
                "cors": .array(configuration.corsOrigins.map { .string($0) }),
                "host-whitelist": .array(configuration.hostWhitelist.map { .string($0) }),
                "initial-cluster": "\(configuration.resolvedInitialCluster)",
                "initial-cluster-state": "\(configuration.initialClusterState)",
                "initial-cluster-token": "\(configuration.initialClusterToken)",
                "quota-backend-bytes": .stringConvertible(configuration.quotaBackendBytes),
                "quota-policy": "\(configuration.quotaPolicy)",
                "max-request-bytes": .stringConvertible(configuration.maxRequestBytes),
                "pre-vote": .stringConvertible(configuration.preVote),
                // Martlet has no v2 store, so this value is constant.
                "v2-deprecation": "write-only",
            ])
    }

    private func list(_ urls: [ServerURL]) -> Logger.MetadataValue {
        .array(urls.map { .string($0.description) })
    }
}
