internal import Base
internal import Logging
internal import MartletAdmission
public import MartletClientAPI
internal import MartletConnections
package import MartletMemberCore
package import MartletMemberRuntime
package import MartletMembership
internal import MartletPeerTransport
internal import MartletPlatformLinux
internal import NIOCore
internal import NIOPosix
internal import Platform

extension MemberLoop: MemberHandle {}

/// Starts a member and its peer transport. This file is the only place that derives the member's settings from the
/// flags.
enum MemberStart {
    /// The member's settings. A new member discovers its cluster first, which may wait for the other members. Nothing
    /// is written in the meantime.
    static func settings(
        _ configuration: ServerConfiguration, _ tls: MemberTLS, _ logger: Logger, eventLoop: any EventLoop,
        blockingThreads: NIOThreadPool
    ) async throws -> MemberConfiguration {
        var settings = configuration.member
        if try settings.hasLog(on: LinuxDisk()) {
            if configuration.discovery.isUsed {
                logger.warning(
                    "discovery is ignored since cluster already initialized; valid logs are found",
                    metadata: ["wal-dir": "\(settings.effectiveWALDirectory)"])
            }
        } else {
            let entry = ClusterEntry(
                configuration, tls: tls.dialling, eventLoop: eventLoop, blockingThreads: blockingThreads,
                logger: logger)
            try await entry.prepare(&settings)
        }
        return settings
    }

    /// Waits for as long as another process has the backend file locked, as etcd does: a side-car may be checking it.
    static func awaitDirectory(_ settings: MemberConfiguration, _ logger: Logger) async throws {
        func isLocked() -> Bool {
            // Errors other than a lock are ignored here. They are reported when the member opens the file.
            let aside: String? = try? ReplaceableFile(settings.backendPath, on: LinuxDisk()).asidePath()
            guard let file = try? LinuxDisk().open(aside ?? settings.backendPath, .readWrite) else { return false }
            defer { try? file.close() }
            do throws(DiskError) { try file.lock(.flock) } catch { return error.reason == .locked }
            return false
        }
        var attempts = 0
        while isLocked() {
            if attempts % 200 == 0 {
                logger.warning(
                    "waiting for the data directory",
                    metadata: ["reason": "db file \(settings.backendPath) is flocked by another process"])
            }
            attempts += 1
            try await Task.sleep(for: .milliseconds(50))
        }
    }

