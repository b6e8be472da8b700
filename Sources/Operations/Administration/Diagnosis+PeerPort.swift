// This extension has the rule of `martletctl doctor` for peer ports at which a tenant may pass as a member.
extension Examination {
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
