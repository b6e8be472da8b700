@preconcurrency internal import Crypto
public import FoundationEssentials
package import MartletAuth

/// Signs and verifies JSON Web Tokens (RFC 7519) in etcd's format. The claims are `username`, `revision` (the auth
/// revision) and `exp`.
///
/// A further claim, which etcd ignores, binds a token to its user's password. That claim is the stored password hash,
/// encrypted with a key derived from the private key, so it reveals nothing to the token's holder.
///
/// Another claim says which cluster has issued the token, and when. A restore or a forced start takes the auth revision
/// back, and the same numbers then count other changes. Either needs a new start of the member. So the revision of a
/// token counts only if this cluster has issued the token since the member's start.
public struct SignedTokens: Sendable {
    /// The claims of a verified token.
    package struct Content: Sendable {
        package var identity: ClientIdentity
        package var expires: Date
        /// The user's password hash at the time of the login. It is nil if the token has no such claim, or if this
        /// member lacks the key to decrypt the claim.
        package var password: [UInt8]?
        /// Whether the token's auth revision may count the changes of another history than this member's.
        package var mayHaveOtherHistory: Bool

        /// The credentials with which the member identifies the token's client.
        package var credentials: ClientCredentials {
            var claimed: ClientIdentity = identity
            if mayHaveOtherHistory { claimed.revision = ClientIdentity.unknownRevision }
            return password.map { .boundClaims(claimed, password: $0) } ?? .claims(claimed)
        }
    }

    /// The auth revision used when a token's `revision` claim does not fit a `uint64`. It is the value that Go's
    /// conversion produces, and no real auth revision gets this high.
    private static let farRevision: UInt64 = 1 << 63

    private let scheme: SignatureScheme
    private let timeToLive: TimeInterval
    /// The key that encrypts the user's password hash inside a token, or nil if no private key is configured. It is
    /// kept as bytes, because `SymmetricKey` is not `Sendable` on every platform.
    private let bindingKey: Data?
    /// The time at which the member has started.
    private let started: Date
    /// The ID of the member's cluster. Set it before the first token is issued or verified.
    package var clusterID: String = ""

    private struct Header: Codable {
        var alg: String
        var typ: String? = "JWT"
    }

    private struct Claims: Codable {
        var username: String
        var revision: Double
        var exp: Double?
        /// The "not before" claim: the token is invalid before this time.
        var nbf: Double?
        var martletBinding: String?
        var martletOrigin: Origin?
    }

    /// The cluster that has issued a token, and the time of that. The standard claim `iat` is not used, because some
    /// releases of etcd refuse a token whose `iat` is ahead of their clock.
    private struct Origin: Codable {
        var cluster: String
        /// The seconds since 1970, with their fraction.
        var time: Double
    }

    /// - Parameters:
    ///   - method: the signing method, such as `RS256`, `PS384`, `ES512`, `HS256` or `EdDSA`.
    ///   - privateKey: the key in PEM, or the secret of the `HS` methods. Without a private key, tokens can be verified
    ///     but not issued.
    ///   - publicKey: the key in PEM. If it is nil, it is derived from the private key.
    ///   - started: the time at which the member has started.
    public init(
        method: String, privateKey: Data?, publicKey: Data?, timeToLive: Duration, started: Date = Date()
    ) throws(SignatureSetupError) {
        self.started = started
        scheme = try SignatureScheme.make(method, privateKey: privateKey, publicKey: publicKey)
        self.timeToLive = TimeInterval(timeToLive.components.seconds)
        bindingKey = privateKey.map { secret in
            let purpose: Data = Data("martlet token binding".utf8)
            return Data(HMAC<SHA256>.authenticationCode(for: purpose, using: SymmetricKey(data: secret)))
        }
    }

    /// Issues a token for a user.
    /// - Parameter password: the user's stored password hash, to which the token is bound.
    /// - Throws: if there is no private key.
    package func sign(user: String, revision: UInt64, password: [UInt8], now: Date = Date()) throws -> String {
        let expires = (now.timeIntervalSince1970 + timeToLive).rounded(.down)
        var claims = Claims(username: user, revision: Double(revision), exp: expires)
        claims.martletBinding = try bindingKey.map {
            Self.base64URL(try ChaChaPoly.seal(password, using: SymmetricKey(data: $0)).combined)
        }
        claims.martletOrigin = Origin(cluster: clusterID, time: now.timeIntervalSince1970)
        let encoder = JSONEncoder()
        let text =
            Self.base64URL(try encoder.encode(Header(alg: scheme.name))) + "."
            + Self.base64URL(try encoder.encode(claims))
        return text + "." + Self.base64URL(try scheme.sign(Data(text.utf8)))
    }

    /// Returns the claims of a token, or nil if the token is malformed, badly signed or expired.
    package func verify(_ token: String, now: Date = Date()) -> Content? {
        let parts = token.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 3, let header = Self.decode(Header.self, parts[0]), header.alg == scheme.name,
            let signature = Self.data(parts[2]), scheme.isValid(signature, Data("\(parts[0]).\(parts[1])".utf8)),
            let claims = Self.decode(Claims.self, parts[1])
        else { return nil }
        let expires = claims.exp.map { Date(timeIntervalSince1970: $0) } ?? .distantFuture
        let begins = claims.nbf.map { Date(timeIntervalSince1970: $0) } ?? .distantPast
        guard begins <= now, now < expires else { return nil }
        // Tokens issued outside the cluster cannot know the auth revision. Their `revision` claim is the issuer's
        // largest number, or -1.
        let revision: UInt64 = UInt64(exactly: claims.revision.rounded(.towardZero)) ?? Self.farRevision
        return Content(
            identity: ClientIdentity(user: Array(claims.username.utf8), revision: revision), expires: expires,
            password: claims.martletBinding.flatMap(password(in:)), mayHaveOtherHistory: mayHaveOtherHistory(claims))
    }

    private func mayHaveOtherHistory(_ claims: Claims) -> Bool {
        // A token of etcd or of another issuer has nothing but its revision to be judged by.
        guard claims.martletBinding != nil else { return false }
        guard let origin = claims.martletOrigin else { return true }
        return origin.cluster != clusterID || origin.time < started.timeIntervalSince1970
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
