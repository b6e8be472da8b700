internal import Base
internal import Foundation
internal import Logging
internal import MartletClientAPI
internal import MartletConnections
internal import MartletMemberCore
internal import MartletMemberRuntime
internal import MartletOTLP
internal import MartletPeerTransport
internal import MartletPlatformLinux
internal import NIOCore
internal import NIOPosix
internal import Platform

/// A member with its listeners, from the start to a signal. Log messages that tools wait for are the same as etcd's.
struct ServerProcess {
    /// Timeout for open calls during shutdown.
    private static let drain = Duration.seconds(5)
    /// Threads that read and write the databases of snapshots for peers.
    private static let diskThreads = 2

    private static let processors = min(System.coreCount, ProcessResources().processors ?? .max)

    let configuration: ServerConfiguration
    let threshold: LogThreshold
    let logger: Logger

    func run() async {
        let (events, continuation) = AsyncStream.makeStream(of: ProcessEvent.self)
        let (early, earlyContinuation) = AsyncStream.makeStream(of: TerminationSignals.Signal.self)
        // Created before the first thread, so that no signal terminates the process during the start.
        let signals = TerminationSignals { signal in
            if case .terminated = earlyContinuation.yield(signal) { continuation.yield(.signal(signal)) }
        }
        let debugSignal = DebugSignal(threshold, logger: logger)
        defer { withExtendedLifetime(debugSignal) {} }
        let fileLimit = OpenFileLimit.raise()
        warn()
        logStart()
        do {
            let tls = try MemberTLS(configuration, logger: logger)
            let authentication = try Authentication(configuration, logger: logger)
            let group = MultiThreadedEventLoopGroup(numberOfThreads: Self.processors)
            let budget = try budget(fileLimit: fileLimit)
            let diskThreads = NIOThreadPool(numberOfThreads: Self.diskThreads)
            diskThreads.start()
            let finding = Task {
                defer { earlyContinuation.finish() }
                let settings = try await MemberStart.settings(
                    configuration, tls, logger, eventLoop: group.next(), blockingThreads: diskThreads)
                try await MemberStart.awaitDirectory(settings, logger)
                return settings
            }
            // A member that is still discovering its cluster, or waiting for its directory, has nothing to close.
            for await signal in early {
                logger.info(
                    "received signal; shutting down before the member has started",
                    metadata: ["signal": "\(signal.name)"])
                signals.endProcess(by: signal)
            }
            let settings = try await finding.value
            let peerLoop = group.next()
            let process = try await MemberStart.start(
                settings, configuration, tls, logger, eventLoop: peerLoop, diskThreads: diskThreads,
                connectionLimit: ConnectionLimit(maximum: budget.peers, logger: logger),
                onReady: { continuation.yield(.memberReady) }, onFailure: { continuation.yield(.memberFailed($0)) },
                onRemoved: { continuation.yield(.memberRemoved) })
            let tracer = try configuration.tracing.tracer(eventLoop: peerLoop, logger: logger)
            var clientServer = configuration.clientServer
            clientServer.tracer = tracer
            let server = ClientServer(
                configuration: clientServer, member: process, group: group,
                limit: ConnectionLimit(maximum: budget.clients, logger: logger), authentication: authentication,
                processStatistics: { ProcessStatistics.current() }, logger: logger)
            let services = Services(server: server, process: process, tracer: tracer, group: group)
            do {
                try await listen(server, tls)
                if configuration.peerGRPC {
                    process.transport.share { channel, http1 in try server.install(on: channel, http1: http1) }
                }
            } catch {
                await stop(services, drain: .zero)
                throw error
            }
            for await event in events {
                switch event {
                case .memberReady:
                    logReady()
                    // Programs that read the log through a terminal expect only JSON.
                    if let note = configuration.firstSteps, configuration.logFormat == "console",
                        isatty(STDERR_FILENO) == 1
                    {
                        FileHandle.standardError.write(Data(note.utf8))
                    }
                    ServiceManager.notify(.ready)
                case .memberFailed(let reason):
                    logger.critical("member failed", metadata: ["error": "\(reason)"])
                    exit(1)
                case .memberRemoved:
                    await stop(services, drain: .zero)
                    logger.info("closed etcd server", metadata: identity)
                    exit(0)
                case .signal(let signal):
                    logger.info("received signal; shutting down", metadata: ["signal": "\(signal.name)"])
                    logger.info("closing etcd server", metadata: identity)
                    await stop(services, drain: Self.drain)
                    logger.info("closed etcd server", metadata: identity)
                    signals.endProcess(by: signal)
                }
            }
        } catch let error as MemberError where error.kind == .removed {
            // Exit code 0, so that systemd or Kubernetes does not restart the process.
            logger.error("\(error)")
            exit(0)
        } catch {
            logger.critical("failed to start etcd", metadata: ["error": "\(error)"])
            exit(1)
        }
    }

    /// Call it after the event loops have started, because they open files.
    private func budget(fileLimit: Int) throws(ValueError) -> ConnectionBudget {
        let urls =
            configuration.listenClientURLs.count + configuration.listenClientHTTPURLs.count
            + configuration.listenMetricsURLs.count
        // Each event loop has a copy of each listening socket.
        let openFiles = ProcessStatistics.current().openDescriptors + urls * Self.processors
        return try ConnectionBudget(fileLimit: fileLimit, openFiles: openFiles)
    }

