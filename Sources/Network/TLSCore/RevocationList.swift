internal import NIOSSL
internal import SwiftASN1

/// The certificates that a file of certificate revocation lists revokes (RFC 5280 section 5). Each list counts only for
/// the certificates of its own issuer. The file is trusted, so a signature serves only to tell who the issuer is.
package final class RevocationList: Sendable {
    /// One list of the file.
    private struct Part: Sendable {
        let content: SignedContent
        let issuer: Set<[UInt8]>
        /// The identifier of the key that has signed the list, or nil if the list names none.
        let authorityKey: ArraySlice<UInt8>?
        /// The revoked serial numbers, big-endian and without leading zeros.
        var serials: Set<[UInt8]> = []
        /// Whether the list has entries about certificates of other issuers. Such a list counts for all issuers.
        var isIndirect: Bool = false
    }

    /// The content of the object identifier `certificateIssuer`, the extension that marks an entry of an indirect list.
    private static let certificateIssuer: ArraySlice<UInt8> = [0x55, 0x1D, 0x1D]
    /// Serial numbers of at least this many bytes are random, and so are not assigned twice under one issuer's name.
    private static let randomSerialBytes: Int = 7

    private let parts: [Part]

    /// - Parameter bytes: one or more lists in DER or PEM; see ``RevocationFile``.
    /// - Throws: if the bytes contain a damaged list, or anything that might be the remains of one.
    package init(_ bytes: [UInt8]) throws { parts = try RevocationFile.lists(in: bytes).map(Self.read) }

    /// Reads one revocation list. Every field is checked, so that a certificate or a signing request is not mistaken
    /// for an empty list.
    private static func read(_ list: DERTree) throws -> Part {
        let signed: [DERTree] = list.children
        guard signed.map(\.identifier) == [.sequence, .sequence, .bitString] else { throw Malformed() }
        var fields: ArraySlice<DERTree> = signed[0].children[...]
        func take(_ identifiers: ASN1Identifier...) -> DERTree? {
            fields.first.map { identifiers.contains($0.identifier) } == true ? fields.removeFirst() : nil
        }
        // A revocation list starts with an optional version, the signature algorithm, the issuer, the time
        // `thisUpdate`, and an optional `nextUpdate`.
        _ = take(.integer)
        guard take(.sequence) != nil, let issuer = take(.sequence), take(.utcTime, .generalizedTime) != nil else {
            throw Malformed()
        }
        _ = take(.utcTime, .generalizedTime)
        var part = Part(
            content: try SignedContent(signed), issuer: attributes(of: issuer),
            authorityKey: signed[0].authorityKey(inField: 0))
        for entry in take(.sequence)?.children ?? [] {
            // An entry has the serial number, the time of the revocation, and optional extensions.
            let values: [DERTree] = entry.children
            guard let serial = values.first, serial.identifier == .integer else { throw Malformed() }
            part.serials.insert(canonical(magnitude(serial.bytes)))
            if values.count > 2, values[2].children.contains(where: { $0.children.first?.bytes == certificateIssuer }) {
                part.isIndirect = true
            }
        }
        _ = take(ASN1Identifier(tagWithNumber: 0, tagClass: .contextSpecific))
        guard fields.isEmpty else { throw Malformed() }
        return part
    }

    /// The number of entries in all lists.
    package var count: Int { parts.reduce(0) { $0 + $1.serials.count } }

    /// Returns whether the list of some issuer has this big-endian serial number.
    package func contains(serial: some Sequence<UInt8>) -> Bool {
        let serial: [UInt8] = Self.canonical(serial)
        return parts.contains { $0.serials.contains(serial) }
    }

    /// Returns the first revoked one of a peer's certificates. A trusted authority that the peer sends along with its
    /// own certificate is never revoked: it is trusted until it leaves the CA file.
    /// - Parameters:
    ///   - shown: the peer's own certificate, followed by the intermediates that it has sent.
    ///   - verifier: the verifier that has accepted the certificates, or nil if they are not verified.
    func firstRevoked(of shown: [NIOSSLCertificate], verifiedBy verifier: ChainVerifier?) -> NIOSSLCertificate? {
        for (position, candidate) in shown.enumerated() where contains(serial: candidate.serialNumber) {
            if position > 0, verifier?.authorities.contains(candidate) == true { continue }
            guard let certificate = try? X509Certificate(candidate.toDERBytes()) else { return candidate }
            let serial: [UInt8] = Self.canonical(candidate.serialNumber)
            let trusted: [X509Certificate] = verifier?.authorities(named: certificate.issuer) ?? []
            for part in parts where part.serials.contains(serial) {
                if part.isIndirect || Self.namesIssuer(part, of: certificate, serial, trusted) { return candidate }
                // A tool may have rewritten the issuer's name, and a renewal may have changed its key identifier.
                let sent: [X509Certificate] = shown.dropFirst().compactMap { try? X509Certificate($0.toDERBytes()) }
                let issuers: [X509Certificate] = (trusted + sent).filter { $0.subject == certificate.issuer }
                if issuers.contains(where: { certificate.isSigned(by: $0) && part.content.isSigned(by: $0) }) {
                    return candidate
                }
            }
        }
        return nil
    }

    /// Returns whether a list bears the name of a certificate's issuer, and is not known to come from another authority
    /// of that name, which may count its serial numbers from the same start.
    /// - Parameter trusted: the trusted authorities of that name.
    private static func namesIssuer(
        _ part: Part, of certificate: X509Certificate, _ serial: [UInt8], _ trusted: [X509Certificate]
    ) -> Bool {
        guard let name = try? DERTree(certificate.issuer), attributes(of: name) == part.issuer else { return false }
        // An authority that has changed its key may revoke its earlier certificates with the new one.
        if serial.count >= randomSerialBytes { return true }
        if let listed = part.authorityKey, let own = certificate.authorityKey { return listed == own }
        return !trusted.contains { !certificate.isSigned(by: $0) && part.content.isSigned(by: $0) }
    }

    /// Returns the attributes of a distinguished name, each as its type followed by its value. Their order and their
    /// string types are dropped, because tools change those when they copy an authority's name into a list.
    private static func attributes(of name: DERTree) -> Set<[UInt8]> {
        Set(name.children.flatMap(\.children).map { attribute in attribute.children.flatMap(\.bytes) })
    }

    /// Returns the absolute value of a DER integer, because NIOSSL gives a certificate's serial number without its
    /// sign.
    private static func magnitude(_ integer: ArraySlice<UInt8>) -> [UInt8] {
        guard let first = integer.first, first >= 0x80, let last = integer.lastIndex(where: { $0 != 0 }) else {
            return Array(integer)
        }
        return integer[..<last].map { ~$0 } + [0 &- integer[last]] + integer[(last + 1)...]
    }

    private static func canonical(_ serial: some Sequence<UInt8>) -> [UInt8] { Array(serial.drop { $0 == 0 }) }

    struct Malformed: Error, CustomStringConvertible {
        var description: String = "it holds other DER than a revocation list"
    }
}
