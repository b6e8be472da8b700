internal import NIOCore
package import NIOSSL

/// An `NIOSSLContext` together with its configuration, from which further contexts can be made.
package struct PreparedContext: Sendable {
    package let configuration: TLSConfiguration
    package let context: NIOSSLContext

    package init(_ configuration: TLSConfiguration) throws(TLSSetupError) {
        self.configuration = configuration
        context = try NIOSSLContext.make(configuration)
    }
}

extension TLSConfiguration {
    /// How long a closing connection waits for the peer's `close_notify`. A peer that has closed its socket, or does
    /// not read, sends none.
    private static let closeNotifyTimeout = TimeAmount.milliseconds(100)

    /// Applies the settings that servers and clients have in common: versions, cipher suites, curves and signature
    /// algorithms.
    package mutating func set(_ settings: TLSSettings, _ suites: CipherSuites) {
        let minimum = suites.needsTLS13 ? .tls13 : settings.minimumVersion
        minimumTLSVersion = minimum == .tls13 ? .tlsv13 : .tlsv12
        maximumTLSVersion = settings.maximumVersion == .tls12 ? .tlsv12 : .tlsv13
        // NIOSSL's default list has suites without forward secrecy. Go's default has none, and neither has this list.
        cipherSuites = suites.tls12 ?? "ECDH+AESGCM:ECDH+CHACHA20:ECDH+AES256:ECDH+AES128"
        // BoringSSL's default lacks P-521, which etcd's self-signed certificates have, and Ed25519.
        curves = [.x25519_MLKEM768, .x25519, .secp256r1, .secp384r1, .secp521r1]
        verifySignatureAlgorithms = [
            .ecdsaSecp256R1Sha256, .rsaPssRsaeSha256, .rsaPkcs1Sha256, .ecdsaSecp384R1Sha384, .rsaPssRsaeSha384,
            .rsaPkcs1Sha384, .ecdsaSecp521R1Sha512, .ed25519, .rsaPssRsaeSha512, .rsaPkcs1Sha512, .rsaPkcs1Sha1,
        ]
        shutdownTimeout = Self.closeNotifyTimeout
    }
}

extension NIOSSLContext {
    package static func make(_ configuration: TLSConfiguration) throws(TLSSetupError) -> NIOSSLContext {
        do {
            return try NIOSSLContext(configuration: configuration)
        } catch {
            throw TLSSetupError("cannot set up TLS: \(error)")
        }
    }
}
