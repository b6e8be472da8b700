// swift-crypto's types are `Sendable` only from version 4 on.
@preconcurrency internal import Crypto
internal import FoundationEssentials
internal import MartletTLS
internal import SwiftASN1
@preconcurrency internal import _CryptoExtras

/// Why tokens cannot be signed or verified with the configured keys.
public struct SignatureSetupError: Error, CustomStringConvertible {
    public let description: String

    init(_ description: String) { self.description = description }
}

/// A method of signing JSON Web Tokens (RFC 7518 and 8037), with its key.
struct SignatureScheme: Sendable {
    let name: String
    /// Signs a message, or throws if no private key is configured.
    let sign: @Sendable (_ message: Data) throws -> Data
    let isValid: @Sendable (_ signature: Data, _ message: Data) -> Bool

    /// Creates the scheme for the signing method `name`, such as `RS256`.
    /// - Parameters:
    ///   - privateKey: the key in PEM, or the shared secret for the `HS` methods.
    ///   - publicKey: the key in PEM. For RSA and ECDSA it may also be a certificate.
    static func make(
        _ name: String, privateKey: Data?, publicKey: Data?
    ) throws(SignatureSetupError) -> SignatureScheme {
        let keys = Keys(name: name, secret: privateKey, publicKey: publicKey)
        return switch name {
        case "HS256": try hmac(SHA256.self, keys)
        case "HS384": try hmac(SHA384.self, keys)
        case "HS512": try hmac(SHA512.self, keys)
        case "RS256": try rsa(SHA256.self, isPSS: false, keys)
        case "RS384": try rsa(SHA384.self, isPSS: false, keys)
        case "RS512": try rsa(SHA512.self, isPSS: false, keys)
        case "PS256": try rsa(SHA256.self, isPSS: true, keys)
        case "PS384": try rsa(SHA384.self, isPSS: true, keys)
        case "PS512": try rsa(SHA512.self, isPSS: true, keys)
        case "ES256":
            try keys.scheme(
                { try P256.Signing.PrivateKey(pemRepresentation: $0) }, \.publicKey,
                { try P256.Signing.PublicKey(pemRepresentation: $0) }, \.rawRepresentation,
                sign: { try $0.signature(for: $1).rawRepresentation },
                isValid: { try $0.isValidSignature(P256.Signing.ECDSASignature(rawRepresentation: $1), for: $2) })
        case "ES384":
            try keys.scheme(
                { try P384.Signing.PrivateKey(pemRepresentation: $0) }, \.publicKey,
                { try P384.Signing.PublicKey(pemRepresentation: $0) }, \.rawRepresentation,
                sign: { try $0.signature(for: $1).rawRepresentation },
                isValid: { try $0.isValidSignature(P384.Signing.ECDSASignature(rawRepresentation: $1), for: $2) })
        case "ES512":
            try keys.scheme(
                { try P521.Signing.PrivateKey(pemRepresentation: $0) }, \.publicKey,
                { try P521.Signing.PublicKey(pemRepresentation: $0) }, \.rawRepresentation,
                sign: { try $0.signature(for: $1).rawRepresentation },
                isValid: { try $0.isValidSignature(P521.Signing.ECDSASignature(rawRepresentation: $1), for: $2) })
        case "EdDSA":
            try keys.scheme(
                { try Curve25519.Signing.PrivateKey(rawRepresentation: Ed25519PEM.key($0, isPrivate: true)) },
                \.publicKey,
                { try Curve25519.Signing.PublicKey(rawRepresentation: Ed25519PEM.key($0, isPrivate: false)) },
                \.rawRepresentation, sign: { try $0.signature(for: $1) },
                isValid: { $0.isValidSignature($1, for: $2) })
        default:
            throw SignatureSetupError(
                "unknown sign-method \"\(name)\"; use HS, RS, PS or ES with 256, 384 or 512, or EdDSA")
        }
    }

    private static func hmac<Function: HashFunction>(
        _: Function.Type, _ keys: Keys
    ) throws(SignatureSetupError) -> SignatureScheme {
        guard let secret = keys.secret, !secret.isEmpty else {
            throw SignatureSetupError("\(keys.name) needs priv-key, a file with the shared secret")
        }
        let key = SymmetricKey(data: secret)
        return SignatureScheme(
            name: keys.name, sign: { Data(HMAC<Function>.authenticationCode(for: $0, using: key)) },
            isValid: { HMAC<Function>.isValidAuthenticationCode($0, authenticating: $1, using: key) })
    }

