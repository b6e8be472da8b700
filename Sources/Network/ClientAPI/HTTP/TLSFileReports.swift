package import MartletTLS

/// The state of the member's certificates and revocation lists, for metrics and health checks.
package struct TLSFileReports: Sendable {
    /// Returns the reload status of the client listeners' TLS files.
    package var clients: @Sendable () -> [ReloadStatus] = { [] }
    /// Returns the reload status of the TLS files for peers and for the metrics listeners.
    package var others: @Sendable () -> [ReloadStatus] = { [] }
    /// Returns whether a client's certificate may pass at the peer port as a member's.
    package var peerPortAdmitsClients: @Sendable () -> Bool = { false }
    /// Returns the names in the certificate with which the member dials its peers, or nil if it has none.
    package var ownPeerNames: @Sendable () -> CertificateNames? = { nil }

    package init() {}

    var all: [ReloadStatus] { ReloadStatus.merged(clients() + others()) }

    /// Whether new clients are refused because the revocation list cannot be read.
    var refusesClients: Bool { clients().contains(where: \.refusesConnections) }
}
