internal import Glibc
internal import NIOSSL
internal import SwiftASN1

/// The time by which BoringSSL judges certificates, in seconds since 1970.
@Sendable package func certificateTime() -> Int { time(nil) }

/// The trusted authorities in the form in which BoringSSL treats them as Go does: a chain may end at any of them.
///
/// BoringSSL takes the first authority of a name even if it has expired, and does not check the dates of an
/// intermediate one at which a chain ends. So it gets only those that are valid, and others when that changes.
struct TrustAnchors: Sendable {
    private static let basicConstraints: ASN1ObjectIdentifier = "2.5.29.19"
    private static let extendedKeyUsage: ASN1ObjectIdentifier = "2.5.29.37"
    private static let anyPurpose: ASN1ObjectIdentifier = "2.5.29.37.0"
    /// To authenticate servers, and clients.
    private static let purposes: [ASN1ObjectIdentifier] = ["1.3.6.1.5.5.7.3.1", "1.3.6.1.5.5.7.3.2"]

    private let anchors: [(certificate: NIOSSLCertificate, start: Int, end: Int)]
    private let now: @Sendable () -> Int
    /// Anchors that are trusted for themselves, and for nothing that they sign. BoringSSL does not ask whether an
    /// anchor may sign.
    let pinned: [NIOSSLCertificate]

    init(_ authorities: [NIOSSLCertificate], now: @escaping @Sendable () -> Int) {
        var (kept, pinned): ([NIOSSLCertificate], [NIOSSLCertificate]) = ([], [])
        for certificate in authorities {
            switch (try? Self.kind(of: certificate)) ?? .root {
            case .root: kept.append(certificate)
            case .intermediate(let trusted): kept.append(trusted)
            case .selfSignedLeaf: pinned.append(certificate)
            case .issuedLeaf: break
            }
        }
        anchors = (kept + pinned).map { ($0, $0.notValidBefore, $0.notValidAfter) }
        self.pinned = pinned
        self.now = now
    }

    var valid: [NIOSSLCertificate] {
        let now: Int = self.now()
        return anchors.filter { $0.start <= now && now < $0.end }.map(\.certificate)
    }

    /// A number that changes whenever ``valid`` does.
    var period: Int {
        let now: Int = self.now()
        return anchors.count { $0.start <= now } + anchors.count { $0.end <= now }
    }

    private enum Kind {
        case root
        /// With OpenSSL's trust settings, without which a chain must go on to a root.
        case intermediate(NIOSSLCertificate)
        case selfSignedLeaf
        /// As in a file that holds a whole chain.
        case issuedLeaf
    }

    private static func kind(of certificate: NIOSSLCertificate) throws -> Kind {
        let bytes: [UInt8] = try certificate.toDERBytes()
        guard let body = try DERTree(bytes).children.first else { return .issuedLeaf }
        // The algorithm, the issuer, the validity, the subject and the key.
        let fields: [DERTree] = body.children.filter { $0.identifier == .sequence }
        let isSelfIssued: Bool = fields.count == 5 && fields[1].encoded == fields[3].encoded
        let flag: DERTree? = try body.extensionValue(basicConstraints)?.children.first
        // Version 1 has no extensions, and Go lets it sign.
        let maySign: Bool = body.tagged(0) == nil || (flag?.identifier == .boolean && flag?.bytes.first != 0)
        guard maySign else { return isSelfIssued ? .selfSignedLeaf : .issuedLeaf }
        if isSelfIssued { return .root }

        let usage: [DERTree]? = try body.extensionValue(extendedKeyUsage)?.children
        let allowed: [ASN1ObjectIdentifier] = purposes.filter { purpose in
            usage?.contains { $0.is(purpose) || $0.is(anyPurpose) } ?? true
        }
        var settings: DER.Serializer = DER.Serializer()
        try settings.appendConstructedNode(identifier: .sequence) { settings in
            try settings.serializeSequenceOf(allowed)
            // Unless the others are rejected, the chain goes on to this authority's own.
            try settings.serializeSequenceOf(
                purposes.filter { !allowed.contains($0) },
                identifier: ASN1Identifier(tagWithNumber: 0, tagClass: .contextSpecific))
        }
        let document: PEMDocument = PEMDocument(type: "TRUSTED CERTIFICATE", derBytes: bytes + settings.serializedBytes)
        return try NIOSSLCertificate.fromPEMBytes(Array(document.pemString.utf8)).first.map { .intermediate($0) }
            ?? .issuedLeaf
    }
}

/// A context, and what it was made of.
struct PreparedContext: Sendable {
    let configuration: TLSConfiguration
    let context: NIOSSLContext

    init(_ configuration: TLSConfiguration) throws(TLSSetupError) {
        self.configuration = configuration
        context = try NIOSSLContext.make(configuration)
    }

    /// The same certificate and key with the anchors that are valid now.
    func renewed(_ anchors: TrustAnchors) -> PreparedContext {
        var configuration: TLSConfiguration = self.configuration
        configuration.trustRoots = .certificates(anchors.valid)
        return (try? PreparedContext(configuration)) ?? self
    }
}
