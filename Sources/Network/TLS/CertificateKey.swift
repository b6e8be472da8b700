internal import NIOSSL
internal import SwiftASN1

/// Extracts the public key from a certificate.
package enum CertificateKey {
    /// Returns the public key of a certificate as a PEM document of its own.
    /// - Parameter certificate: the certificate in PEM.
    /// - Throws: when the text holds no certificate.
    package static func pem(of certificate: String) throws -> String {
        let key = try NIOSSLCertificate(bytes: Array(certificate.utf8), format: .pem).extractPublicKey().toSPKIBytes()
        return PEMDocument(type: "PUBLIC KEY", derBytes: key).pemString
    }
}
