/// The configured cipher suites, grouped by how BoringSSL supports them.
///
/// etcd accepts the names of all suites that Go knows. BoringSSL lacks some broken or weak suites. A list that contains
/// such suites still works, and ``missing`` names them.
package struct CipherSuites: Equatable {
    /// The TLS 1.2 suites in BoringSSL's notation, or nil to use the default suites.
    package private(set) var tls12: String?
    /// Whether only TLS 1.3 cipher suites are configured. BoringSSL cannot select among those, so the only effect is
    /// that TLS 1.2 is turned off.
    package private(set) var needsTLS13 = false
    /// The configured suites that Go knows and BoringSSL lacks.
    package private(set) var missing: [String] = []

    /// - Throws: an error with etcd's text for an unknown name, or an error if none of the suites is supported.
    package init(_ names: [String]) throws(TLSSetupError) {
        guard !names.isEmpty else { return }
        var chosen: [String] = []
        var hasTLS13 = false
        for name in names {
            if let suite = Self.available[name] {
                if !chosen.contains(suite) { chosen.append(suite) }
            } else if Self.tls13.contains(name) {
                hasTLS13 = true
            } else if Self.knownToGo.contains(name) {
                missing.append(name)
            } else {
                throw TLSSetupError("unexpected TLS cipher suite \"\(name)\"")
            }
        }
        if !chosen.isEmpty {
            tls12 = chosen.joined(separator: ":")
        } else if hasTLS13 {
            needsTLS13 = true
        } else {
            throw TLSSetupError(
                "none of the cipher suites \(names.joined(separator: ",")) is supported; "
                    + "add one such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256")
        }
    }

    private static let tls13: Set<String> = [
        "TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256",
    ]

    /// Maps the RFC name of each supported TLS 1.2 suite to BoringSSL's name. As in Go, the ChaCha20 suites may also be
    /// named without the `_SHA256` suffix.
    private static let available: [String: String] = [
        "TLS_RSA_WITH_AES_128_CBC_SHA": "AES128-SHA",
        "TLS_RSA_WITH_AES_256_CBC_SHA": "AES256-SHA",
        "TLS_RSA_WITH_AES_128_GCM_SHA256": "AES128-GCM-SHA256",
        "TLS_RSA_WITH_AES_256_GCM_SHA384": "AES256-GCM-SHA384",
        "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA": "ECDHE-ECDSA-AES128-SHA",
        "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA": "ECDHE-ECDSA-AES256-SHA",
        "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA": "ECDHE-RSA-AES128-SHA",
        "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA": "ECDHE-RSA-AES256-SHA",
        "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256": "ECDHE-ECDSA-AES128-GCM-SHA256",
        "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384": "ECDHE-ECDSA-AES256-GCM-SHA384",
        "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256": "ECDHE-RSA-AES128-GCM-SHA256",
        "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384": "ECDHE-RSA-AES256-GCM-SHA384",
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-RSA-CHACHA20-POLY1305",
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305": "ECDHE-RSA-CHACHA20-POLY1305",
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-ECDSA-CHACHA20-POLY1305",
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305": "ECDHE-ECDSA-CHACHA20-POLY1305",
    ]

    private static let knownToGo: Set<String> = [
        "TLS_RSA_WITH_RC4_128_SHA", "TLS_RSA_WITH_3DES_EDE_CBC_SHA", "TLS_RSA_WITH_AES_128_CBC_SHA256",
        "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA", "TLS_ECDHE_RSA_WITH_RC4_128_SHA", "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
        "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256", "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    ]

    /// The names of all supported cipher suites, for tests and documentation.
    package static let names = available.keys.sorted() + tls13.sorted()
}
