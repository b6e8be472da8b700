package import Base

/// The value of `--auth-token`: `simple`, or `jwt` with its options:
/// `jwt,sign-method=RS256,priv-key=token.pem,ttl=10m`.
package enum TokenOptions: Sendable, Equatable {
    case simple
    /// - Parameters:
    ///   - privateKey: the path of the private key; empty if tokens are only verified.
    ///   - publicKey: the path of the public key, or empty.
    ///   - unknown: names of options that have no effect.
    case signed(method: String, privateKey: String, publicKey: String, timeToLive: Duration, unknown: [String])

    /// - Parameter defaultTimeToLive: the lifetime of JWTs if `text` names no `ttl`.
    package init(_ text: String, defaultTimeToLive: Duration) throws(ValueError) {
        let parts = text.split(separator: ",", omittingEmptySubsequences: false).map(String.init)
        switch parts[0] {
        // etcd ignores any options after `simple`.
        case "", "simple": self = .simple
        case "jwt":
            var options: [String: String] = [:]
            for part in parts.dropFirst() {
                let pair = part.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
                guard pair.count == 2 else { throw ValueError("--auth-token: \"\(part)\" is not NAME=VALUE") }
                guard options.updateValue(pair[1], forKey: pair[0]) == nil else {
                    throw ValueError("--auth-token has \(pair[0]) twice")
                }
            }
            let unknown = Set(options.keys).subtracting(["sign-method", "priv-key", "pub-key", "ttl"]).sorted()
            guard let method = options["sign-method"] else { throw ValueError("--auth-token=jwt needs sign-method=…") }
            let written: String = options["ttl", default: ""]
            let timeToLive: Duration? = written.isEmpty ? defaultTimeToLive : GoDuration.parse(written)
            guard let timeToLive, timeToLive >= .seconds(1) else {
                throw ValueError("--auth-token: ttl must be a duration of at least 1s, such as 10m")
            }
            self = .signed(
                method: method, privateKey: options["priv-key", default: ""],
                publicKey: options["pub-key", default: ""], timeToLive: timeToLive, unknown: unknown)
        default: throw ValueError("--auth-token: unknown kind \"\(parts[0])\"; use simple or jwt")
        }
    }
}

extension ServerConfiguration {
    /// The parsed value of `--auth-token`.
    package var tokenOptions: TokenOptions {
        get throws(ValueError) { try TokenOptions(authToken, defaultTimeToLive: tokenTimeToLive) }
    }

    /// The value of `--auth-token-ttl`, in which 0 stands for the default.
    var tokenTimeToLive: Duration { .seconds(authTokenTTL == 0 ? 300 : authTokenTTL.asLimit) }
}
