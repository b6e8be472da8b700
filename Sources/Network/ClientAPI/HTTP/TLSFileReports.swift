package import MartletTLS

/// The state of the member's certificates and revocation lists, for metrics and health checks.
package struct TLSFileReports: Sendable {
    /// Returns the reload status of the client listeners' TLS files.
    package var clients: @Sendable () -> [ReloadStatus] = { [] }
    /// Returns the reload status of the TLS files for peers and for the metrics listeners.
    package var others: @Sendable () -> [ReloadStatus] = { [] }

    package init() {}

    var all: [ReloadStatus] { ReloadStatus.merged(clients() + others()) }

    /// Whether new clients are refused because the revocation list cannot be read.
    var refusesClients: Bool { clients().contains(where: \.refusesConnections) }
}
