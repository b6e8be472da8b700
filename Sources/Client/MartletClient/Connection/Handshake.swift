package import Logging
package import NIOCore

#if os(Linux)
    internal import FoundationEssentials
    internal import MartletPlatformLinux
    internal import MartletTLS
#else
    internal import Base
    internal import NIOSSL
    internal import Synchronization
#endif

/// Puts TLS at the start of the pipeline of a channel that is about to connect to a host.
package typealias Handshake = @Sendable (_ channel: any Channel, _ host: String) throws -> Void

extension EtcdClient.TLS {
    /// A renewed certificate is shown from the next connection on.
    /// - Parameter protocols: those offered by ALPN.
    package func handshake(offering protocols: [String], logger: Logger) throws(ClientError) -> Handshake {
        guard (certificateFile == nil) == (keyFile == nil) else {
            throw ClientError(.configuration, "a client's certificate and its key go together")
        }
        do { return try load(protocols, logger) } catch {
            let files = [trustedAuthoritiesFile, certificateFile, keyFile].compactMap(\.self)
            throw ClientError(.configuration, "cannot use \(files) for TLS: \(error)")
        }
    }

    #if os(Linux)
        /// By Go's rules, as in the server: runbooks trust an intermediate authority, or the server's own certificate.
        private func load(_ protocols: [String], _ logger: Logger) throws -> Handshake {
            // To the server's code an empty path is none, which would trust the system's authorities.
            guard ![trustedAuthoritiesFile, certificateFile, keyFile].contains("") else {
                throw ClientError(.configuration, "a path is empty")
            }
            var settings = TLSSettings()
            (settings.certificateFile, settings.keyFile) = (certificateFile ?? "", keyFile ?? "")
            settings.trustedCAFile = trustedAuthoritiesFile ?? ""
            settings.trustsAllServers = unsafeSkipsVerification
            let system = SystemAuthorities(disk: LinuxDisk(), environment: ProcessInfo.processInfo.environment)
            let tls = try ClientTLS(settings, offering: protocols, disk: LinuxDisk(), system: system, logger: logger)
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
                // Without a name, the certificate must have the socket's address. Go's servers refuse a final dot.
                let bare = host.hasSuffix(".") ? String(host.dropLast()) : host
                let name = IPAddress.isValid(bare) ? nil : bare
                try channel.pipeline.syncOperations.addHandler(
                    NIOSSLClientHandler(context: last.value.withLock { $0 }, serverHostname: name), position: .first)
            }
        }

        /// BoringSSL's own algorithms lack Ed25519, and P-521, which the certificates of etcd's `--auto-tls` have.
        private func context(_ protocols: [String]) throws -> NIOSSLContext {
            var tls = TLSConfiguration.makeClientConfiguration()
            (tls.minimumTLSVersion, tls.applicationProtocols) = (.tlsv12, protocols)
            tls.curves = [.x25519, .secp256r1, .secp384r1, .secp521r1]
            tls.verifySignatureAlgorithms = [
                .ecdsaSecp256R1Sha256, .ecdsaSecp384R1Sha384, .ecdsaSecp521R1Sha512, .ed25519, .rsaPssRsaeSha256,
                .rsaPssRsaeSha384, .rsaPssRsaeSha512, .rsaPkcs1Sha256, .rsaPkcs1Sha384, .rsaPkcs1Sha512,
            ]
            if let path = trustedAuthoritiesFile {
                tls.trustRoots = .certificates(try NIOSSLCertificate.fromPEMFile(path))
            }
            if let path = certificateFile {
                tls.certificateChain = try NIOSSLCertificate.fromPEMFile(path).map { .certificate($0) }
            }
            if let path = keyFile { tls.privateKey = .privateKey(try NIOSSLPrivateKey(file: path, format: .pem)) }
            if unsafeSkipsVerification { tls.certificateVerification = .none }
            return try NIOSSLContext(configuration: tls)
        }
    #endif
}