    /// - Parameters:
    ///   - onReady: called once, when clients may be served.
    ///   - onFailure: called once, with the reason, when the member has failed.
    ///   - onRemoved: called once, when the member has been removed from its cluster.
    static func start(
        _ settings: MemberConfiguration, _ configuration: ServerConfiguration, _ tls: MemberTLS, _ logger: Logger,
        eventLoop: any EventLoop, diskThreads: NIOThreadPool, connectionLimit: ConnectionLimit,
        onReady: @escaping @Sendable () -> Void, onFailure: @escaping @Sendable (MemberError) -> Void,
        onRemoved: @escaping @Sendable () -> Void
    ) async throws -> ClusterMemberProcess {
        let disk = LinuxDisk()
        let clock = LinuxClock()
        let source = try configuration.peerSource
        if configuration.isOn(.setMemberLocalAddress), source == nil {
            logger.warning(
                "SetMemberLocalAddr has no effect: no advertised peer URL has an IP address that others reach",
                metadata: ["advertise-peer-urls": .array(settings.peerURLs.map { .string($0) })])
        }
        let platform = MemberPlatform(
            disk: disk, clock: clock, threads: LinuxThreads(), entropy: LinuxEntropy(), passwords: LinuxPasswords())
        var network: RaftTransport.Settings = RaftTransport.Settings(
            disk: disk, clock: clock, snapshotDirectory: settings.snapshotDirectory,
            checkDatabase: { [settings] path, index in
                try settings.checkReceivedDatabase(
                    path, of: index, on: disk, passwords: platform.passwords, received: platform.received)
            }, diskThreads: diskThreads,
            electionTimeout: settings.electionTimeout, requestTimeout: settings.requestTimeout,
            snapshotBytesPerSecond: configuration.snapshotSendBytesPerSecond, connectionLimit: connectionLimit,
            listenTLS: tls.peers, dialTLS: tls.dialling, source: source,
            servesDatabaseInsecurely: configuration.insecureDatabaseTransfer)
        network.reusesPorts = configuration.socketReusePort
        network.peerPortRule = tls.peerPortRule
        let transport = RaftTransport(network, eventLoop: eventLoop, logger: logger)
        if try !settings.hasLog(on: disk), !configuration.socketReusePort {
            // Fail before creating the WAL if a peer port is taken. A new WAL records the peer URL, and a later start
            // at another port would not correct it.
            for url in configuration.listenPeerURLs
            where !url.isUnixSocket && PortReservation.isTaken(host: url.host, port: url.port) {
                throw PeerListenError(url: url.description, reason: "address already in use")
            }
        }
        func directory(timeout: Duration) -> ClusterDirectory {
            ClusterDirectory(eventLoop: eventLoop, timeout: timeout, tls: tls.dialling, source: source)
        }
        func identity(_ member: MemberID, _ cluster: ClusterID) -> PeerIdentity {
            PeerIdentity(
                localID: member, clusterID: cluster, peerURLs: settings.peerURLs,
                version: SemanticVersion(ofPeer: Version.api) ?? SemanticVersion(major: 3, minor: 7))
        }
        // Until the member runs and gives its own status, the file tells which peers have this cluster's data.
        func storedIdentity(_ member: MemberID, _ cluster: ClusterID) -> PeerIdentity {
            var stored = identity(member, cluster)
            if let record = try? IdentityFile(settings, on: disk).read(of: member, in: cluster), record.identity != nil
            {
                stored.header = IdentityHeader(IdentityStatus(record, stage: .history))
            }
            return stored
        }
        let members: ClusterDirectory = directory(timeout: settings.requestTimeout)
        let opened: BootstrappedMember
        do throws(MemberError) { opened = try open(settings, on: platform, logger, asking: members) } catch {
            guard settings.resyncsCorruptMember, error.kind == .corruption else { throw error }
            guard let damaged = DamagedMember(settings, on: disk) else { throw error }
            try await ResyncAtStart(member: damaged, transport: transport, directory: members, logger: logger)
                .run(as: storedIdentity(damaged.memberID, damaged.clusterID), after: error)
            opened = try open(settings, on: platform, logger, asking: members)
        }
        if configuration.checksDataAtStart {
            try await InitialCheck(settings, logger, directory: directory)
                .run(opened, as: storedIdentity(opened.memberID, opened.clusterID))
        }
        let member = try MemberLoop.start(
            opened, settings, on: platform, network: transport, logger: logger, onReady: onReady,
            onFailure: onFailure, onRemoved: onRemoved)
        do {
            try await transport.start(
                identity(member.memberID, member.clusterID), host: member,
                listeningAt: configuration.listenPeerURLs.map(\.description))
        } catch {
            member.stop()
            await transport.stop()
            throw error
        }
        return ClusterMemberProcess(member: member, transport: transport)
    }

    private static func open(
        _ settings: MemberConfiguration, on platform: MemberPlatform, _ logger: Logger,
        asking directory: ClusterDirectory
    ) throws(MemberError) -> BootstrappedMember {
        let forced: ForcedStart = ForcedStart(settings, logger: logger)
        let opened: BootstrappedMember = try MemberLoop.open(settings, on: platform, logger: logger) {
            removal throws(MemberError) in
            try forced.check(removal, asking: directory)
        }
        forced.record()
        return opened
    }
}

/// A running member together with its peer transport, as the client server uses them.
struct ClusterMemberProcess: MemberHandle {
    let member: MemberLoop
    let transport: RaftTransport

    func submit(_ requests: [ClientRequest], sink: any ResponseSink, isIdle: Bool) -> Bool {
        member.submit(requests, sink: sink, isIdle: isIdle)
    }

    var servesClients: Bool { member.servesClients }
    var currentState: MemberState { member.currentState }

    /// Passes the member's statistics, combined with those of the transport, to `body`.
    func withStatistics(_ body: @escaping @Sendable (MemberStatistics) -> Void) -> Bool {
        member.withStatistics { [transport] statistics in
            transport.withStatistics { network in
                var statistics = statistics
                statistics.network = network
                body(statistics)
            }
        }
    }

    /// Stops the member first: transferring the leadership requires the transport.
    func stop() async {
        transport.memberStops()
        member.stop()
        await transport.stop()
    }
}

extension ServerConfiguration {
    /// The source address for connections to other members; nil lets the system choose.
    var peerSource: SocketAddress? {
        get throws { try peerSourceHost.map { try SocketAddress(ipAddress: $0, port: 0) } }
    }

