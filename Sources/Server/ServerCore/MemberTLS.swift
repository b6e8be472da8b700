internal import Base
internal import FoundationEssentials
internal import Logging
internal import MartletClientAPI
internal import MartletPlatformLinux
internal import MartletTLS
internal import Platform

/// A member's TLS contexts for its listeners and for dialling peers. They are created from the flags before anything is
/// opened, so that an invalid certificate is reported first.
struct MemberTLS {
    /// The TLS context for the client URLs, or nil if none of them uses TLS.
    let clients: ServerTLS?
    /// The TLS context for `--listen-client-http-urls`, which serve only HTTP/1.1.
    let plain: ServerTLS?
    let metrics: ServerTLS?
    let peers: ServerTLS?
    let dialling: ClientTLS
    let peerPortRule: PeerPortRule

    /// - Throws: `TLSSetupError`, or `DiskError` when a certificate cannot be generated.
    init(_ configuration: ServerConfiguration, logger: Logger) throws {
        let disk = LinuxDisk()
        let system = SystemAuthorities(disk: disk, environment: ProcessInfo.processInfo.environment)
        let client = try Self.withOwnCertificate(
            configuration.clientTLS, configuration.clientSecurity, kind: "client",
            urls: configuration.listenClientURLs + configuration.listenClientHTTPURLs, configuration, logger)
        let peer = try Self.withOwnCertificate(
            configuration.peerTLS, configuration.peerSecurity, kind: "peer", urls: configuration.listenPeerURLs,
            configuration, logger)
        func server(_ settings: TLSSettings, _ urls: [ServerURL], _ protocols: [String]) throws -> ServerTLS? {
            guard urls.contains(where: \.isSecure) else { return nil }
            return try ServerTLS(
                settings, offering: protocols, disk: disk, system: system, logger: logger)
        }
        clients = try server(
            client, configuration.listenClientURLs,
            configuration.servesHTTPApart ? ClientServer.grpcProtocols : ClientServer.clientProtocols)
        plain = try server(client, configuration.listenClientHTTPURLs, ClientServer.plainProtocols)
        // When the metrics URLs share the client TLS settings, etcd checks a client's certificate against its address,
        // as it does for peers.
        var shared: TLSSettings = client
        shared.checksClientAddress = !configuration.clientSecurity.skipClientSANVerification
        metrics = try server(
            configuration.metricsSecurity.hasCertificate ? configuration.metricsTLS : shared,
            configuration.listenMetricsURLs, ClientServer.plainProtocols)
        peers = try server(peer, configuration.listenPeerURLs.filter { !$0.isUnixSocket }, Self.peerProtocols)
        let rule = PeerPortRule(peers: peers, peer, clients: clients ?? plain)
        peerPortRule = rule
        let ownURLs: [String] = configuration.initialAdvertisePeerURLs.filter(\.isSecure).map(\.description)
        dialling = try ClientTLS(
            peer, disk: disk, system: system, revokingAs: peers, logger: logger,
            willPresent: { names in
                // A member with data needs no flag for its peer URLs. Only a certificate without hosts is sure to fail
                // then.
                let hasHosts: Bool = !names.dnsNames.isEmpty || !names.addresses.isEmpty
                let passes: Bool = ownURLs.isEmpty ? hasHosts : names.match(oneOf: ownURLs)
                if !passes, rule.isNeeded { Self.warnOfOwnCertificate(peer, ownURLs, logger) }
            })
        Self.warnOfPlainURLs(configuration, logger)
        Self.warnOfOpenPeerURLs(configuration, isVerified: peers?.verifiesClients == true, logger)
    }

    var reports: TLSFileReports {
        var reports = TLSFileReports()
        reports.clients = { [clients, plain] in (clients?.reload() ?? []) + (plain?.reload() ?? []) }
        reports.others = { [peers, metrics, dialling] in
            (peers?.reload() ?? []) + (metrics?.reload() ?? []) + dialling.reload()
        }
        reports.peerPortRule = peerPortRule
        reports.ownPeerNames = { [dialling] in dialling.ownNames }
        return reports
    }

    /// Warns of a certificate for dialling peers that fails the ``PeerPortRule``. The warning does not depend on
    /// whether the rule holds, because a new member that is refused cannot learn that.
    private static func warnOfOwnCertificate(_ settings: TLSSettings, _ ownURLs: [String], _ logger: Logger) {
        let file: String =
            settings.clientCertificateFile.isEmpty ? settings.certificateFile : settings.clientCertificateFile
        logger.warning(
            "this member's peer certificate is not valid for its peer URL, so a cluster with tenants may refuse it",
            metadata: [
                "cert-file": "\(file)", "advertise-peer-urls": .array(ownURLs.map { .string($0) }),
                "remedy": "issue it for that URL's host, or start all members with --peer-cert-allowed-cn",
            ])
    }

