internal import Base
internal import SwiftASN1

/// A parsed certificate (RFC 5280 section 4), with the fields that `ChainVerifier` needs.
struct X509Certificate: Sendable {
    struct Malformed: Error {}

    /// The X.509 extensions that a certificate may mark as critical: key usage, alternative names, basic and name
    /// constraints, CRL distribution points, the four policy extensions, and extended key usage.
    private static let known: [ASN1ObjectIdentifier] = [15, 17, 19, 30, 31, 32, 33, 36, 54, 37].map { [2, 5, 29, $0] }
    private static let anyPurpose: ASN1ObjectIdentifier = "2.5.29.37.0"

    let encoded: [UInt8]
    let issuer: ArraySlice<UInt8>
    let subject: ArraySlice<UInt8>
    /// The period in which the certificate is valid, in seconds since 1970.
    let validity: (start: Int, end: Int)
    let maySign: Bool
    /// Whether the basic constraints mark the certificate as an authority. A version 1 certificate has no extensions,
    /// so it counts as an authority only if it is trusted directly.
    let isMarkedAsAuthority: Bool
    /// The maximum number of intermediate authorities below this one, or nil for no limit.
    let pathLength: Int?
    let alternativeNames: [GeneralName]
    let constraints: NameConstraints?
    let hasUnknownCriticalExtension: Bool
    /// The extended key usages. An empty list allows any purpose.
    private let purposes: [ASN1ObjectIdentifier]
    /// The identifier of the key that has signed the certificate, or nil if the certificate names none.
    let authorityKey: ArraySlice<UInt8>?
    /// The public key, with its algorithm.
    let key: DERTree
    private let content: SignedContent

    init(_ encoded: [UInt8]) throws {
        self.encoded = encoded
        let parts: [DERTree] = try DERTree(encoded).children
        guard parts.count == 3, parts[2].identifier == .bitString, parts[2].bytes.first == 0 else { throw Malformed() }
        content = try SignedContent(parts)
        let body: DERTree = parts[0]
        // The signed part of a certificate has five DER sequences: the algorithm, the issuer, the validity, the subject
        // and the key.
        let fields: [DERTree] = body.children.filter { $0.identifier == .sequence }
        guard fields.count == 5, fields[0].encoded == parts[1].encoded, fields[2].children.count == 2 else {
            throw Malformed()
        }
        issuer = fields[1].encoded
        subject = fields[3].encoded
        key = fields[4]
        validity = (try fields[2].children[0].secondsSince1970, try fields[2].children[1].secondsSince1970)

        let isVersion3: Bool = body.tagged(0)?.children.first?.bytes == [2]
        let extensions: [[DERTree]] = body.tagged(3)?.children.first?.children.map(\.children) ?? []
        guard isVersion3 || extensions.isEmpty, extensions.allSatisfy({ (2...3).contains($0.count) }),
            Set(extensions.map { $0[0].encoded }).count == extensions.count
        else { throw Malformed() }
        let critical: [DERTree] = extensions.filter { $0.count == 3 && $0[1].bytes != [0] }.map { $0[0] }

        let basic: [DERTree] = try body.extensionValue("2.5.29.19")?.children ?? []
        isMarkedAsAuthority = basic.first.map { $0.identifier == .boolean && $0.bytes == [0xff] } ?? false
        pathLength = try basic.first { $0.identifier == .integer }.map { try Int(derEncoded: $0.encoded) }
        let usage: ArraySlice<UInt8> = try body.extensionValue("2.5.29.15")?.bytes.dropFirst() ?? []
        let signsCertificates: Bool = usage.allSatisfy { $0 == 0 } || (usage.first ?? 0) & 0x04 != 0
        maySign = (isMarkedAsAuthority || !isVersion3) && signsCertificates
        purposes = try body.extensionValue("2.5.29.37")?.children.map { try .init(derEncoded: $0.encoded) } ?? []
        alternativeNames = try body.extensionValue("2.5.29.17")?.children.compactMap(GeneralName.init) ?? []
        // Names must be ASCII, because case folding could turn other letters into those of an excluded name.
        guard alternativeNames.allSatisfy({ $0.kind == .address || $0.bytes.allSatisfy { $0 < 0x80 } }) else {
            throw Malformed()
        }
        authorityKey = body.authorityKey(inField: 3)
        constraints = try body.extensionValue("2.5.29.30").map(NameConstraints.init)
        let hasUnknownConstraint: Bool = constraints?.hasUnknownKind ?? false
        hasUnknownCriticalExtension = critical.contains { name in
            !Self.known.contains(where: name.is) || hasUnknownConstraint && name.is("2.5.29.30")
        }
    }

    func allows(_ purpose: ASN1ObjectIdentifier) -> Bool {
        purposes.isEmpty || purposes.contains(purpose) || purposes.contains(Self.anyPurpose)
    }

    /// False for an RSA key outside Go's range of 1,024 to 8,192 bits. Shorter keys can be broken, and verifying with
    /// longer ones would block the event loop.
    var hasAcceptedKeySize: Bool {
        guard key.children.first?.children.first?.is("1.2.840.113549.1.1.1") == true else { return true }
        let numbers: DERTree? = key.children.last.flatMap { try? DERTree($0.bytes.dropFirst()) }
        guard let modulus = numbers?.children.first?.bytes.drop(while: { $0 == 0 }), let first = modulus.first else {
            return false
        }
        return (1024...8192).contains(8 * modulus.count - first.leadingZeroBitCount)
    }

    /// Returns whether this certificate and `other` stand for the same authority, as a certificate and its renewal do.
    func hasIdentity(of other: X509Certificate) -> Bool {
        subject == other.subject && key.encoded == other.key.encoded && alternativeNames == other.alternativeNames
    }

    var hasAcceptedAlgorithm: Bool { content.hasAcceptedAlgorithm }

    func isSigned(by parent: X509Certificate) -> Bool { content.isSigned(by: parent) }
}

extension DERTree {
    /// The time in a UTCTime or GeneralizedTime node, in seconds since 1970.
    fileprivate var secondsSince1970: Int {
        get throws {
            let (date, seconds): (CivilDate, Int)
            if identifier == .utcTime {
                let time: UTCTime = try UTCTime(derEncoded: encoded)
                date = CivilDate(year: .init(time.year), month: .init(time.month), day: .init(time.day))
                seconds = time.hours * 3600 + time.minutes * 60 + time.seconds
            } else {
                let time: GeneralizedTime = try GeneralizedTime(derEncoded: encoded)
                date = CivilDate(year: .init(time.year), month: .init(time.month), day: .init(time.day))
                seconds = time.hours * 3600 + time.minutes * 60 + time.seconds
            }
            return Int(date.daysSince1970) * 86_400 + seconds
        }
    }
}
