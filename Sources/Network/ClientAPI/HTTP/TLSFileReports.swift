internal import MartletMemberCore
package import MartletTLS

/// The state of the member's certificates and revocation lists, for metrics and health checks.
package struct TLSFileReports: Sendable {
    /// Returns the reload status of the client listeners' TLS files.
    package var clients: @Sendable () -> [ReloadStatus] = { [] }
    /// Returns the reload status of the TLS files for peers and for the metrics listeners.
    package var others: @Sendable () -> [ReloadStatus] = { [] }
    /// The rule that keeps clients' certificates from the peer port, or nil if the process has no such port.
    package var peerPortRule: PeerPortRule?
    /// Returns the names in the certificate with which the member dials its peers, or nil if it has none.
    package var ownPeerNames: @Sendable () -> CertificateNames? = { nil }

    package init() {}

    /// Returns whether the certificate with which the member dials its peers is valid for one of its peer URLs.
    func isOwnCertificateValid(for member: MemberStatistics) -> Bool {
        ownPeerNames()?.match(oneOf: member.members.first { $0.id == member.memberID }?.peerURLs ?? []) ?? false
    }

    var all: [ReloadStatus] { ReloadStatus.merged(clients() + others()) }

    /// Whether new clients are refused because the revocation list cannot be read.
    var refusesClients: Bool { clients().contains(where: \.refusesConnections) }
}