    /// The members of the cluster according to the flags.
    package var initialMembers: [InitialMember] {
        get throws(ValueError) {
            do throws(ValueError) {
                return try InitialCluster.parse(resolvedInitialCluster).map {
                    InitialMember(name: $0.name, peerURL: $0.url.description)
                }
            } catch {
                throw ValueError("error setting up initial cluster: \(error)")
            }
        }
    }

    /// The member's configuration, derived from the flags. The integer conversions cannot overflow, because validation
    /// has bounded the values.
    package var member: MemberConfiguration {
        var member = MemberConfiguration()
        // A range request with fewer rows than this is not handed to another thread, because waking the thread costs
        // more than reading the rows.
        member.plannedRangeRows = 64
        member.clientMemoryBytes = clientServer.memoryLimit
        member.maxWaitingRequests = ClientLimits.Budget(bytes: member.clientMemoryBytes).requests
        member.memoryBytes = ProcessResources().usableBytes ?? member.memoryBytes
        member.name = name
        member.expectsAuthentication = !initialRootPasswordFile.isEmpty
        member.dataDirectory = resolvedDataDirectory
        member.walDirectory = walDirectory.isEmpty ? nil : walDirectory
        member.peerURLs = initialAdvertisePeerURLs.map(\.description)
        member.clientURLs = advertiseClientURLs.map(\.description)
        // The initial cluster is used only at the first start, so it may be invalid for a member with data.
        member.initialCluster = (try? initialMembers) ?? []
        member.initialClusterToken = initialClusterToken
        member.strictReconfigurationCheck = strictReconfigCheck
        member.heartbeatInterval = .milliseconds(Int64(clamping: heartbeatMilliseconds))
        member.electionTimeout = .milliseconds(Int64(clamping: electionMilliseconds))
        member.advancesInitialElectionTicks = initialElectionTickAdvance
        member.preVote = preVote
        // For the following flags, zero selects the default.
        if snapshotCount > 0 { member.snapshotCount = UInt64(snapshotCount.asLimit) }
        if quotaBackendBytes != 0 { member.quotaBytes = quotaBackendBytes < 0 ? nil : quotaBackendBytes }
        // With a negative interval or limit, etcd commits as often as it can.
        if backendBatchInterval != .zero {
            member.checkpointAge = max(backendBatchInterval, .nanoseconds(1))
            member.backendBatchInterval = min(member.backendBatchInterval, member.checkpointAge)
        }
        member.scrubInterval = backendScrubInterval > .zero ? backendScrubInterval : nil
        if backendBatchLimit != 0 { member.backendBatchLimit = max(backendBatchLimit.asLimit, 1) }
        member.maxWALs = maxWALs.asLimit
        member.maxSnapshots = maxSnapshots.asLimit
        member.maxRequestBytes = maxRequestBytes.asLimit
        member.warningApplyDuration = warningApplyDuration
        member.slowRequest = slowRequest
        member.reportsStages = tracing.isEnabled
        member.unsafeNoSync = unsafeNoFsync
        member.tokenTimeToLive = tokenTimeToLive
        member.forcesNewCluster = forceNewCluster
        member.raisesClusterVersion = raiseClusterVersion
        member.dropsV2Keys = !["not-yet", "write-only"].contains(v2Deprecation)
        member.downgradeCheckInterval = downgradeCheckTime > .zero ? downgradeCheckTime : nil
        member.writesLogDirectly = !bufferedWAL
        member.hasReserve = quotaPolicy == "auto" ? nil : quotaPolicy == "reserve"
        member.clearsNoSpaceAlarm = !manualNoSpaceDisarm
        member.learnerLimit = Int(clamping: maxLearners)
        member.leaderPriority = Int16(clamping: leaderPriority)
        if snapshotCatchUpEntries > 0 { member.snapshotCatchUpEntries = UInt64(snapshotCatchUpEntries.asLimit) }
        member.historyRetention = try? historyRetention
        if compactionBatchLimit > 0 {
            member.compactionSlice = min(Int(compactionBatchLimit), MemberLimits.compactionSlice)
        }
        if compactionSleepInterval > .zero { member.compactionPause = compactionSleepInterval }
        if corruptCheckTime > .zero { member.corruptionCheckInterval = corruptCheckTime }
        if checksCompactions { member.compactionHashCheckInterval = compactHashCheckTime }
        member.resyncsCorruptMember = resyncCorruptMember
        member.comparesOnContact = compareOnContact
        member.quarantinesByRollingHash = quarantineByRollingHash
        member.checkpointsLeases = isOn(.leaseCheckpoint)
        member.persistsLeaseCheckpoints = isOn(.leaseCheckpointPersist)
        return member
    }
}
