package import Logging
package import NIOCore
internal import NIOPosix
internal import NIOSSL
internal import Synchronization

/// The client side of TLS: verifies servers and presents the member's certificate on request.
///
/// Usable from any thread.
package final class ClientTLS: Sendable {
    private typealias Loaded = (context: Reloading<PreparedContext>, verifier: Reloading<ChainVerifier>?)

    private let load: @Sendable () throws(TLSSetupError) -> Loaded
    /// The TLS context and the verifier of server certificates, or nil until the TLS files are first needed.
    private let loaded = Mutex<Loaded?>(nil)
    private let check: CertificateCheck
    private let verifiesServers: Bool
    private let serverName: String
    private let logger: Logger

    /// - Parameters:
    ///   - settings: the TLS settings. If they name no certificate, the client presents none. If they name no CA file,
    ///     the system's authorities are trusted. If they name no file at all, nothing is read before the first
    ///     connection.
    ///   - protocols: the protocols offered by ALPN.
    ///   - system: the system's authorities, or nil to read them from the usual places.
    ///   - willPresent: receives the names in each certificate that the client has loaded, before it is presented.
    /// - Throws: when the settings or the files cannot be used.
    package init(
        _ settings: TLSSettings, offering protocols: [String] = [], files disk: TLSFileSource,
        system: SystemAuthorities? = nil, revoked: RevocationWatch? = nil, logger: Logger,
        willPresent: (@Sendable (CertificateNames) -> Void)? = nil,
        now: @escaping @Sendable () -> Int = certificateTime
    ) throws(TLSSetupError) {
        try settings.validate()
        self.logger = logger
        let files = CredentialFiles(settings: settings, disk: disk)
        let system = system ?? SystemAuthorities(files: disk)
        let suites = try CipherSuites(settings.cipherSuites)
        let shown = [files.clientPaths.certificate, files.clientPaths.key].filter { !$0.isEmpty }
        load = { () throws(TLSSetupError) in
            // Read a configured CA file even if servers are not verified, so that a mistake in it is reported.
            let verifier: Reloading<ChainVerifier>? =
                settings.trustsAllServers && settings.trustedCAFile.isEmpty
                ? nil : try files.verifier(for: .server, or: system, logger: logger, now: now)
            let context = try Reloading(.certificate, shown, disk: disk, logger: logger) {
                () throws(TLSSetupError) in
                var configuration = TLSConfiguration.makeClientConfiguration()
                configuration.set(settings, suites)
                configuration.applicationProtocols = protocols
                if !shown.isEmpty {
                    let pair = try files.clientKeyPair()
                    configuration.certificateChain = pair.chain.map { .certificate($0) }
                    configuration.privateKey = .privateKey(pair.key)
                    willPresent?((try? CertificateNames(pair.chain[0])) ?? CertificateNames())
                }
                if settings.trustsAllServers {
                    configuration.certificateVerification = .none
                } else {
                    configuration.certificateVerification = .noHostnameVerification
                    configuration.trustRoots = .certificates([])
                }
                return try PreparedContext(configuration)
            }
            return (context, verifier)
        }
        serverName = settings.serverName
        verifiesServers = !settings.trustsAllServers
        // As in etcd, the allowed common names and host names for clients also apply to the servers that this member
        // dials.
        check = CertificateCheck(settings, revoked: revoked, names: nil)
        if !shown.isEmpty || !settings.trustedCAFile.isEmpty { _ = try self.files() }
    }

    private func files() throws(TLSSetupError) -> Loaded {
        try loaded.withLock { loaded throws(TLSSetupError) in
            if let loaded { return loaded }
            let made = try load()
            loaded = made
            return made
        }
    }

    /// Loads the TLS files on another thread if they are not loaded yet, so that `install` does not block. The future
    /// fails with a `TLSSetupError` if the files cannot be used.
    package func ready(on eventLoop: any EventLoop) -> EventLoopFuture<Void> {
        if loaded.withLock({ $0 != nil }) { return eventLoop.makeSucceededVoidFuture() }
        return NIOThreadPool.singleton.runIfActive(eventLoop: eventLoop) { _ = try self.files() }
    }

    /// Returns the reload status of the TLS files, and begins to reload the files that have changed.
    package func reload() -> [ReloadStatus] {
        let files: Loaded? = loaded.withLock { $0 }
        return [files?.context.status(), files?.verifier?.status()].compactMap { $0 }
    }

    /// The names in the certificate that the next connection will present, or nil if there is none.
    package var ownNames: CertificateNames? {
        let files: Loaded? = loaded.withLock { $0 }
        guard case .certificate(let own)? = files?.context.latest().configuration.certificateChain.first else {
            return nil
        }
        return try? CertificateNames(own)
    }

    /// Returns the server name (SNI) to send for `host`, without a final dot, or nil for an IP address (RFC 6066
    /// section 3). Go's servers abort a handshake whose name ends with a dot.
    package static func serverNameIndication(for host: String) -> String? {
        var name: Substring = host[...]
        while name.hasSuffix(".") { name.removeLast() }
        let withoutZone: String = String(name.prefix { $0 != "%" })
        return name.isEmpty || CertificateNames.address(withoutZone) != nil ? nil : String(name)
    }

    /// Adds the TLS handlers at the front of a channel that has sent nothing yet. The first call blocks on the disk,
    /// unless ``ready(on:)`` has completed.
    /// - Parameters:
    ///   - host: the name or address for which the server's certificate must be valid, unless the settings give a
    ///     `serverName`.
    ///   - verified: succeeds when the handshake has ended and the server has passed the checks.
    package func install(on channel: any Channel, host: String, verified: EventLoopPromise<Void>? = nil) throws {
        let pipeline = channel.pipeline.syncOperations
        let host = serverName.isEmpty ? host : serverName
        let name = Self.serverNameIndication(for: host)
        var check = check
        let (context, trusted) = try files()
        guard verifiesServers, let trusted else {
            return try pipeline.addHandlers(
                NIOSSLClientHandler(context: context.latest().context, serverHostname: name),
                HandshakeGuard(side: .client, check: check, logger: logger, verified: verified),
                LateRefusalHandler(), position: .first)
        }
        check.host = host
        let chain = VerifiedChain(trusting: trusted)
        try pipeline.addHandlers(
            NIOSSLClientHandler(
                context: context.latest().context, serverHostname: name, customVerificationCallback: chain.verify),
            HandshakeGuard(side: .client, check: check, chain: chain, logger: logger, verified: verified),
            LateRefusalHandler(), position: .first)
    }
}
