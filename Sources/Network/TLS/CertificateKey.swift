internal import NIOSSL
internal import SwiftASN1

/// The key in a certificate.
package enum CertificateKey {
    /// - Parameter certificate: PEM.
    /// - Returns: the public key as a PEM document of its own.
    /// - Throws: when the text holds no certificate.
    package static func pem(of certificate: String) throws -> String {
        let key = try NIOSSLCertificate(bytes: Array(certificate.utf8), format: .pem).extractPublicKey().toSPKIBytes()
        return PEMDocument(type: "PUBLIC KEY", derBytes: key).pemString
    }
}