    /// Warns of peer URLs that accept unauthenticated connections. Any host that can connect to such a URL can write to
    /// the cluster like a member, or stop it with a single message.
    private static func warnOfOpenPeerURLs(
        _ configuration: ServerConfiguration, isVerified: Bool, _ logger: Logger
    ) {
        for url in configuration.listenPeerURLs
        where !(url.isSecure && isVerified) && !url.isUnixSocket && !url.isLoopback {
            logger.warning(
                "this peer URL accepts connections without authentication; use https and --peer-trusted-ca-file",
                metadata: ["peer-url": "\(url)"])
        }
        for url in configuration.listenPeerURLs where url.isSecure && url.isUnixSocket {
            logger.warning("as in etcd, a Unix socket for peers has no TLS", metadata: ["peer-url": "\(url)"])
        }
        if configuration.resyncCorruptMember, !isVerified, !configuration.insecureDatabaseTransfer {
            logger.warning(
                "--resync-corrupt-member gets no database from members without TLS and verified certificates",
                metadata: ["unless-they-have": "--insecure-database-transfer"])
        }
    }

    /// The ALPN protocols that the peer listeners accept. Members offer none when they connect. Other clients must not
    /// negotiate HTTP/2, because etcd does not serve it at peer URLs.
    private static let peerProtocols = ["http/1.1"]

    /// The settings with a self-signed certificate if the flags request one.
    private static func withOwnCertificate(
        _ settings: TLSSettings, _ options: SecurityOptions, kind: String, urls: [ServerURL],
        _ configuration: ServerConfiguration, _ logger: Logger
    ) throws -> TLSSettings {
        guard options.autoTLS else { return settings }
        if options.hasCertificate {
            logger.warning("ignoring \(kind) auto TLS since certs given")
            return settings
        }
        guard urls.contains(where: \.isSecure) else { return settings }
        let years = max(1, Int(clamping: configuration.selfSignedCertificateYears))
        let made = try SelfSignedCertificate.files(
            in: "\(configuration.resolvedDataDirectory)/fixtures/\(kind)", hosts: urls.map(\.host), years: years,
            disk: LinuxDisk(), clock: LinuxClock(), entropy: LinuxEntropy())
        logger.warning(
            "serving with a generated self-signed certificate",
            metadata: ["cert-file": "\(made.certificate)", "key-file": "\(made.key)"])
        var settings = settings
        settings.certificateFile = made.certificate
        settings.keyFile = made.key
        settings.trustsAllServers = true
        return settings
    }

    private static func warnOfPlainURLs(_ configuration: ServerConfiguration, _ logger: Logger) {
        func warn(_ urls: [ServerURL], _ options: SecurityOptions, field: String, flag: String, scheme: String) {
            for url in urls where !url.isSecure {
                let metadata: Logger.Metadata = [field: "\(url)"]
                if options.hasCertificate {
                    logger.warning(
                        "scheme is \(scheme) while key and cert files are present; ignoring key and cert files",
                        metadata: metadata)
                }
                if options.clientCertAuth {
                    logger.warning(
                        "scheme is \(scheme) while \(flag) is enabled; ignoring client cert auth for this URL",
                        metadata: metadata)
                }
            }
        }
        warn(
            configuration.listenMetricsURLs, configuration.metricsSecurity, field: "metrics-url",
            flag: "--metrics-trusted-ca-file", scheme: "http or unix")
        warn(
            configuration.listenPeerURLs, configuration.peerSecurity, field: "peer-url",
            flag: "--peer-client-cert-auth", scheme: "HTTP")
        warn(
            configuration.listenClientURLs + configuration.listenClientHTTPURLs, configuration.clientSecurity,
            field: "client-url", flag: "--client-cert-auth", scheme: "http or unix")
    }
}

extension ServerConfiguration {
    /// The settings for metrics URLs, if they have a certificate of their own.
    var metricsTLS: TLSSettings {
        get throws(TLSSetupError) { try tls(metricsSecurity, flags: .metrics) }
    }

    /// The settings for client URLs.
    var clientTLS: TLSSettings {
        get throws(TLSSetupError) { try tls(clientSecurity, flags: .clients) }
    }

    /// The settings for peer URLs.
    var peerTLS: TLSSettings {
        get throws(TLSSetupError) {
            var settings = try tls(peerSecurity, flags: .peers)
            settings.checksClientAddress = !peerSecurity.skipClientSANVerification
            // Members discovered by DNS are verified by the domain name, unless a certificate authority for peers is
            // set.
            if peerSecurity.trustedCAFile.isEmpty { settings.serverName = discovery.domain }
            return settings
        }
    }

    private func tls(_ options: SecurityOptions, flags: TLSFlags) throws(TLSSetupError) -> TLSSettings {
        var settings = TLSSettings()
        settings.flags = flags
        settings.certificateFile = options.certFile
        settings.keyFile = options.keyFile
        settings.clientCertificateFile = options.clientCertFile
        settings.clientKeyFile = options.clientKeyFile
        settings.trustedCAFile = options.trustedCAFile
        settings.demandsClientCertificates = options.clientCertAuth
        settings.revocationListFile = options.crlFile
        settings.allowedCommonNames = options.allowedCNs
        settings.allowedHostNames = options.allowedHostnames
        settings.cipherSuites = cipherSuites
        settings.minimumVersion = tlsMinimumVersion.isEmpty ? .tls12 : try TLSProtocol(named: tlsMinimumVersion)
        settings.maximumVersion = tlsMaximumVersion.isEmpty ? nil : try TLSProtocol(named: tlsMaximumVersion)
        return settings
    }
}
