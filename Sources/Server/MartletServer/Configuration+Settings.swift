internal import Base
internal import MartletPlatformLinux
internal import MartletServerCore

extension EmbeddedMember.Configuration {
    private typealias Address = EmbeddedMember.Address

    /// Returns a copy in which each listen address with port 0 has a reserved free port.
    func withChosenPorts() throws -> Self {
        func chosen(_ addresses: [Address]) throws -> [Address] {
            try addresses.map { $0.hasAnyPort ? try Address(reserving: $0.url) : $0 }
        }
        var bound: Self = self
        // If `cluster` has an address for this member, listen there, unless `peerAddresses` names a specific port.
        if let listed = cluster.members[name], peerAddresses.allSatisfy(\.hasAnyPort) { bound.peerAddresses = [listed] }
        bound.clientAddresses = try chosen(clientAddresses)
        bound.peerAddresses = try chosen(bound.peerAddresses)
        bound.metricsAddresses = try chosen(metricsAddresses)
        return bound
    }

    /// Translates this configuration into the server's flag settings, and validates them.
    func settings() throws(ValueError) -> ServerConfiguration {
        try checkRanges()
        var settings: ServerConfiguration = ServerConfiguration()
        settings.name = name
        // Paths are made absolute, because the host program may change its working directory.
        settings.dataDirectory = LinuxDisk().absolutePath(dataDirectory)
        settings.walDirectory = walDirectory.flatMap { $0.isEmpty ? nil : LinuxDisk().absolutePath($0) } ?? ""
        settings.listenClientURLs = try Self.urls(clientAddresses)
        settings.advertiseClientURLs = try Self.urls(advertisedClientAddresses ?? clientAddresses)
        settings.listenPeerURLs = try Self.urls(peerAddresses)
        settings.initialAdvertisePeerURLs = try Self.urls(
            advertisedPeerAddresses ?? cluster.members[name].map { [$0] } ?? peerAddresses)
        settings.listenMetricsURLs = try Self.urls(metricsAddresses)
        settings.enablesConsole = servesConsole
        try describeCluster(in: &settings)
        guard clientTLS == nil || (settings.listenClientURLs + settings.listenMetricsURLs).contains(where: \.isSecure)
        else { throw ValueError("clientTLS would protect nothing: no client address has https") }
        let peers: [ServerURL] = try Self.urls(peerAddresses + cluster.members.values)
        guard peerTLS == nil || peers.contains(where: \.isSecure) else {
            throw ValueError("peerTLS would protect nothing: no peer address has https")
        }
        settings.clientSecurity = clientTLS?.options ?? SecurityOptions()
        settings.peerSecurity = peerTLS?.options ?? SecurityOptions()
        settings.heartbeatMilliseconds = Self.milliseconds(heartbeatInterval)
        settings.electionMilliseconds = Self.milliseconds(electionTimeout)
        switch history {
        case .all: break
        case .period(let period):
            settings.autoCompactionRetention = "\(max(1, Self.milliseconds(period)))ms"
        case .revisions(let count):
            guard count > 0 else { throw ValueError("history must keep at least one revision") }
            settings.autoCompactionMode = "revision"
            settings.autoCompactionRetention = "\(count)"
        }
        settings.quotaBackendBytes = Int64(quotaBytes)
        settings.maxRequestBytes = UInt64(maxRequestBytes)
        if let clientMemoryBytes {
            settings.clientMemoryBytes = UInt64(clientMemoryBytes)
            settings.explicit.insert("client-memory-bytes")
        }
        settings.unsafeNoFsync = unsafeNoSync
        try settings.validate(fromFile: false)
        return settings
    }

    private func checkRanges() throws(ValueError) {
        let counts: KeyValuePairs<String, Int?> = [
            "quotaBytes": quotaBytes, "maxRequestBytes": maxRequestBytes, "clientMemoryBytes": clientMemoryBytes,
            "maxClientConnections": maxClientConnections, "eventLoops": eventLoops,
        ]
        for case (let name, let count?) in counts where count < 1 { throw ValueError("\(name) must be at least 1") }
        guard eventLoops ?? 1 <= 1024 else { throw ValueError("eventLoops must be at most 1024") }
        guard (.zero ... .seconds(86_400)).contains(shutdownTimeout) else {
            throw ValueError("shutdownTimeout must be between 0 and a day")
        }
        guard !dataDirectory.isEmpty else { throw ValueError("dataDirectory is empty") }
        // An empty path probably comes from an unset variable. Accepting it would admit clients without a certificate.
        guard clientTLS?.trustedAuthoritiesFile != "", peerTLS?.trustedAuthoritiesFile != "" else {
            throw ValueError("trustedAuthoritiesFile is empty; nil admits connections without a certificate")
        }
        guard !clientAddresses.isEmpty, !peerAddresses.isEmpty, advertisedPeerAddresses?.isEmpty != true else {
            throw ValueError("a member needs a client address and a peer address")
        }
        // An empty cluster probably comes from an unset variable. Accepting it would make each instance bootstrap its
        // own cluster.
        guard
            cluster.isAlone || !cluster.members.isEmpty || !cluster.domain.isEmpty
                || !cluster.discoveryEndpoints.isEmpty
        else { throw ValueError("the cluster has no members, no domain and no endpoints; for one member use .alone") }
        // Names must not contain commas or equals signs, which are the separators in `--initial-cluster`.
        for name in [name] + cluster.members.keys.sorted() where name.isEmpty || name.contains(where: ",=".contains) {
            throw ValueError("the name \(name.debugDescription) is empty, or has a comma or an equals sign")
        }
        let advertised: [Address] = (advertisedClientAddresses ?? []) + (advertisedPeerAddresses ?? [])
        if let address = (advertised + cluster.members.values).first(where: \.hasAnyPort) {
            throw ValueError("nobody can reach \(address); choose the port first, with Address(reserving:)")
        }
    }

    private func describeCluster(in settings: inout ServerConfiguration) throws(ValueError) {
        settings.initialClusterToken = cluster.token
        settings.initialClusterState = cluster.joins ? "existing" : "new"
        settings.discovery.domain = cluster.domain
        settings.discovery.endpoints = cluster.discoveryEndpoints
        if !cluster.discoveryEndpoints.isEmpty { settings.discovery.token = cluster.token }
        if settings.discovery.isUsed { return }
        _ = try Self.urls(Array(cluster.members.values))
        let pairs: [String] =
            cluster.members.isEmpty
            ? settings.initialAdvertisePeerURLs.map { "\(name)=\($0)" }
            : cluster.members.map { "\($0.key)=\($0.value)" }
        settings.initialCluster = pairs.sorted().joined(separator: ",")
        settings.explicit.insert("initial-cluster")
    }

    private static func urls(_ addresses: [Address]) throws(ValueError) -> [ServerURL] {
        do { return try addresses.map { try ServerURL($0.url) } } catch { throw ValueError("\(error)") }
    }

    private static func milliseconds(_ duration: Duration) -> UInt64 {
        UInt64(clamping: duration.attoseconds / 1_000_000_000_000_000)
    }
}

extension EmbeddedMember.TLS {
    fileprivate var options: SecurityOptions {
        var options: SecurityOptions = SecurityOptions()
        options.certFile = certificateFile
        options.keyFile = keyFile
        options.trustedCAFile = trustedAuthoritiesFile ?? ""
        options.clientCertAuth = namesUsers
        return options
    }
}
