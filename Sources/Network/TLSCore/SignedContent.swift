internal import Crypto
internal import SwiftASN1
internal import _CryptoExtras

/// The signed part of a certificate or of a revocation list, with its signature (RFC 5280 sections 4.1.1 and 5.1.1).
struct SignedContent: Sendable {
    private let body: ArraySlice<UInt8>
    private let algorithm: DERTree
    private let signature: ArraySlice<UInt8>

    /// - Parameter parts: the three fields of a certificate or a list: the signed part, the algorithm, the signature.
    init(_ parts: [DERTree]) throws {
        body = parts[0].encoded
        // The algorithm is parsed again, because a node keeps its whole tree alive, which is large for a long list.
        algorithm = try DERTree(parts[1].encoded)
        signature = parts[2].bytes.dropFirst()
    }

    private enum Scheme: Equatable {
        case pkcs1, pss, ecdsa
    }

    /// The accepted signature algorithms, with the size of their SHA-2 digests in bits. Go refuses SHA-1 and MD5.
    private static let schemes: [(name: ASN1ObjectIdentifier, scheme: Scheme, bits: Int)] = [
        ("1.2.840.113549.1.1.11", .pkcs1, 256), ("1.2.840.113549.1.1.12", .pkcs1, 384),
        ("1.2.840.113549.1.1.13", .pkcs1, 512), ("1.2.840.10045.4.3.2", .ecdsa, 256),
        ("1.2.840.10045.4.3.3", .ecdsa, 384), ("1.2.840.10045.4.3.4", .ecdsa, 512),
        // For RSASSA-PSS the digest is a parameter of the algorithm, so these entries are the identifiers of digests.
        ("2.16.840.1.101.3.4.2.1", .pss, 256), ("2.16.840.1.101.3.4.2.2", .pss, 384),
        ("2.16.840.1.101.3.4.2.3", .pss, 512),
    ]

    var hasAcceptedAlgorithm: Bool { isEd25519 || scheme != nil }

    private var isEd25519: Bool { algorithm.children.first?.is("1.3.101.112") ?? false }

    private var scheme: (scheme: Scheme, bits: Int)? {
        let isPSS: Bool = algorithm.children.first?.is("1.2.840.113549.1.1.10") ?? false
        let name: DERTree? = (isPSS ? algorithm.children.last?.tagged(0)?.children.first : algorithm)?.children.first
        return Self.schemes.first { ($0.scheme == .pss) == isPSS && name?.is($0.name) == true }.map { ($1, $2) }
    }

    func isSigned(by parent: X509Certificate) -> Bool {
        if isEd25519 {
            guard parent.key.children.first?.children.first?.is("1.3.101.112") == true,
                let bytes = parent.key.children.last?.bytes.dropFirst(),
                let key = try? Curve25519.Signing.PublicKey(rawRepresentation: bytes)
            else { return false }
            return key.isValidSignature(signature, for: body)
        }
        guard let (scheme, bits) = scheme else { return false }
        return switch bits {
        case 256: isSigned(SHA256.hash(data: body), scheme, by: parent.key.encoded)
        case 384: isSigned(SHA384.hash(data: body), scheme, by: parent.key.encoded)
        default: isSigned(SHA512.hash(data: body), scheme, by: parent.key.encoded)
        }
    }

    private func isSigned(_ digest: some Digest, _ scheme: Scheme, by key: ArraySlice<UInt8>) -> Bool {
        guard scheme == .ecdsa else {
            // Limit the size of an RSA key, because verifying with a huge key from a client would block the event loop.
            guard key.count < 1100, let key = try? _RSA.Signing.PublicKey(unsafeDERRepresentation: Array(key)) else {
                return false
            }
            return key.isValidSignature(
                .init(rawRepresentation: signature), for: digest, padding: scheme == .pss ? .PSS : .insecurePKCS1v1_5)
        }
        do {
            if let key = try? P256.Signing.PublicKey(derRepresentation: key) {
                return key.isValidSignature(try .init(derRepresentation: signature), for: digest)
            }
            if let key = try? P384.Signing.PublicKey(derRepresentation: key) {
                return key.isValidSignature(try .init(derRepresentation: signature), for: digest)
            }
            return try P521.Signing.PublicKey(derRepresentation: key)
                .isValidSignature(.init(derRepresentation: signature), for: digest)
        } catch {
            return false
        }
    }
}
