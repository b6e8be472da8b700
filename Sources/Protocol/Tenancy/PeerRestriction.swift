package import Base

/// The record with which `tenant add` asks the members to admit only each other's certificates at their peer ports.
///
/// Its key lies among the tenants' definitions, under a name that no tenant can have. So only root may write it, and
/// the tools that copy keys leave it out. Format: docs/formats/tenants.md.
package struct PeerRestriction: Sendable, Equatable {
    package static let key: [UInt8] = Tenant.key(of: ".peers")

    /// The cluster whose members' certificates were checked. The record counts in no other, such as a restored one.
    package let clusterID: ClusterID

    package init(clusterID: ClusterID) { self.clusterID = clusterID }

    /// Decodes the record's value, or returns nil if it is malformed. Unknown fields are ignored.
    package init?(value: [UInt8]) {
        guard let text = (try? JSON.parse(value))?["cluster_id"]?.string, let id = UInt64(text, radix: 16) else {
            return nil
        }
        clusterID = ClusterID(id)
    }

    package var encoded: [UInt8] { Array(JSON.object([JSON.Member("cluster_id", .string("\(clusterID)"))]).text.utf8) }
}
