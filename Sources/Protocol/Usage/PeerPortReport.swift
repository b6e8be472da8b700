package import Base

/// What one member tells `martletctl tenant add` about the certificates at its peer port.
package struct PeerPortReport: Sendable, Equatable {
    package static let path: String = "/martlet/v1/peer-port"

    package var memberID: MemberID
    package var clusterID: ClusterID
    /// Whether a client's certificate may pass at the member's peer port as a member's.
    package var admitsClients: Bool
    /// Whether the certificate with which the member dials its peers is valid for one of its own peer URLs.
    package var certificatePasses: Bool

    package init(memberID: MemberID, clusterID: ClusterID, admitsClients: Bool, certificatePasses: Bool) {
        self.memberID = memberID
        self.clusterID = clusterID
        self.admitsClients = admitsClients
        self.certificatePasses = certificatePasses
    }

    /// Decodes a report, or returns nil if it is malformed.
    package init?(_ json: JSON) {
        func id(_ field: String) -> UInt64? { json[field]?.string.flatMap { UInt64($0, radix: 16) } }
        guard let member = id("member_id"), let cluster = id("cluster_id"),
            let admitsClients = json["admits_clients"]?.bool, let passes = json["certificate_passes"]?.bool
        else { return nil }
        self.init(
            memberID: MemberID(member), clusterID: ClusterID(cluster), admitsClients: admitsClients,
            certificatePasses: passes)
    }

    package var json: JSON {
        .fields([
            "member_id": .string("\(memberID)"), "cluster_id": .string("\(clusterID)"),
            "admits_clients": .bool(admitsClients), "certificate_passes": .bool(certificatePasses),
        ])
    }
}
