package import Base
internal import MartletEtcdProto

/// Encodes requests of the v2 API, the only form in which etcd 3.4 accepts a member's attributes and the cluster
/// version. Each is encoded as the first field of an `InternalRaftRequest`. The format is in docs/formats/backend.md,
/// "Raft entries".
package enum V2RequestEncoder {
    /// Encodes `PUT /0/members/<id>/attributes` with a member's name and client URLs.
    package static func attributes(
        of member: MemberID, name: String, clientURLs: [String], requestID: UInt64
    ) -> [UInt8] {
        assert(member != .none, "an etcd exits when it applies attributes of no member")
        var fields: [JSON.Member] = [.init("name", .string(name))]
        if !clientURLs.isEmpty { fields.append(.init("clientURLs", .array(clientURLs.map(JSON.string)))) }
        return put("/0/members/\(member)/attributes", JSON.object(fields).text, requestID)
    }

    /// Encodes `PUT /0/version` with the version that all members support.
    package static func clusterVersion(_ version: String, requestID: UInt64) -> [UInt8] {
        assert(version.split(separator: ".").count == 3, "an etcd exits when it applies the version \(version)")
        return put("/0/version", version, requestID)
    }

    private static func put(_ path: String, _ value: String, _ requestID: UInt64) -> [UInt8] {
        assert(requestID != 0, "nothing could wait for the entry")
        var out: [UInt8] = []
        Wire.appendVarintField(1, requestID, to: &out)
        Wire.appendBytesField(2, "PUT".utf8, to: &out)
        Wire.appendBytesField(3, path.utf8, to: &out)
        Wire.appendBytesField(4, value.utf8, to: &out)
        assert((try? V2Request(out, at: out.indices))?.path == path, "the request cannot be decoded")
        var field: [UInt8] = []
        Wire.appendBytesField(2, out, to: &field)
        return field
    }
}
