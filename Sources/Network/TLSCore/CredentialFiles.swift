package import Logging
package import NIOSSL
internal import Platform

/// Reads the certificates, keys and revocation lists that `TLSSettings` name. Its errors give the file, its flag and
/// the reason.
package struct CredentialFiles: Sendable {
    let settings: TLSSettings
    let disk: TLSFileSource

    package init(settings: TLSSettings, disk: TLSFileSource) {
        self.settings = settings
        self.disk = disk
    }

    private var flags: TLSFlags { settings.flags }

    /// A certificate with its intermediates, and its key.
    package struct KeyPair: Sendable {
        package var chain: [NIOSSLCertificate]
        package var key: NIOSSLPrivateKey
    }

    /// Reads the certificate and key that the member presents as a server.
    package func serverKeyPair() throws(TLSSetupError) -> KeyPair {
        try keyPair(settings.certificateFile, settings.keyFile, flags: (flags.certificate, flags.key))
    }

    /// Reads the certificate and key that the member presents as a client. They are the server's, unless separate
    /// client files are configured.
    func clientKeyPair() throws(TLSSetupError) -> KeyPair {
        if settings.clientCertificateFile.isEmpty { return try serverKeyPair() }
        return try keyPair(
            settings.clientCertificateFile, settings.clientKeyFile,
            flags: (flags.clientCertificate, flags.clientKey))
    }

    /// The paths of the certificate and key that the member presents as a client. They are empty if none are
    /// configured.
    var clientPaths: (certificate: String, key: String) {
        settings.clientCertificateFile.isEmpty
            ? (settings.certificateFile, settings.keyFile)
            : (settings.clientCertificateFile, settings.clientKeyFile)
    }

    /// Returns a verifier that trusts the authorities in the configured CA file, and reloads that file when it changes.
    /// Without a CA file, the verifier trusts the system's authorities.
    package func verifier(
        for purpose: ChainVerifier.Purpose, or system: SystemAuthorities?, logger: Logger,
        now: @escaping @Sendable () -> Int
    ) throws(TLSSetupError) -> Reloading<ChainVerifier> {
        let path: String = settings.trustedCAFile
        return try Reloading(.authorities, path.isEmpty ? [] : [path], disk: disk, logger: logger) {
            () throws(TLSSetupError) in
            let authorities: [NIOSSLCertificate] =
                path.isEmpty
                ? try (system ?? SystemAuthorities(files: disk)).certificates()
                : try certificates(path, flag: flags.authorities)
            if !path.isEmpty { try report(authorities.count, in: path, to: logger) }
            return ChainVerifier(authorities, for: purpose, now: now)
        }
    }

    /// Logs how many certificates a CA file has, and warns if parts of the file were skipped. As in Go, a PEM block is
    /// skipped if it is indented or not labelled as a certificate. Accepting it would trust more authorities than etcd
    /// does.
    private func report(_ count: Int, in path: String, to logger: Logger) throws(TLSSetupError) {
        let bytes: [UInt8] = try read(path, flag: flags.authorities, limit: TLSLimits.fileBytes)
        let fields: Logger.Metadata = ["file": "\(path)", "certificates": "\(count)"]
        let ends: Int = String(decoding: bytes, as: UTF8.self).split(separator: "\n").count { line in
            line.contains("-----END") && line.contains("CERTIFICATE")
        }
        guard ends > count || bytes.contains(0) else { return logger.debug("read a CA file", metadata: fields) }
        logger.warning("parts of a CA file are no certificates in plain PEM, and are not trusted", metadata: fields)
    }

    package func revocationList() throws(TLSSetupError) -> RevocationList {
        let path = settings.revocationListFile
        let bytes = try read(path, flag: flags.revocationList, limit: TLSLimits.revocationListBytes)
        do {
            return try RevocationList(bytes)
        } catch {
            throw unusable(path, flags.revocationList, "no certificate revocation list in DER or PEM: \(error)")
        }
    }

    private func keyPair(
        _ certificate: String, _ key: String, flags: (certificate: String, key: String)
    ) throws(TLSSetupError) -> KeyPair {
        let chain = try certificates(certificate, flag: flags.certificate)
        let bytes = try read(key, flag: flags.key, limit: TLSLimits.fileBytes)
        let readings: [String] = PEMBlocks.all(in: bytes).filter { $0.contains("PRIVATE KEY-----") }
            .flatMap(PEMBlocks.underEachLabelOfKeys)
        guard let loaded = readings.compactMap({ try? NIOSSLPrivateKey(bytes: Array($0.utf8), format: .pem) }).first
        else { throw unusable(key, flags.key, "no private key in PEM, or one with a passphrase") }
        guard (try? X509Certificate(chain[0].toDERBytes()))?.hasAcceptedKeySize != false else {
            throw unusable(certificate, flags.certificate, "its RSA key has fewer than 1024 or more than 8192 bits")
        }
        let pair = KeyPair(chain: chain, key: loaded)
        do {
            var configuration = TLSConfiguration.makeServerConfiguration(
                certificateChain: [], privateKey: .privateKey(loaded))
            configuration.certificateChain = chain.map { .certificate($0) }
            _ = try NIOSSLContext(configuration: configuration)
        } catch {
            throw TLSSetupError(
                "tls: private key does not match public key: \(key) (--\(flags.key)) is not the key of the first "
                    + "certificate in \(certificate) (--\(flags.certificate))")
        }
        return pair
    }

    private func certificates(_ path: String, flag: String) throws(TLSSetupError) -> [NIOSSLCertificate] {
        let bytes = try read(path, flag: flag, limit: TLSLimits.fileBytes)
        do {
            let all = try NIOSSLCertificate.fromPEMBytes(Array(PEMBlocks.all(in: bytes).joined().utf8))
            if !all.isEmpty { return all }
        } catch {
            // Ignore NIOSSL's error, which has no more detail than the one thrown below.
        }
        throw unusable(path, flag, "tls: failed to find any PEM data in certificate input")
    }

    private func read(_ path: String, flag: String, limit: Int) throws(TLSSetupError) -> [UInt8] {
        do throws(DiskError) {
            let bytes = try disk.read(path, limit + 1)
            if bytes.count <= limit { return bytes }
        } catch {
            throw TLSSetupError("open \(path): \(error.reason.text) (--\(flag))")
        }
        throw unusable(path, flag, "more than \(limit) bytes")
    }

    private func unusable(_ path: String, _ flag: String, _ reason: String) -> TLSSetupError {
        TLSSetupError("\(path) (--\(flag)): \(reason)")
    }
}
