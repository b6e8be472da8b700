package import Logging
package import MartletPlatformLinux
package import NIOCore
internal import NIOSSL
package import Platform
internal import Synchronization

/// The server side of TLS. It applies etcd's rules to client certificates, and reloads its TLS files when they have
/// been replaced.
///
/// ```swift
/// let tls = try ServerTLS(settings, offering: ["h2"], disk: LinuxDisk(), logger: logger)
/// // in the initializer of an accepted channel, before other handlers:
/// try tls.install(on: channel)
/// ```
///
/// Usable from any thread.
package final class ServerTLS: Sendable {
    /// A cache entry: `context` is a copy of the TLS context `base` that also sends clients the names of `authorities`.
    private typealias Named = (base: PreparedContext, authorities: [NIOSSLCertificate], context: PreparedContext)

    private let prepared: Reloading<PreparedContext>
    /// The checks of a client's certificate that follow the chain verification, such as allowed names and revocation.
    /// It is nil if clients are not verified.
    let check: CertificateCheck?
    let verifier: Reloading<ChainVerifier>?
    /// Whether the handshake sends the names of the trusted authorities, by which a client with several certificates
    /// chooses one. As in Go, the names of the system's authorities are not sent.
    private let namesAuthorities: Bool
    private let named: Mutex<Named?> = Mutex(nil)
    private let side: HandshakeGuard.Side
    private let logger: Logger
    private let ownContexts = Atomic(0)

    /// - Parameters:
    ///   - protocols: the protocols for ALPN, the preferred one first.
    ///   - system: the authorities that verify clients if the settings name no CA file, or nil to read them from the
    ///     usual places.
    ///   - names: the DNS resolver for checking clients' certificates against their addresses.
    /// - Throws: when the settings or the files cannot be used.
    package init(
        _ settings: TLSSettings, offering protocols: [String], disk: any Disk,
        system: SystemAuthorities? = nil, names: NameService = .system, logger: Logger,
        now: @escaping @Sendable () -> Int = certificateTime
    ) throws(TLSSetupError) {
        try settings.validate()
        self.logger = logger
        let disk = TLSFileSource(disk)
        side = .server(endpoint: settings.flags == .peers ? "peer" : "client")
        namesAuthorities = !settings.trustedCAFile.isEmpty
        let files = CredentialFiles(settings: settings, disk: disk)
        verifier =
            settings.verifiesClients ? try files.verifier(for: .client, or: system, logger: logger, now: now) : nil
        if verifier?.latest().authorities.isEmpty == true {
            logger.warning(
                "no trusted certificate authorities on this machine, so all clients are refused; set the flag",
                metadata: ["flag": "--\(settings.flags.authorities)"])
        }
        let suites = try CipherSuites(settings.cipherSuites)
        if !suites.missing.isEmpty {
            logger.warning(
                "left out cipher suites that are not supported",
                metadata: ["cipher-suites": .array(suites.missing.map { .string($0) })])
        }
        prepared = try Reloading(
            .certificate, [settings.certificateFile, settings.keyFile], disk: disk, logger: logger
        ) { () throws(TLSSetupError) in
            let pair = try files.serverKeyPair()
            var configuration = TLSConfiguration.makeServerConfiguration(
                certificateChain: pair.chain.map { .certificate($0) }, privateKey: .privateKey(pair.key))
            configuration.set(settings, suites)
            configuration.applicationProtocols = protocols
            if settings.verifiesClients {
                configuration.certificateVerification = .noHostnameVerification
                configuration.trustRoots = .certificates([])
            }
            return try PreparedContext(configuration)
        }
        if settings.verifiesClients {
            let list =
                settings.revocationListFile.isEmpty
                ? nil
                : try Reloading(.revocationList, [settings.revocationListFile], disk: disk, logger: logger) {
                    () throws(TLSSetupError) in try files.revocationList()
                }
            check = CertificateCheck(
                settings, revoked: RevocationWatch(list, logger: logger),
                names: settings.checksClientAddress ? names : nil)
        } else {
            check = nil
        }
    }

    /// Adds the TLS handlers to a channel that has just been accepted. Later handlers receive decrypted bytes, and only
    /// after the peer has passed the checks.
    package func install(on channel: any Channel) throws {
        let pipeline = channel.pipeline.syncOperations
        guard let check, let verifier else {
            try pipeline.addHandler(NIOSSLServerHandler(context: prepared.latest().context))
            return try pipeline.addHandler(HandshakeGuard(side: side, check: nil, logger: logger))
        }
        let chain = VerifiedChain(trusting: verifier)
        let prepared: PreparedContext = try context(naming: chain.verifier.authorities)
        // Prevent TLS session resumption, which skips verification although a certificate may have expired or been
        // revoked since. Sessions are stored in the TLS context, so a client that offers one gets a new, empty context.
        // All other clients share one context, because creating one is slow with many authorities.
        let allowsTLS13 = prepared.configuration.maximumTLSVersion == .tlsv13
        let reader = ClientHelloInspector(allowsTLS13: allowsTLS13) { [self] hello in
            if hello != .new { ownContexts.add(1, ordering: .relaxed) }
            return NIOSSLServerHandler(
                context: hello == .new ? prepared.context : try NIOSSLContext.make(prepared.configuration),
                customVerificationCallback: chain.verify)
        }
        try pipeline.addHandler(reader)
        try pipeline.addHandler(HandshakeGuard(side: side, check: check, chain: chain, logger: logger))
    }

    /// Returns a TLS context that has the newest server certificate and sends clients the names of `authorities`. The
    /// certificate and the CA file are reloaded separately and combined here, because one reload can fail while the
    /// other succeeds.
    private func context(naming authorities: [NIOSSLCertificate]) throws(TLSSetupError) -> PreparedContext {
        let base: PreparedContext = prepared.latest()
        guard namesAuthorities else { return base }
        return try named.withLock { named throws(TLSSetupError) in
            if let named, named.base.context === base.context, named.authorities.elementsEqual(authorities, by: ===) {
                return named.context
            }
            var configuration: TLSConfiguration = base.configuration
            configuration.sendCANameList = true
            configuration.trustRoots = .certificates(authorities)
            let context: PreparedContext = try PreparedContext(configuration)
            named = (base, authorities, context)
            return context
        }
    }

    /// Returns the reload status of the TLS files, and begins to reload the files that have changed.
    package func reload() -> [ReloadStatus] {
        [prepared.status(), verifier?.status(), check?.revoked?.list?.status()].compactMap { $0 }
    }

    /// Whether clients need a certificate issued by a trusted authority.
    package var verifiesClients: Bool { check != nil }

    /// The number of clients so far that have offered to resume a TLS session. Each got a new TLS context, which
    /// prevents the resumption.
    package var connectionsWithOwnContext: Int { ownContexts.load(ordering: .relaxed) }
}

/// Looks up properties of the peer of a TLS connection. The functions must be called on the channel's event loop.
package enum TLSPeer {
    /// Returns whether the channel uses TLS, even if its handshake has not started yet.
    package static func isSecure(_ channel: any Channel) -> Bool {
        let pipeline = channel.pipeline.syncOperations
        return (try? pipeline.handler(type: NIOSSLServerHandler.self)) != nil
            || (try? pipeline.handler(type: ClientHelloInspector.self)) != nil
    }

    /// Returns the common name in the client's verified certificate, which is empty if the certificate has none.
    /// Returns nil if there is no certificate or no TLS.
    package static func commonName(of channel: any Channel) -> String? { names(of: channel)?.commonName }

    /// Returns the names in the client's verified certificate, or nil if there is no certificate or no TLS.
    package static func names(of channel: any Channel) -> CertificateNames? {
        let handler = try? channel.pipeline.syncOperations.handler(type: NIOSSLServerHandler.self)
        return handler?.peerCertificate.flatMap { try? CertificateNames($0) }
    }
}
