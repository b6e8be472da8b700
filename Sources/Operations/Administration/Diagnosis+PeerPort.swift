// This extension has the rules of `martletctl doctor` about the certificates that the peer ports admit.
extension Examination {
    /// The findings about members that the restricted peer ports will refuse when they next connect.
    var refusedPeerCertificates: [Finding] {
        subjects.filter { $0.metrics?["martlet_tls_peer_certificate_refused"] == 1 }.map { subject in
            Finding(
                severity: .warning, check: "peer-certificate", subject: subject.name,
                text: "has a peer certificate that is not valid for its peer URL, so the other members may refuse it "
                    + "after a restart",
                remedy: "Before you restart any member, issue the certificate for the host of that URL.")
        }
    }

    /// The findings about members that have tenants, and admit any certificate of a CA that may sign for clients.
    var openPeerPorts: [Finding] {
        subjects.compactMap { subject in
            guard let metrics = subject.metrics, metrics["martlet_tenants"] ?? 0 > 0,
                metrics["martlet_tls_peer_port_admits_clients"] == 1
            else { return nil }
            return Finding(
                severity: .warning, check: "tenant-peer-port", subject: subject.name,
                text:
                    "admits every certificate of its CA at the peer port, so a tenant that has one can reach all data",
                remedy: "Repeat `martletctl tenant add` for one tenant: it checks the members' certificates, and "
                    + "restricts the port to them. Or start all members with --peer-cert-allowed-cn.")
        }
    }
}
