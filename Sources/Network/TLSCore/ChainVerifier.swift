package import NIOSSL
internal import SwiftASN1

#if canImport(Glibc)
    internal import Glibc
#else
    internal import Musl
#endif

/// The time by which certificates are judged, in seconds since 1970.
@Sendable package func certificateTime() -> Int { time(nil) }

/// Finds a chain from a certificate to a trusted one, by the rules of Go's `crypto/x509`.
///
/// BoringSSL's verifier refuses chains that etcd accepts, and swift-certificates cannot read those with RSA-PSS.
package struct ChainVerifier: Sendable {
    /// What the peer's certificate has to be good for.
    package enum Purpose: Sendable {
        case server, client

        fileprivate var identifier: ASN1ObjectIdentifier { [1, 3, 6, 1, 5, 5, 7, 3, self == .server ? 1 : 2] }
    }

    /// Limits of the work for one peer, which may send many certificates that sign each other.
    private static let signatureLimit: Int = 100
    private static let nameComparisonLimit: Int = 10_000

    package let authorities: [NIOSSLCertificate]
    /// By subject.
    private let trusted: [ArraySlice<UInt8>: [X509Certificate]]
    private let purpose: Purpose
    private let now: @Sendable () -> Int

    /// - Parameter authorities: those that cannot be read are left out.
    init(_ authorities: [NIOSSLCertificate], for purpose: Purpose, now: @escaping @Sendable () -> Int) {
        self.authorities = authorities
        trusted = Dictionary(grouping: authorities.compactMap { try? X509Certificate($0.toDERBytes()) }, by: \.subject)
        self.purpose = purpose
        self.now = now
    }

    private struct Search {
        let shown: [X509Certificate]
        let time: Int
        var signatures: Int = 0
        /// Why the last chain that had the right signatures was given up.
        var obstacle: String = "certificate signed by unknown authority"
    }

    /// - Parameter shown: the peer's certificate, and those that it has sent along.
    func verify(_ shown: [NIOSSLCertificate]) throws(TLSHandshakeError) {
        guard let certificates = try? shown.map({ try X509Certificate($0.toDERBytes()) }), let leaf = certificates.first
        else { throw TLSHandshakeError("tls: failed to parse certificate") }
        guard leaf.hasAcceptedKeySize else {
            throw TLSHandshakeError("tls: the certificate's RSA key has fewer than 1024 or more than 8192 bits")
        }
        var search: Search = Search(shown: Array(certificates.dropFirst()), time: now())
        if let fault = fault(of: leaf, at: search.time) {
            search.obstacle = fault
        } else if trusted[leaf.subject]?.contains(where: { $0.encoded == leaf.encoded }) == true
            || complete([leaf], &search)
        {
            return
        }
        throw TLSHandshakeError("tls: failed to verify certificate: x509: \(search.obstacle)")
    }

    /// Whether a chain that is sound so far, the leaf first, leads to a trusted authority.
    private func complete(_ chain: [X509Certificate], _ search: inout Search) -> Bool {
        let child: X509Certificate = chain[chain.count - 1]
        guard child.hasAcceptedAlgorithm else {
            search.obstacle = "cannot verify signature: insecure or unknown algorithm"
            return false
        }
        let candidates: [(X509Certificate, Bool)] =
            (trusted[child.issuer] ?? []).map { ($0, true) }
            + search.shown.filter { $0.subject == child.issuer }.map { ($0, false) }
        for (parent, isTrusted) in candidates where !chain.contains(where: parent.hasIdentity) {
            search.signatures += 1
            guard search.signatures <= Self.signatureLimit else { return false }
            guard child.isSigned(by: parent) else { continue }
            if let fault = fault(of: parent, at: search.time) ?? fault(of: parent, above: chain, isTrusted: isTrusted) {
                search.obstacle = fault
            } else if isTrusted || complete(chain + [parent], &search) {
                return true
            }
        }
        return false
    }

    private func fault(of certificate: X509Certificate, at time: Int) -> String? {
        if certificate.hasUnknownCriticalExtension { return "unhandled critical extension" }
        guard certificate.validity.start <= time, time <= certificate.validity.end else {
            return "certificate has expired or is not yet valid"
        }
        return certificate.allows(purpose.identifier) ? nil : "certificate specifies an incompatible key usage"
    }

    private func fault(of parent: X509Certificate, above chain: [X509Certificate], isTrusted: Bool) -> String? {
        guard parent.maySign, isTrusted || parent.isMarkedAsAuthority else {
            return "certificate is not authorized to sign other certificates"
        }
        guard chain.count - 1 <= parent.pathLength ?? .max else {
            return "too many intermediates for path length constraint"
        }
        guard let constraints = parent.constraints else { return nil }
        let names: [GeneralName] = chain.flatMap(\.alternativeNames)
        let isAffordable: Bool = isTrusted || names.count * constraints.count <= Self.nameComparisonLimit
        return isAffordable && names.allSatisfy(constraints.allow)
            ? nil : "a root or intermediate certificate is not authorized to sign for this name"
    }
}
