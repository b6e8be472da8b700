@preconcurrency internal import Crypto
public import FoundationEssentials
package import MartletAuth

/// JSON Web Tokens (RFC 7519) as etcd makes them: the claims are `username`, `revision` (of users and roles) and `exp`.
///
/// A further claim, which etcd ignores, binds a token to its user's password. It is the stored hash, encrypted with a
/// key that is derived from the private key, so it tells the token's holder nothing.
public struct SignedTokens: Sendable {
    /// What a valid token says.
    package struct Content: Sendable {
        package var identity: ClientIdentity
        package var expires: Date
        /// The stored password at the login; nil if the token has no such claim, or the key for it is missing here.
        package var password: [UInt8]?
    }

    /// What Go makes of a revision that is no `uint64`. No store reaches it.
    private static let farRevision: UInt64 = 1 << 63

    private let scheme: SignatureScheme
    private let timeToLive: TimeInterval
    /// Nil without a private key. It is kept as bytes, because `SymmetricKey` is not `Sendable` on every platform.
    private let bindingKey: Data?

    private struct Header: Codable {
        var alg: String
        var typ: String? = "JWT"
    }

    private struct Claims: Codable {
        var username: String
        var revision: Double
        var exp: Double?
        /// Not before this time.
        var nbf: Double?
        var martletBinding: String?
    }

    /// - Parameters:
    ///   - method: `RS256`, `PS384`, `ES512`, `HS256`, `EdDSA`, ….
    ///   - privateKey: PEM, or the secret of the `HS` methods. Without it tokens are verified, but none is made.
    ///   - publicKey: PEM; follows from the private key.
    public init(
        method: String, privateKey: Data?, publicKey: Data?, timeToLive: Duration
    ) throws(SignatureSetupError) {
        scheme = try SignatureScheme.make(method, privateKey: privateKey, publicKey: publicKey)
        self.timeToLive = TimeInterval(timeToLive.components.seconds)
        bindingKey = privateKey.map { secret in
            let purpose: Data = Data("martlet token binding".utf8)
            return Data(HMAC<SHA256>.authenticationCode(for: purpose, using: SymmetricKey(data: secret)))
        }
    }

    /// - Parameter password: the user's stored password, to which the token is bound.
    /// - Throws: when there is no private key.
    package func sign(user: String, revision: UInt64, password: [UInt8], now: Date = Date()) throws -> String {
        let expires = (now.timeIntervalSince1970 + timeToLive).rounded(.down)
        var claims = Claims(username: user, revision: Double(revision), exp: expires)
        claims.martletBinding = try bindingKey.map {
            Self.base64URL(try ChaChaPoly.seal(password, using: SymmetricKey(data: $0)).combined)
        }
        let encoder = JSONEncoder()
        let text =
            Self.base64URL(try encoder.encode(Header(alg: scheme.name))) + "."
            + Self.base64URL(try encoder.encode(claims))
        return text + "." + Self.base64URL(try scheme.sign(Data(text.utf8)))
    }

    /// - Returns: nil when the token is malformed, badly signed or expired.
    package func verify(_ token: String, now: Date = Date()) -> Content? {
        let parts = token.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 3, let header = Self.decode(Header.self, parts[0]), header.alg == scheme.name,
            let signature = Self.data(parts[2]), scheme.isValid(signature, Data("\(parts[0]).\(parts[1])".utf8)),
            let claims = Self.decode(Claims.self, parts[1])
        else { return nil }
        let expires = claims.exp.map { Date(timeIntervalSince1970: $0) } ?? .distantFuture
        let begins = claims.nbf.map { Date(timeIntervalSince1970: $0) } ?? .distantPast
        guard begins <= now, now < expires else { return nil }
        // Issuers that cannot know the revision write the largest number that they have, or -1.
        let revision: UInt64 = UInt64(exactly: claims.revision.rounded(.towardZero)) ?? Self.farRevision
        return Content(
            identity: ClientIdentity(user: Array(claims.username.utf8), revision: revision), expires: expires,
            password: claims.martletBinding.flatMap(password(in:)))
    }

    private func password(in binding: String) -> [UInt8]? {
        guard let bindingKey, let sealed = Self.data(binding[...]) else { return nil }
        return try? Array(ChaChaPoly.open(.init(combined: sealed), using: SymmetricKey(data: bindingKey)))
    }

    private static func decode<Value: Decodable>(_ type: Value.Type, _ part: Substring) -> Value? {
        data(part).flatMap { try? JSONDecoder().decode(type, from: $0) }
    }

    private static func base64URL(_ data: Data) -> String {
        data.base64EncodedString()
            .replacing("+", with: "-").replacing("/", with: "_")
            .replacing("=", with: "")
    }

    private static func data(_ base64URL: Substring) -> Data? {
        let text = base64URL.replacing("-", with: "+").replacing("_", with: "/")
        return Data(base64Encoded: text + String(repeating: "=", count: (4 - text.utf8.count % 4) % 4))
    }
}
