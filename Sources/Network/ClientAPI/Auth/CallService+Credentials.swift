internal import FoundationEssentials
package import MartletAuth
package import MartletHTTP2
internal import MartletTLS

/// State for logins, shared by the services of all event loops.
package struct Logins: Sendable {
    var tokens: Authentication.Tokens
    var passwords: PasswordWorkers
    var takesCertificateNames: Bool

    package init(_ authentication: Authentication) {
        tokens = authentication.tokens
        passwords = PasswordWorkers(authentication.passwords, cost: authentication.passwordCost)
        takesCertificateNames = authentication.takesCertificateNames
    }
}

extension CallService where Connection == ServerConnection {
    package func connectionOpened(_ connection: ServerConnection) {
        guard logins.takesCertificateNames, let channel = connection.channel else { return }
        certificateNames[connection.id] = TLSPeer.commonName(of: channel)
    }

    package func connectionClosed(_ connection: ServerConnection) { certificateNames[connection.id] = nil }
}

/// The credentials of a call, and their expiry time if they are a signed token. A stream may outlive its token, so each
/// request on the stream gets the credentials anew from `current`.
package struct CallCredentials: Sendable {
    package private(set) var credentials: ClientCredentials
    private var expires: Date?

    package init(_ credentials: ClientCredentials = .none) { self.credentials = credentials }

    /// Takes the credentials from the token in a call's metadata. Returns nil if there is no token.
    init?(_ metadata: CallMetadata, _ tokens: Authentication.Tokens) {
        guard var text = metadata.token ?? metadata.authorization else { return nil }
        let scheme = "Bearer "
        if text.hasPrefix(scheme) { text.removeFirst(scheme.count) }
        switch tokens {
        case .simple: credentials = .simpleToken(text)
        case .signed(let tokens):
            let verified = tokens.verify(text)
            credentials = verified?.credentials ?? .invalidToken
            expires = verified?.expires
        }
    }

    var current: ClientCredentials {
        if let expires, expires <= Date() { return .invalidToken }
        return credentials
    }
}

extension CallService {
    /// Returns the credentials of a call's client. A token takes precedence over a certificate. The certificate is
    /// ignored for calls that came through a gateway, because it identifies the gateway and not the client.
    func credentials(
        _ parsed: ParsedMetadata, _ metadata: CallMetadata?, on connection: Connection
    ) -> CallCredentials {
        if let token = parsed.token { return token }
        if certificateNames.isEmpty || metadata?.throughGateway ?? false { return CallCredentials() }
        return CallCredentials(certificateNames[connection.id].map { .certificate(commonName: $0) } ?? .none)
    }
}
