internal import Base

/// The TLS settings of the client port or the peer port, together with the URLs at which it listens.
///
/// Get it from `ServerConfiguration.clientPort` or `peerPort`. Its `validate` refuses a protection that the port would
/// not enforce. A plain listener next to one with TLS is accepted as the operator's choice, and so is a port without
/// TLS that no other host can reach.
package struct PortSecurity {
    /// The names of a port's settings, for error messages.
    fileprivate struct Names {
        var listenURLs: String
        var demand: String
        var authorities: String
        var revocationList: String
        var commonNames: String
        var hostNames: String
        /// The port's section in a configuration file.
        var section: String
    }

    package let options: SecurityOptions
    fileprivate let listeners: [ServerURL]
    fileprivate let usesTLS: Bool
    /// Whether the operator has set the list of allowed common names, which may be empty.
    fileprivate let setsCommonNames: Bool
    /// Whether the operator has set the list of allowed host names, which may be empty.
    fileprivate let setsHostNames: Bool
    fileprivate let names: Names

    /// Whether the port is as protected as with its `client-cert-auth` flag. A trusted CA file has that effect, too.
    package var requiresCertificates: Bool { verifiesCertificates && openURL == nil }

    private var verifiesCertificates: Bool { options.clientCertAuth || !options.trustedCAFile.isEmpty }

    /// A listener that other hosts can reach, if the port has no TLS at all.
    private var openURL: ServerURL? { usesTLS ? nil : listeners.first { !$0.isUnixSocket && !$0.isLoopback } }

    /// Throws if a demand for certificates, a list of allowed names or a revocation list would have no effect.
    func validate() throws(ValueError) {
        if options.clientCertAuth { try requireTLS(for: names.demand) }
        for list in listsToEnforce {
            try requireTLS(for: list)
            guard verifiesCertificates else {
                throw ValueError(
                    "\(list) has no effect, because nobody needs a certificate: set \(names.authorities), "
                        + "or drop the list")
            }
        }
        // Only a configuration file can set a list without any entry. The port's other list may still limit the names.
        if usesTLS, setsCommonNames || setsHostNames, options.allowedCNs.isEmpty, options.allowedHostnames.isEmpty {
            let key: String = setsCommonNames ? "allowed-cn" : "allowed-hostname"
            throw ValueError(
                "\"\(names.section).\(key)\" is an empty list, which would admit everybody: name what is allowed, "
                    + "or remove the key")
        }
    }

    /// The names of the settings whose lists a certificate must be checked against. A blank allow-list counts only with
    /// TLS, because templates write such flags also for members without it.
    private var listsToEnforce: [String] {
        func restricts(_ allowed: [String]) -> Bool { allowed.contains { usesTLS || !$0.trimmingWhitespace.isEmpty } }
        var lists: [String] = []
        if restricts(options.allowedCNs) { lists.append(names.commonNames) }
        if restricts(options.allowedHostnames) { lists.append(names.hostNames) }
        if !options.crlFile.isEmpty { lists.append(names.revocationList) }
        return lists
    }

    private func requireTLS(for setting: String) throws(ValueError) {
        guard let openURL else { return }
        throw ValueError(
            "\(setting) has no effect without TLS, so \(openURL) would admit everybody: "
                + "use https in \(names.listenURLs), or drop the setting")
    }
}

extension ServerConfiguration {
    package var clientPort: PortSecurity {
        let listeners: [ServerURL] = listenClientURLs + listenClientHTTPURLs
        return PortSecurity(
            options: clientSecurity, listeners: listeners, usesTLS: listeners.contains(where: \.isSecure),
            setsCommonNames: explicit.contains("client-cert-allowed-cn"),
            setsHostNames: explicit.contains("client-cert-allowed-hostname"),
            names: PortSecurity.Names(
                listenURLs: "--listen-client-urls", demand: "--client-cert-auth", authorities: "--trusted-ca-file",
                revocationList: "--client-crl-file", commonNames: "\"client-transport-security.allowed-cn\"",
                hostNames: "--client-cert-allowed-hostname", section: "client-transport-security"))
    }

    package var peerPort: PortSecurity {
        // As in etcd, a Unix socket for peers has no TLS, whatever its scheme.
        PortSecurity(
            options: peerSecurity, listeners: listenPeerURLs,
            usesTLS: listenPeerURLs.contains { $0.isSecure && !$0.isUnixSocket },
            setsCommonNames: explicit.contains("peer-cert-allowed-cn"),
            setsHostNames: explicit.contains("peer-cert-allowed-hostname"),
            names: PortSecurity.Names(
                listenURLs: "--listen-peer-urls", demand: "--peer-client-cert-auth",
                authorities: "--peer-trusted-ca-file", revocationList: "--peer-crl-file",
                commonNames: "--peer-cert-allowed-cn", hostNames: "--peer-cert-allowed-hostname",
                section: "peer-transport-security"))
    }
}
