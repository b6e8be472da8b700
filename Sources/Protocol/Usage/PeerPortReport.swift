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
    /// Whether the open raft streams of the other members have arrived with certificates that would pass.
    package var callersPass: Bool

    package init(
        memberID: MemberID, clusterID: ClusterID, admitsClients: Bool, certificatePasses: Bool, callersPass: Bool
    ) {
        self.memberID = memberID
        self.clusterID = clusterID
        self.admitsClients = admitsClients
        self.certificatePasses = certificatePasses
        self.callersPass = callersPass
    }

    /// Decodes a report, or returns nil if it is malformed.
    package init?(_ json: JSON) {
        func id(_ field: String) -> UInt64? { json[field]?.string.flatMap { UInt64($0, radix: 16) } }
        guard let member = id("member_id"), let cluster = id("cluster_id"),
            let admitsClients = json["admits_clients"]?.bool, let passes = json["certificate_passes"]?.bool,
            let callersPass = json["callers_pass"]?.bool
        else { return nil }
        self.init(
            memberID: MemberID(member), clusterID: ClusterID(cluster), admitsClients: admitsClients,
            certificatePasses: passes, callersPass: callersPass)
    }

    package var json: JSON {
        .fields([
            "member_id": .string("\(memberID)"), "cluster_id": .string("\(clusterID)"),
            "admits_clients": .bool(admitsClients), "certificate_passes": .bool(certificatePasses),
            "callers_pass": .bool(callersPass),
        ])
    }
}
