package import NIOSSL
internal import SwiftASN1

#if canImport(Glibc)
    internal import Glibc
#else
    internal import Musl
#endif

/// Returns the current time for checking the validity of certificates, in seconds since 1970.
@Sendable package func certificateTime() -> Int { time(nil) }

/// Verifies a peer's certificate by finding a chain from it to a trusted authority, by the rules of Go's `crypto/x509`.
///
/// The TLS libraries cannot be used for this: BoringSSL's verifier refuses chains that etcd accepts, and
/// swift-certificates cannot read certificates that are signed with RSA-PSS.
package final class ChainVerifier: Sendable {
    /// The extended key usage that the peer's certificate must allow.
    package enum Purpose: Sendable {
        case server, client

        fileprivate var identifier: ASN1ObjectIdentifier { [1, 3, 6, 1, 5, 5, 7, 3, self == .server ? 1 : 2] }
    }

    /// The limits on signature checks and name comparisons while one peer is verified. A peer could otherwise cause
    /// unbounded work by sending many certificates that sign each other.
    private static let signatureLimit: Int = 100
    private static let nameComparisonLimit: Int = 10_000

    package let authorities: [NIOSSLCertificate]
    /// The trusted authorities, keyed by their encoded subject.
    private let trusted: [ArraySlice<UInt8>: [X509Certificate]]
    private let purpose: Purpose
    private let now: @Sendable () -> Int

    /// - Parameter authorities: the certificates to trust. Any that cannot be parsed are left out.
    init(_ authorities: [NIOSSLCertificate], for purpose: Purpose, now: @escaping @Sendable () -> Int) {
        self.authorities = authorities
        trusted = Dictionary(grouping: authorities.compactMap { try? X509Certificate($0.toDERBytes()) }, by: \.subject)
        self.purpose = purpose
        self.now = now
    }

    /// Returns the trusted authorities that have this encoded subject.
    func authorities(named subject: ArraySlice<UInt8>) -> [X509Certificate] { trusted[subject] ?? [] }

    /// Returns whether no certificate can pass both this verifier and `other`, as far as their authorities tell. It is
    /// false if either trusts an intermediate authority without its issuer, because that may descend from an authority
    /// of the other.
    package func isSeparate(from other: ChainVerifier) -> Bool {
        hasAllIssuers && other.hasAllIssuers && keys.isDisjoint(with: other.keys)
    }

    private var hasAllIssuers: Bool { trusted.values.joined().allSatisfy { trusted[$0.issuer] != nil } }

    private var keys: Set<ArraySlice<UInt8>> { Set(trusted.values.joined().map(\.key.encoded)) }

    private struct Search {
        let shown: [X509Certificate]
        /// The time at which the certificates must be valid, or nil if their dates do not matter.
        let time: Int?
        var signatures: Int = 0
        /// The error to report if no valid chain is found. It is the reason why the last correctly signed chain was
        /// rejected, if there was one.
        var obstacle: String = "certificate signed by unknown authority"
    }

    /// Throws unless the peer's certificate has a valid chain to a trusted authority.
    /// - Parameters:
    ///   - shown: the peer's own certificate, followed by the intermediates that it has sent.
    ///   - checksDates: whether the chain must be valid now.
    func verify(_ shown: [NIOSSLCertificate], checksDates: Bool = true) throws(TLSHandshakeError) {
        guard let certificates = try? shown.map({ try X509Certificate($0.toDERBytes()) }), let leaf = certificates.first
        else { throw TLSHandshakeError("tls: failed to parse certificate") }
        guard leaf.hasAcceptedKeySize else {
            throw TLSHandshakeError("tls: the certificate's RSA key has fewer than 1024 or more than 8192 bits")
        }
        var search: Search = Search(shown: Array(certificates.dropFirst()), time: checksDates ? now() : nil)
        if let fault = fault(of: leaf, at: search.time) {
            search.obstacle = fault
        } else if trusted[leaf.subject]?.contains(where: { $0.encoded == leaf.encoded }) == true
            || complete([leaf], &search)
        {
            return
        }
        throw TLSHandshakeError("tls: failed to verify certificate: x509: \(search.obstacle)")
    }

    /// Returns whether `chain`, which starts with the leaf and is valid so far, can be extended to a trusted authority.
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

    private func fault(of certificate: X509Certificate, at time: Int?) -> String? {
        if certificate.hasUnknownCriticalExtension { return "unhandled critical extension" }
        if let time, time < certificate.validity.start || certificate.validity.end < time {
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
