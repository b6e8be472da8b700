/// The TLS settings from etcd's flags, for one kind of listener and for the connections that the member opens itself.
package struct TLSSettings: Sendable, Equatable {
    /// PEM files; the certificate may have its intermediates behind it.
    package var certificateFile = ""
    package var keyFile = ""
    /// The member's certificate as a client; empty: the same as for a server.
    package var clientCertificateFile = ""
    package var clientKeyFile = ""
    /// PEM file of authorities; empty: the system's. If set, clients need certificates, as in etcd.
    package var trustedCAFile = ""
    package var demandsClientCertificates = false
    /// One or more lists in DER or PEM; empty: nothing is revoked.
    package var revocationListFile = ""
    /// Common names of which the other side's certificate must have one; empty: any.
    package var allowedCommonNames: [String] = []
    /// Host names or addresses of which the other side's certificate must be valid for one; empty: any.
    package var allowedHostNames: [String] = []
    /// Whether the names in a client's certificate must fit the address that it comes from.
    package var checksClientAddress = false
    /// Names of RFC suites, such as `TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256`; empty: the library's choice.
    package var cipherSuites: [String] = []
    package var minimumVersion = TLSProtocol.tls12
    package var maximumVersion: TLSProtocol?
    /// Whether the certificates of dialled servers are not verified: where all members have created their own
    /// certificates, or by an operator's choice.
    package var trustsAllServers = false
    /// The name that certificates of servers must be valid for, whatever the URL says; empty: the URL's host.
    package var serverName = ""
    /// The flags that these settings come from, for errors.
    package var flags = TLSFlags.clients

    package init() {}

    /// Neither certificate nor key.
    package var isEmpty: Bool { certificateFile.isEmpty && keyFile.isEmpty }

    /// Whether connections without a certificate are refused.
    package var verifiesClients: Bool { demandsClientCertificates || !trustedCAFile.isEmpty }

    /// - Throws: for contradictory settings; reads no file.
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
        // As in etcd, only with a certificate: a template may set both to nothing for a member without TLS.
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

/// The names, without `--`, of the flags that name files.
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
    /// For a program that only dials.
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

/// The versions that etcd's flags name.
package enum TLSProtocol: String, Sendable, CaseIterable, Comparable {
    case tls12 = "TLS1.2"
    case tls13 = "TLS1.3"

    package static func < (a: TLSProtocol, b: TLSProtocol) -> Bool { a == .tls12 && b == .tls13 }

    /// - Throws: for a text that names none of them.
    package init(named text: String) throws(TLSSetupError) {
        guard let version = TLSProtocol(rawValue: text) else {
            throw TLSSetupError("unexpected TLS version \"\(text)\", must be one of [TLS1.2 TLS1.3]")
        }
        self = version
    }
}

/// Settings or files with which TLS cannot be set up: what, which file, and what to do.
package struct TLSSetupError: Error, Equatable, CustomStringConvertible {
    package var description: String
    package init(_ description: String) { self.description = description }
}

/// The named limits of TLS.
package enum TLSLimits {
    /// Bytes of a certificate, key or authority file.
    package static let fileBytes = 4 << 20
    /// Bytes of a revocation list.
    package static let revocationListBytes = 64 << 20
    /// Bytes of a client's first message with its record headers.
    package static let helloBytes = 32 << 10
    /// Bytes that a server may write before its client's first message has arrived.
    package static let earlyBytes = 64 << 10
    /// Timeout of a handshake, the checks of the certificate included.
    package static let handshakeSeconds: Int64 = 10
}
