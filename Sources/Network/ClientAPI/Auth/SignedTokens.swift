public import FoundationEssentials
package import MartletAuth

/// JSON Web Tokens (RFC 7519) as etcd makes them: the claims are `username`, `revision` (of users and roles) and `exp`.
public struct SignedTokens: Sendable {
    private let scheme: SignatureScheme
    private let timeToLive: TimeInterval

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
    }

    /// - Throws: when there is no private key.
    package func sign(user: String, revision: UInt64, now: Date = Date()) throws -> String {
        let expires = (now.timeIntervalSince1970 + timeToLive).rounded(.down)
        let claims = Claims(username: user, revision: Double(revision), exp: expires)
        let encoder = JSONEncoder()
        let text =
            Self.base64URL(try encoder.encode(Header(alg: scheme.name))) + "."
            + Self.base64URL(try encoder.encode(claims))
        return text + "." + Self.base64URL(try scheme.sign(Data(text.utf8)))
    }

    /// - Returns: the token's user and its expiry; nil when it is malformed, badly signed or expired.
    package func verify(_ token: String, now: Date = Date()) -> (identity: ClientIdentity, expires: Date)? {
        let parts = token.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 3, let header = Self.decode(Header.self, parts[0]), header.alg == scheme.name,
            let signature = Self.data(parts[2]), scheme.isValid(signature, Data("\(parts[0]).\(parts[1])".utf8)),
            let claims = Self.decode(Claims.self, parts[1]), let revision = UInt64(exactly: claims.revision)
        else { return nil }
        let expires = claims.exp.map { Date(timeIntervalSince1970: $0) } ?? .distantFuture
        let begins = claims.nbf.map { Date(timeIntervalSince1970: $0) } ?? .distantPast
        guard begins <= now, now < expires else { return nil }
        return (ClientIdentity(user: Array(claims.username.utf8), revision: revision), expires)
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
