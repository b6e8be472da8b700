package import Logging
package import NIOCore

#if os(Linux)
    internal import FoundationEssentials
    internal import MartletTLSCore
#else
    internal import Base
    internal import NIOSSL
    internal import Synchronization
#endif

/// Puts TLS at the start of the pipeline of a channel that is about to connect to a host.
package typealias Handshake = @Sendable (_ channel: any Channel, _ host: String) throws -> Void

extension EtcdClient.TLS {
    /// Returns a function that adds TLS to a new connection. Each new connection picks up renewed certificates.
    /// - Parameter protocols: the protocols to offer by ALPN.
    package func handshake(offering protocols: [String], logger: Logger) throws(ClientError) -> Handshake {
        guard (certificateFile == nil) == (keyFile == nil) else {
            throw ClientError(.configuration, "a client's certificate and its key go together")
        }
        guard trustedAuthorities == nil || trustedAuthoritiesFile == nil, identity == nil || keyFile == nil else {
            throw ClientError(.configuration, "a certificate is given both as a file and in memory")
        }
        do { return try load(protocols, logger) } catch {
            let files = [paths.authorities, paths.certificate, keyFile].compactMap(\.self)
            throw ClientError(.configuration, "cannot use \(files) for TLS: \(error)")
        }
    }

    /// The paths of the PEM files. PEM text in memory gets the name of its property as a pseudo-path.
    private var paths: (authorities: String?, certificate: String?, key: String?) {
        let own: String? = identity.map { _ in "TLS.identity" }
        let authorities: String? = trustedAuthorities.map { _ in "TLS.trustedAuthorities" }
        return (authorities ?? trustedAuthoritiesFile, own ?? certificateFile, own ?? keyFile)
    }

    /// Returns the in-memory PEM text for a pseudo-path, or nil if `path` names a real file.
    private func text(at path: String) -> [UInt8]? {
        (path == paths.authorities ? trustedAuthorities : path == paths.key ? identity : nil).map {
            Array($0.text().utf8)
        }
    }

    #if os(Linux)
        /// Loads TLS settings that verify certificates by Go's rules, as Martlet's server does. Those rules let a
        /// client trust an intermediate authority or the server's own certificate, which operators rely on.
        private func load(_ protocols: [String], _ logger: Logger) throws -> Handshake {
            // `TLSSettings` treats an empty path as unset, which would silently trust the system's authorities.
            guard ![trustedAuthoritiesFile, certificateFile, keyFile].contains("") else {
                throw ClientError(.configuration, "a path is empty")
            }
            var settings = TLSSettings()
            settings.certificateFile = paths.certificate ?? ""
            settings.keyFile = paths.key ?? ""
            settings.trustedCAFile = paths.authorities ?? ""
            settings.trustsAllServers = unsafeSkipsVerification
            let system = SystemAuthorities(files: .system, environment: ProcessInfo.processInfo.environment)
            let files = TLSFileSource(inMemory: { text(at: $0) })
            let tls = try ClientTLS(settings, offering: protocols, files: files, system: system, logger: logger)
            return { try tls.install(on: $0, host: $1) }
        }
    #else
        private final class LastContext: Sendable {
            let value: Mutex<NIOSSLContext>

            init(_ context: NIOSSLContext) { value = Mutex(context) }
        }

        private func load(_ protocols: [String], _ logger: Logger) throws -> Handshake {
            let last = LastContext(try context(protocols))
            return { channel, host in
                do {
                    let renewed = try context(protocols)
                    last.value.withLock { $0 = renewed }
                } catch {
                    logger.warning(
                        "cannot reload TLS files; the former ones stay in use", metadata: ["error": "\(error)"])
                }
                // Without a server name, the certificate must match the socket's IP address. A trailing dot is removed,
                // because Go servers refuse it.
                let bare = host.hasSuffix(".") ? String(host.dropLast()) : host
                let name = IPAddress.isValid(bare) ? nil : bare
                try channel.pipeline.syncOperations.addHandler(
                    NIOSSLClientHandler(context: last.value.withLock { $0 }, serverHostname: name), position: .first)
            }
        }

        /// Builds a TLS context with explicit algorithms. BoringSSL's defaults lack Ed25519, and also P-521, which the
        /// certificates of etcd's `--auto-tls` use.
        private func context(_ protocols: [String]) throws -> NIOSSLContext {
            var tls = TLSConfiguration.makeClientConfiguration()
            tls.minimumTLSVersion = .tlsv12
            tls.applicationProtocols = protocols
            tls.curves = [.x25519, .secp256r1, .secp384r1, .secp521r1]
            tls.verifySignatureAlgorithms = [
                .ecdsaSecp256R1Sha256, .ecdsaSecp384R1Sha384, .ecdsaSecp521R1Sha512, .ed25519, .rsaPssRsaeSha256,
                .rsaPssRsaeSha384, .rsaPssRsaeSha512, .rsaPkcs1Sha256, .rsaPkcs1Sha384, .rsaPkcs1Sha512,
            ]
            func certificates(_ path: String) throws -> [NIOSSLCertificate] {
                try text(at: path).map(NIOSSLCertificate.fromPEMBytes) ?? NIOSSLCertificate.fromPEMFile(path)
            }
            if let path = paths.authorities { tls.trustRoots = .certificates(try certificates(path)) }
            if let path = paths.certificate { tls.certificateChain = try certificates(path).map { .certificate($0) } }
            if let path = paths.key {
                let key = try text(at: path).map { try NIOSSLPrivateKey(bytes: $0, format: .pem) }
                tls.privateKey = .privateKey(try key ?? NIOSSLPrivateKey(file: path, format: .pem))
            }
            if unsafeSkipsVerification { tls.certificateVerification = .none }
            return try NIOSSLContext(configuration: tls)
        }
    #endif
}