    private static func rsa<Function: HashFunction>(
        _: Function.Type, isPSS: Bool, _ keys: Keys
    ) throws(SignatureSetupError) -> SignatureScheme {
        let padding: _RSA.Signing.Padding = isPSS ? .PSS : .insecurePKCS1v1_5
        // The "unsafe" initializers accept keys of 1,024 bits and more, as Go does.
        return try keys.scheme(
            { try _RSA.Signing.PrivateKey(unsafePEMRepresentation: $0) }, { RSAVerifier($0.publicKey) },
            { RSAVerifier(try _RSA.Signing.PublicKey(unsafePEMRepresentation: $0)) }, \.key.derRepresentation,
            sign: { try $0.signature(for: Function.hash(data: $1), padding: padding).rawRepresentation },
            isValid: { verifier, signature, message in
                let digest: Function.Digest = Function.hash(data: message)
                return verifier.key.isValidSignature(.init(rawRepresentation: signature), for: digest, padding: padding)
                    || isPSS && verifier.isPSSWithAnySalt(signature, for: digest, by: Function.self)
            })
    }
}

/// The signing method and the contents of the key files that `--auth-token` names.
private struct Keys {
    var name: String
    var secret: Data?
    var publicKey: Data?

    /// Builds a scheme from the private key, the public key or both. If both are given, they must match.
    func scheme<Private: Sendable, Public: Sendable>(
        _ readPrivate: (String) throws -> Private, _ derive: (Private) -> Public,
        _ readPublic: (String) throws -> Public,
        _ bytes: (Public) -> Data, sign: @escaping @Sendable (Private, Data) throws -> Data,
        isValid: @escaping @Sendable (Public, Data, Data) throws -> Bool
    ) throws(SignatureSetupError) -> SignatureScheme {
        let own = try secret.map { pem throws(SignatureSetupError) in try read(pem, "priv-key", readPrivate) }
        let given = try publicKey.map { pem throws(SignatureSetupError) in
            try read(pem, "pub-key") { try readPublic(Self.publicKey(of: $0)) }
        }
        guard let key = own.map(derive) ?? given else {
            throw SignatureSetupError("\(name) needs priv-key or pub-key, a PEM file")
        }
        if let given, bytes(given) != bytes(key) { throw SignatureSetupError("pub-key does not belong to priv-key") }
        let name = name
        return SignatureScheme(
            name: name,
            sign: {
                guard let own else { throw SignatureSetupError("auth: token signing attempted with verify-only key") }
                return try sign(own, $0)
            },
            isValid: { (try? isValid(key, $0, $1)) ?? false })
    }

    /// Returns the public key of a PEM certificate, as Go's JWT library does. Any other PEM text is returned unchanged.
    private static func publicKey(of pem: String) throws -> String {
        try pem.contains("-----BEGIN CERTIFICATE-----") ? CertificateKey.pem(of: pem) : pem
    }

    private func read<Key>(
        _ pem: Data, _ option: String, _ body: (String) throws -> Key
    ) throws(SignatureSetupError) -> Key {
        let block: String = PEMBlocks.first(in: Array(pem)) ?? ""
        for reading in PEMBlocks.underEachLabelOfKeys(block) { if let key = try? body(reading) { return key } }
        do { return try body(block) } catch {
            throw SignatureSetupError("\(option) holds no key for \(name): \(error)")
        }
    }
}

/// Reads Ed25519 keys from PEM. Their DER structures (RFC 8410) are a fixed prefix followed by the key's 32 bytes.
private enum Ed25519PEM {
    private static let privatePrefix: [UInt8] = [
        0x30, 0x2E, 0x02, 0x01, 0x00, 0x30, 0x05, 0x06, 0x03, 0x2B, 0x65, 0x70, 0x04, 0x22, 0x04, 0x20,
    ]
    private static let publicPrefix: [UInt8] = [
        0x30, 0x2A, 0x30, 0x05, 0x06, 0x03, 0x2B, 0x65, 0x70, 0x03, 0x21, 0x00,
    ]

    static func key(_ pem: String, isPrivate: Bool) throws -> [UInt8] {
        let bytes = try PEMDocument(pemString: pem).derBytes
        let prefix = isPrivate ? privatePrefix : publicPrefix
        guard bytes.count == prefix.count + 32, bytes.starts(with: prefix) else {
            throw SignatureSetupError("not an Ed25519 key")
        }
        return Array(bytes.dropFirst(prefix.count))
    }
}
