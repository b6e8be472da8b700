/// The TLS settings from etcd's flags, for one kind of listener and for the connections that the member opens itself.
package struct TLSSettings: Sendable, Equatable {
    /// The paths of the certificate and its key, in PEM. The certificate may be followed by its intermediates.
    package var certificateFile = ""
    package var keyFile = ""
    /// The path of the certificate that the member presents as a client. If it is empty, the server certificate is
    /// used.
    package var clientCertificateFile = ""
    package var clientKeyFile = ""
    /// The path of a PEM file with the trusted authorities, or empty to trust the system's. If it is set, clients need
    /// certificates, as in etcd.
    package var trustedCAFile = ""
    package var demandsClientCertificates = false
    /// The path of a file with one or more revocation lists in DER or PEM, or empty if nothing is revoked.
    package var revocationListFile = ""
    /// The peer's certificate must have one of these common names. An empty list allows any name.
    package var allowedCommonNames: [String] = []
    /// The peer's certificate must be valid for one of these host names or addresses. An empty list allows any host.
    package var allowedHostNames: [String] = []
    /// Whether the names in a client's certificate must fit the address that it comes from.
    package var checksClientAddress = false
    /// The RFC names of the allowed cipher suites, such as `TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256`. An empty list
    /// selects the defaults.
    package var cipherSuites: [String] = []
    package var minimumVersion = TLSProtocol.tls12
    package var maximumVersion: TLSProtocol?
    /// Whether to skip verifying the certificates of dialled servers. It is set when all members use self-signed
    /// certificates, or by the operator's choice.
    package var trustsAllServers = false
    /// The name that servers' certificates must be valid for, whatever the URL says. If it is empty, the URL's host is
    /// used.
    package var serverName = ""
    /// The names of the flags that these settings come from, for error messages.
    package var flags = TLSFlags.clients

    package init() {}

    /// Whether neither a certificate nor a key is configured.
    package var isEmpty: Bool { certificateFile.isEmpty && keyFile.isEmpty }

    /// Whether connections without a certificate are refused.
    package var verifiesClients: Bool { demandsClientCertificates || !trustedCAFile.isEmpty }

    /// Checks the settings without reading any file.
    /// - Throws: if the settings contradict each other.
    package func validate() throws(TLSSetupError) {
        if certificateFile.isEmpty != keyFile.isEmpty {
            throw TLSSetupError(
                "KeyFile and CertFile must both be present[key: \(keyFile), cert: \(certificateFile)]")
        }
        if clientCertificateFile.isEmpty != clientKeyFile.isEmpty {
            throw TLSSetupError(
                "ClientKeyFile and ClientCertFile must both be present or both absent: "
                    + "key: \(clientKeyFile), cert: \(clientCertificateFile)]")
        }
        // As in etcd, the two lists of allowed names exclude each other. The exception is a member without a
        // certificate whose lists are both just the empty string, as a configuration template may set them.
        if !allowedCommonNames.isEmpty && !allowedHostNames.isEmpty
            && (!isEmpty || allowedCommonNames + allowedHostNames != ["", ""])
        {
            throw TLSSetupError(
                "AllowedCN and AllowedHostname are mutually exclusive "
                    + "(cn=\"\(allowedCommonNames.joined(separator: ","))\", "
                    + "hostname=\"\(allowedHostNames.joined(separator: ","))\")")
        }
        try checkVersions()
        _ = try CipherSuites(cipherSuites)
    }

    private func checkVersions() throws(TLSSetupError) {
        if let maximumVersion, maximumVersion < minimumVersion {
            throw TLSSetupError(
                "min version (\(minimumVersion.rawValue)) is greater than max version (\(maximumVersion.rawValue))")
        }
        if minimumVersion == .tls13 && !cipherSuites.isEmpty {
            throw TLSSetupError("cipher suites cannot be configured when only TLS1.3 is enabled")
        }
    }
}

/// The names, without `--`, of the flags for one set of TLS files. Error messages use them to name the flag to correct.
package struct TLSFlags: Sendable, Equatable {
    package var certificate: String
    package var key: String
    package var clientCertificate: String
    package var clientKey: String
    package var authorities: String
    package var revocationList: String

    package static let clients = TLSFlags(prefix: "", revocationList: "client-crl-file")
    package static let peers = TLSFlags(prefix: "peer-", revocationList: "peer-crl-file")
    package static let metrics: TLSFlags = TLSFlags(prefix: "metrics-", revocationList: "metrics-crl-file")
    /// The TLS flags of the client for etcd's discovery service, which only dials and has no listener.
    package static let discovery = TLSFlags(
        certificate: "discovery-cert", key: "discovery-key", authorities: "discovery-cacert")

    private init(prefix: String, revocationList: String) {
        certificate = prefix + "cert-file"
        key = prefix + "key-file"
        clientCertificate = prefix + "client-cert-file"
        clientKey = prefix + "client-key-file"
        authorities = prefix + "trusted-ca-file"
        self.revocationList = revocationList
    }

    private init(certificate: String, key: String, authorities: String) {
        self.certificate = certificate
        self.key = key
        clientCertificate = certificate
        clientKey = key
        self.authorities = authorities
        revocationList = ""
    }
}

/// The TLS versions that `--tls-min-version` and `--tls-max-version` accept.
package enum TLSProtocol: String, Sendable, CaseIterable, Comparable {
    case tls12 = "TLS1.2"
    case tls13 = "TLS1.3"

    package static func < (a: TLSProtocol, b: TLSProtocol) -> Bool { a == .tls12 && b == .tls13 }

    /// - Throws: if `text` is not the name of a supported version.
    package init(named text: String) throws(TLSSetupError) {
        guard let version = TLSProtocol(rawValue: text) else {
            throw TLSSetupError("unexpected TLS version \"\(text)\", must be one of [TLS1.2 TLS1.3]")
        }
        self = version
    }
}

/// An error in the TLS settings or files. Its text says what is wrong, in which file, and what to do.
package struct TLSSetupError: Error, Equatable, CustomStringConvertible {
    package var description: String
    package init(_ description: String) { self.description = description }
}

/// The limits on the sizes of TLS files and messages, and on the duration of a handshake.
package enum TLSLimits {
    /// The maximum size of a certificate, key or CA file, in bytes.
    package static let fileBytes = 4 << 20
    /// The maximum size of a revocation list file, in bytes.
    package static let revocationListBytes = 64 << 20
    /// The maximum size of a ClientHello with its record headers, in bytes.
    package static let helloBytes = 32 << 10
    /// The maximum number of bytes that a server may write before the ClientHello has arrived.
    package static let earlyBytes = 64 << 10
    /// The timeout of a handshake, including the checks of the certificate.
    package static let handshakeSeconds: Int64 = 10
}