    private func listen(_ server: ClientServer, _ tls: MemberTLS) async throws {
        for url in configuration.listenMetricsURLs {
            try await server.serveMetrics(at: url.listenAddress, tls: url.isSecure ? tls.plain : nil)
        }
        for (address, urls) in configuration.clientListeners {
            try await server.serveClients(
                at: address, tls: urls.contains(where: \.isSecure) ? tls.clients : nil,
                acceptsPlain: !urls.allSatisfy(\.isSecure), servesHTTP: !configuration.servesHTTPApart)
        }
        for url in configuration.listenClientHTTPURLs {
            try await server.serveHTTP(at: url.listenAddress, tls: url.isSecure ? tls.plain : nil)
        }
    }

    /// The services that run until the process ends.
    private struct Services {
        var server: ClientServer
        var process: ClusterMemberProcess
        var tracer: OTLPTracer?
        var group: MultiThreadedEventLoopGroup
    }

    /// Stops the client listeners first, so that clients receive all remaining responses.
    private func stop(_ services: Services, drain: Duration) async {
        ServiceManager.notify(.stopping)
        await services.server.shutdown(drain: drain)
        await services.process.stop()
        await services.tracer?.close()
        do {
            try await services.group.shutdownGracefully()
        } catch {
            logger.warning("cannot stop the event loops", metadata: ["error": "\(error)"])
        }
    }

    /// Tools wait for these lines.
    private func logReady() {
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
        for url in configuration.listenMetricsURLs {
            logger.info("serving metrics", metadata: ["address": "\(url.listenAddress)"])
        }
    }

    /// With etcd's log message. Directories created by this server are only accessible to its user.
    private func warnOfAccess(to directory: String) {
        let recommended: UInt32 = 0o700
        // A missing directory will be created.
        guard let permissions = try? LinuxDisk().permissions(directory), permissions != recommended else { return }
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

    /// Settings above which etcd warns.
    private func warn() {
        warnOfAccess(to: configuration.resolvedDataDirectory)
        let recommendedRequestBytes: UInt64 = 10 << 20
        let recommendedQuota: Int64 = 8 << 30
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

    private var identity: Logger.Metadata {
        [
            "name": "\(configuration.name)",
            "data-dir": "\(configuration.resolvedDataDirectory)",
            "advertise-peer-urls": list(configuration.initialAdvertisePeerURLs),
            "advertise-client-urls": list(configuration.advertiseClientURLs),
        ]
    }

    private func logStart() {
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
                "max-cpu-available": .stringConvertible(Self.processors),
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
                "max-request-bytes": .stringConvertible(configuration.maxRequestBytes),
                "pre-vote": .stringConvertible(configuration.preVote),
                // There is no v2 store.
                "v2-deprecation": "write-only",
            ])
    }

    private func list(_ urls: [ServerURL]) -> Logger.MetadataValue {
        .array(urls.map { .string($0.description) })
    }
}

extension ServerURL {
    var listenAddress: ListenAddress { isUnixSocket ? .unix(path: host) : .tcp(host: host, port: port) }
}

extension ServerConfiguration {
    /// Each distinct client address with its URLs: `http` and `https` may share a port.
    var clientListeners: [(address: ListenAddress, urls: [ServerURL])] {
        var listeners: [(address: ListenAddress, urls: [ServerURL])] = []
        for url in listenClientURLs {
            if let i = listeners.firstIndex(where: { $0.address == url.listenAddress }) {
                listeners[i].urls.append(url)
            } else {
                listeners.append((url.listenAddress, [url]))
            }
        }
        return listeners
    }

    /// Two lines for an operator at a terminal: the client endpoint and a first command. nil without a TCP address.
    package var firstSteps: String? {
        guard let url = listenClientURLs.first(where: { !$0.isUnixSocket }) else { return nil }
        let host = ["0.0.0.0", "::"].contains(url.host) ? "localhost" : url.host
        let endpoint = "\(url.isSecure ? "https" : "http")://\(host.contains(":") ? "[\(host)]" : host):\(url.port)"
        return """

            Martlet \(Version.martlet) serves clients at \(endpoint). Ctrl-C stops it.
            Try: etcdctl --endpoints \(endpoint) put greeting hello

            """
    }

    /// Calls that take longer are logged.
    var slowRequest: Duration {
        warningUnaryRequestDuration == .zero ? .milliseconds(300) : warningUnaryRequestDuration
    }

    /// The part that concerns clients. Sizes fit: validation has bounded them.
    var clientServer: ClientServer.Configuration {
        var client = ClientServer.Configuration()
        client.maxRequestBytes = maxRequestBytes.asLimit
        client.maxConcurrentStreams = UInt32(maxConcurrentStreams)
        client.hasGateway = grpcGateway
        client.reusesPorts = socketReusePort
        client.maxTxnOperations = maxTxnOperations.asLimit
        client.clientMemory = Int(clamping: clientMemoryBytes)
        if !explicit.contains("client-memory-bytes"), let limit = ProcessResources().memoryBytes {
            client.clientMemory = min(client.clientMemory, limit / 4)
        }
        // etcd raises a shorter interval to this one.
        if watchProgressNotifyInterval > .zero {
            client.watchProgressInterval = max(watchProgressNotifyInterval, .milliseconds(100))
        }
        client.keepaliveMinTime = keepaliveMinTime
        client.keepaliveInterval = keepaliveInterval
        client.keepaliveTimeout = keepaliveTimeout
        client.slowCall = slowRequest
        client.measuresCalls = metrics == "extensive"
        if enablePprof { client.threads = { ProcessStatistics.threads() } }
        client.requestTimeout = .seconds(5) + .milliseconds(2 * Int64(clamping: electionMilliseconds))
        client.corsOrigins = corsOrigins
        client.allowedHosts = hostWhitelist
        client.serverVersion = Version.api
        return client
    }
}
