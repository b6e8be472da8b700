internal import Base
package import MartletTLS

/// The flags that begin with `--discovery-`. They say how the initial members find each other when `--initial-cluster`
/// does not name them.
package struct DiscoveryConfiguration: Sendable, Equatable {
    /// The domain whose SRV records list the members.
    package var domain = ""
    package var serviceSuffix = ""

    /// The token under which the members register with a discovery service.
    package var token = ""
    package var endpoints: [String] = []
    package var dialTimeout = Duration.seconds(2)
    package var requestTimeout = Duration.seconds(5)
    package var keepaliveTime = Duration.seconds(2)
    package var keepaliveTimeout = Duration.seconds(6)
    package var insecureTransport = true
    package var insecureSkipVerify = false
    package var certFile = ""
    package var keyFile = ""
    package var authoritiesFile = ""
    /// The name that the service's certificate must contain; empty for the endpoint's host.
    package var serverName = ""
    package var user = ""
    package var password = ""

    package init() {}

    /// Whether discovery by DNS or by a service is configured.
    package var isUsed: Bool { !domain.isEmpty || !endpoints.isEmpty }

    /// The user and password for the discovery service, or nil unless both are given. `--discovery-user` may hold both,
    /// as `user:password`.
    package var credentials: (user: String, password: String)? {
        if !user.isEmpty && !password.isEmpty { return (user, password) }
        guard let colon = user.firstIndex(of: ":") else { return nil }
        let name = user[..<colon]
        let secret = user[user.index(after: colon)...]
        return name.isEmpty || secret.isEmpty ? nil : (String(name), String(secret))
    }

    /// Whether to use TLS for an endpoint without a scheme.
    package var prefersTLS: Bool {
        !insecureTransport || insecureSkipVerify
            || ![certFile, keyFile, authoritiesFile, serverName].allSatisfy(\.isEmpty)
    }

    /// The TLS settings for the discovery service: the client certificate and the trusted authorities. Without either
    /// of them, the service's certificate must be signed by a system authority.
    package var tls: TLSSettings {
        var settings = TLSSettings()
        settings.flags = .discovery
        settings.certificateFile = certFile
        settings.keyFile = keyFile
        settings.trustedCAFile = authoritiesFile
        settings.trustsAllServers = insecureSkipVerify
        settings.serverName = serverName
        return settings
    }
}

extension ServerConfiguration {
    /// Checks the discovery flags.
    /// - Throws: etcd's error text for conflicting flags.
    func validateDiscovery() throws(ValueError) {
        let ways = [!resolvedInitialCluster.isEmpty, !discovery.domain.isEmpty, !discovery.endpoints.isEmpty]
        guard ways.count(where: { $0 }) <= 1 else {
            throw ValueError(
                "multiple discovery or bootstrap flags are set. Choose one of \"initial-cluster\", "
                    + "\"discovery-endpoints\" or \"discovery-srv\"")
        }
        guard discovery.token.isEmpty == discovery.endpoints.isEmpty else {
            throw ValueError("both --discovery-token and --discovery-endpoints must be set")
        }
        guard !discovery.endpoints.contains(where: \.isEmpty) else {
            throw ValueError("--discovery-endpoints must not contain empty endpoints")
        }
        for endpoint in discovery.endpoints { _ = try DiscoveryEndpoint(endpoint) }
        do throws(TLSSetupError) {
            try discovery.tls.validate()
        } catch {
            throw ValueError("--discovery-cert, --discovery-key: \(error)")
        }
        // With a timeout of zero or less no request could succeed, in etcd either.
        if !discovery.endpoints.isEmpty, discovery.requestTimeout <= .zero {
            throw ValueError(
                "--discovery-request-timeout must be >0 (set to \(GoDuration.format(discovery.requestTimeout)))")
        }
    }
}
