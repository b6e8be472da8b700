internal import Base
internal import MartletServerCore

extension FlagTable {
    static let security = FlagSection(title: "Security", flags: access + clientTLS + peerTLS + metricsTLS + allTLS)

    private static let access: [Flag] = [
        .list(
            "cors", "", \.corsOrigins, kind: .allowList,
            "Origins of other web pages that may call the member (CORS); * allows all."),
        .list(
            "host-whitelist", "", \.hostWhitelist, kind: .allowList,
            "The only host names for HTTP without TLS; * accepts all. Unset, pages need a name of the member's own."),
    ]

    private static let clientTLS: [Flag] = [
        .text(
            "cert-file", "", \.clientSecurity.certFile, fileKey: "client-transport-security.cert-file",
            "Certificate (PEM) for https client and metrics URLs; reloaded when the file changes."),
        .text(
            "key-file", "", \.clientSecurity.keyFile, fileKey: "client-transport-security.key-file",
            "The certificate's key (PEM, without a passphrase)."),
        .text(
            "client-cert-file", "", \.clientSecurity.clientCertFile,
            fileKey: "client-transport-security.client-cert-file",
            "Client certificate for the server's requests to itself."),
        .text(
            "client-key-file", "", \.clientSecurity.clientKeyFile,
            fileKey: "client-transport-security.client-key-file", "The certificate's key."),
        .bool(
            "client-cert-auth", "false", \.clientSecurity.clientCertAuth,
            fileKey: "client-transport-security.client-cert-auth",
            "Require client certificates, signed by --trusted-ca-file or, without it, by a system authority."),
        .text(
            "client-crl-file", "", \.clientSecurity.crlFile,
            "Revocation list (DER or PEM) for client certificates."),
        .list(
            "client-cert-allowed-hostname", "", \.clientSecurity.allowedHostnames, kind: .allowList,
            fileKey: "client-transport-security.allowed-hostname",
            "Accepted host names in client certificates."),
        .text(
            "trusted-ca-file", "", \.clientSecurity.trustedCAFile,
            fileKey: "client-transport-security.trusted-ca-file",
            "Certificate authorities (PEM) for client certificates; also makes them mandatory."),
        .bool(
            "auto-tls", "false", \.clientSecurity.autoTLS, fileKey: "client-transport-security.auto-tls",
            "Generate a self-signed certificate for client URLs in the data directory, unless --cert-file is set."),
    ]

    private static let peerTLS: [Flag] = [
        .text(
            "peer-cert-file", "", \.peerSecurity.certFile, fileKey: "peer-transport-security.cert-file",
            "Certificate (PEM) for https peer URLs, also used as client certificate for other members."),
        .text(
            "peer-key-file", "", \.peerSecurity.keyFile, fileKey: "peer-transport-security.key-file",
            "The certificate's key (PEM, without a passphrase)."),
        .text(
            "peer-client-cert-file", "", \.peerSecurity.clientCertFile,
            fileKey: "peer-transport-security.client-cert-file",
            "Client certificate for other members, instead of --peer-cert-file."),
        .text(
            "peer-client-key-file", "", \.peerSecurity.clientKeyFile,
            fileKey: "peer-transport-security.client-key-file", "The certificate's key."),
        .bool(
            "peer-client-cert-auth", "false", \.peerSecurity.clientCertAuth,
            fileKey: "peer-transport-security.client-cert-auth", "Require client certificates from other members."),
        .text(
            "peer-trusted-ca-file", "", \.peerSecurity.trustedCAFile,
            fileKey: "peer-transport-security.trusted-ca-file",
            "Certificate authorities (PEM) for other members' certificates, on incoming and outgoing connections."),
        .list(
            "peer-cert-allowed-cn", "", \.peerSecurity.allowedCNs, kind: .allowList,
            fileKey: "peer-transport-security.allowed-cn",
            "Accepted common names in other members' certificates."),
        .list(
            "peer-cert-allowed-hostname", "", \.peerSecurity.allowedHostnames, kind: .allowList,
            fileKey: "peer-transport-security.allowed-hostname",
            "Accepted host names in other members' certificates."),
        .bool(
            "peer-auto-tls", "false", \.peerSecurity.autoTLS, fileKey: "peer-transport-security.auto-tls",
            "Generate a self-signed certificate for peer URLs; other members are then not verified."),
        .bool(
            "peer-skip-client-san-verification", "false", \.peerSecurity.skipClientSANVerification,
            fileKey: "peer-transport-security.skip-client-san-verification",
            "Do not compare the names in a member's certificate with its address."),
        .text(
            "peer-crl-file", "", \.peerSecurity.crlFile,
            "Revocation list (DER or PEM) for other members' certificates."),
    ]

    private static let metricsTLS: [Flag] = [
        .text(
            "metrics-cert-file", "", \.metricsSecurity.certFile,
            "Certificate (PEM) for https metrics URLs, which then use none of the clients' TLS settings."),
        .text("metrics-key-file", "", \.metricsSecurity.keyFile, "The certificate's key (PEM, without a passphrase)."),
        .text(
            "metrics-trusted-ca-file", "", \.metricsSecurity.trustedCAFile,
            "Certificate authorities (PEM) for the clients of these URLs; without it they need no certificate."),
        .text("metrics-crl-file", "", \.metricsSecurity.crlFile, "Revocation list (DER or PEM) for these clients."),
        .bool(
            "metrics-skip-client-san-verification", "false", \.clientSecurity.skipClientSANVerification,
            fileKey: "client-transport-security.skip-client-san-verification",
            "With the clients' TLS settings: do not compare the names in a scraper's certificate with its address."),
    ]

    private static let allTLS: [Flag] = [
        .unsigned(
            "self-signed-cert-validity", "1", \.selfSignedCertificateYears,
            "Validity of the certificates of --auto-tls and --peer-auto-tls, in years."),
        .list(
            "cipher-suites", "", \.cipherSuites,
            "TLS 1.2 cipher suites, such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256; empty for the defaults."),
        .text("tls-min-version", "TLS1.2", \.tlsMinimumVersion, "Minimum TLS version: TLS1.2 or TLS1.3."),
        .text("tls-max-version", "", \.tlsMaximumVersion, "Maximum TLS version; empty for the newest."),
    ]
}
