internal import Base
package import NIOCore
internal import NIOSSL

/// Puts TLS at the start of the pipeline of a channel that is about to connect to a host.
package typealias Handshake = @Sendable (_ channel: any Channel, _ host: String) throws -> Void

extension EtcdClient.TLS {
    /// gRPC's own settings cannot widen BoringSSL's algorithms, which lack Ed25519, and P-521, which the certificates
    /// of etcd's `--auto-tls` have.
    func handshake() throws -> Handshake {
        var tls: TLSConfiguration = .makeClientConfiguration()
        (tls.minimumTLSVersion, tls.applicationProtocols) = (.tlsv12, ["h2"])
        tls.curves = [.x25519, .secp256r1, .secp384r1, .secp521r1]
        tls.verifySignatureAlgorithms = [
            .ecdsaSecp256R1Sha256, .ecdsaSecp384R1Sha384, .ecdsaSecp521R1Sha512, .ed25519, .rsaPssRsaeSha256,
            .rsaPssRsaeSha384, .rsaPssRsaeSha512, .rsaPkcs1Sha256, .rsaPkcs1Sha384, .rsaPkcs1Sha512,
        ]
        if let path = trustedAuthoritiesFile { tls.trustRoots = .certificates(try NIOSSLCertificate.fromPEMFile(path)) }
        if let path = certificateFile {
            tls.certificateChain = try NIOSSLCertificate.fromPEMFile(path).map { .certificate($0) }
        }
        if let path = keyFile { tls.privateKey = .privateKey(try NIOSSLPrivateKey(file: path, format: .pem)) }
        if unsafeSkipsVerification { tls.certificateVerification = .none }
        let context: NIOSSLContext = try NIOSSLContext(configuration: tls)
        return { channel, host in
            // Without a name, the certificate must have the socket's address.
            let name: String? = IPAddress.isValid(host) ? nil : host
            try channel.pipeline.syncOperations.addHandler(
                NIOSSLClientHandler(context: context, serverHostname: name), position: .first)
        }
    }
}
