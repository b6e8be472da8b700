public import MartletEtcdProto
public import Platform

/// The credentials of a client. They are ignored while authentication is disabled.
public enum ClientCredentials: Sendable, Equatable {
    case none
    /// A token issued by this cluster, see ``SimpleTokens``.
    case simpleToken(String)
    /// The claims of a signed token, which has been verified.
    case claims(ClientIdentity)
    /// The claims of a verified token, with the stored password hash that its user had at login. While the user keeps
    /// that password, changes of users and roles do not invalidate the token. If the identity has the
    /// ``ClientIdentity/unknownRevision``, the hash alone decides. The case is indirect to keep requests small.
    indirect case boundClaims(ClientIdentity, password: [UInt8])
    /// A token that is expired, malformed or has an invalid signature.
    case invalidToken
    /// The common name in a client certificate, which has been verified; empty if it has none.
    case certificate(commonName: String)
    /// A client that was identified when its call arrived. The further requests that the server makes for that call
    /// have the user's current rights, until the user is deleted or gets another password.
    case authenticated(ClientIdentity)
    /// The credentials of a request that the server itself issues.
    case root

    /// Whether the credentials are a token, which can expire, and which a new password invalidates.
    package var isToken: Bool {
        switch self {
        case .simpleToken, .claims, .boundClaims, .invalidToken: true
        case .none, .certificate, .authenticated, .root: false
        }
    }
}

extension ClientIdentity {
    /// Replaces the auth revision of a token that may be from another history, such as the one before a restore. It is
    /// older than every real revision, so no check of the revision passes.
    package static let unknownRevision: UInt64 = 0
}

/// The result of identifying a client.
public enum ClientRecognition: Sendable, Equatable {
    case known(ClientIdentity)
    /// The client's token is unknown so far. The log entry at `index` may create it, but this member has not applied
    /// that entry yet.
    case later(index: UInt64)
}

extension AuthStore {
    /// Removes expired simple tokens. O(1), and O(tokens) once a second.
    public mutating func expireTokens(at now: Instant, timeToLive: Duration) {
        tokens.expire(at: now, timeToLive: timeToLive)
    }

    /// Identifies a client. O(1).
    /// - Parameters:
    ///   - applied: the index of the last applied entry.
    ///   - timeToLive: how long a simple token stays valid after this use.
    /// - Throws: ``EtcdError/invalidAuthToken``, after which clients log in again.
    public mutating func recognize(
        _ credentials: ClientCredentials, at now: Instant, applied: UInt64, timeToLive: Duration
    ) throws(EtcdError) -> ClientRecognition {
        switch credentials {
        case .none: return .known(.anonymous)
        case .claims(let identity): return .known(identity)
        case .boundClaims(let identity, let password):
            // Healthy members can store different hashes of one password. So a token with another hash is not refused
            // here, but is judged by its auth revision.
            guard user(identity.user)?.password == password else { return .known(identity) }
            guard identity.revision == ClientIdentity.unknownRevision else { return .known(renewed(identity)) }
            return .known(ClientIdentity(user: identity.user, revision: revision))
        case .certificate(let name): return .known(ClientIdentity(user: Array(name.utf8), revision: revision))
        case .authenticated(let identity): return .known(renewed(identity))
        case .root: return .known(ClientIdentity(user: Self.rootUser, revision: revision))
        case .invalidToken: throw .invalidAuthToken
        case .simpleToken(let token):
            if let user = tokens.use(token, at: now, timeToLive: timeToLive) {
                return .known(ClientIdentity(user: user, revision: revision))
            }
            guard let index = tokens.awaitedEntry(for: token, applied: applied) else { throw .invalidAuthToken }
            return .later(index: index)
        }
    }
}
