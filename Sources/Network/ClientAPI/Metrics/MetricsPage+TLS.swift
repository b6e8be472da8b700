internal import MartletPrometheus
internal import MartletTLS

extension MetricsPage {
    func addTLS(to out: inout MetricsText) {
        out.gauge(
            "martlet_tls_peer_port_admits_clients",
            "1 if the peer port admits every certificate of a CA that may also sign for clients.",
            peerPortAdmitsClients ? 1 : 0)
        out.gauge(
            "martlet_tls_peer_certificate_refused",
            "1 if the peer ports are restricted, and this member's certificate is not valid for its peer URL.",
            isPeerCertificateRefused ? 1 : 0)
        out.gauge(
            "martlet_tls_reloads_failing", "Certificates, CA files and revocation lists that cannot be reloaded now.",
            Double(tlsFiles.count { $0.error != nil }))
        for status in tlsFiles {
            out.counter(
                "martlet_tls_reload_failures_total", "Failed attempts to reload a certificate, a CA file or a CRL.",
                status.failures, [("kind", status.kind.rawValue), ("file", status.file)])
        }
        for status in tlsFiles {
            guard let expiry = status.expiry else { continue }
            out.gauge(
                "martlet_tls_certificate_expiry_timestamp_seconds",
                "When a loaded certificate expires, or the next one of a CA file.", Double(expiry),
                [("kind", status.kind.rawValue), ("file", status.file)])
        }
    }
}
