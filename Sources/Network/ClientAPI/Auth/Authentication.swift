package import Base
package import Platform

/// The configuration of how a server's clients log in, and how they authenticate afterwards.
public struct Authentication: Sendable {
    /// The kind of token that a client gets when it logs in.
    public enum Tokens: Sendable {
        /// Random text that the members of the cluster keep in memory.
        case simple
        /// Signed claims, which no member has to remember.
        case signed(SignedTokens)
    }

    public var tokens = Tokens.simple
    /// bcrypt's cost for new passwords: each step doubles the time.
    public var passwordCost = 10
    /// Whether the common name in a client's certificate names its user. If so, the listeners must require
    /// certificates.
    public var takesCertificateNames = false
    let passwords: any Passwords

    package init(passwords: any Passwords) { self.passwords = passwords }

    /// Returns these settings for a member of the given cluster, which signed tokens name as their origin.
    package func inCluster(_ id: ClusterID) -> Authentication {
        guard case .signed(var signed) = tokens else { return self }
        signed.clusterID = "\(id)"
        var settings: Authentication = self
        settings.tokens = .signed(signed)
        return settings
    }
}
