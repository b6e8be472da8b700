internal import Base
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMembership

/// An update of the cluster's attributes outside of configuration changes. Members since 3.6 log it as a separate
/// request, older ones as a put into the tree of the v2 API.
enum ClusterAttributeUpdate: Equatable {
    /// A member's name and client URLs.
    case attributes(member: MemberID, name: String, clientURLs: [String])
    /// The cluster version as text.
    case version(String)

    /// Decodes a `ClusterVersionSetRequest`.
    init(version bytes: [UInt8], at range: Range<Int>) throws(WireError) {
        self = .version(try WireMessage(bytes, in: range).text(1))
    }

    /// Decodes a `ClusterMemberAttrSetRequest`.
    init(attributes bytes: [UInt8], at range: Range<Int>) throws(WireError) {
        let request = try WireMessage(bytes, in: range)
        let attributes = try request.message(2)
        self = .attributes(
            member: MemberID(try request.unsigned(1)), name: try attributes?.text(1) ?? "",
            clientURLs: try attributes?.byteStrings(2).map { String(decoding: $0, as: UTF8.self) } ?? [])
    }

    /// Decodes the v2 request `PUT /0/members/<id>/attributes` or `PUT /0/version`. Returns nil for any other request,
    /// because it concerns only the v2 tree, which Martlet does not store. Also returns nil for a malformed request,
    /// which had no effect on the tree either.
    init?(_ request: V2Request) {
        guard request.method == "PUT" else { return nil }
        let parts = request.path.split(separator: "/")
        if parts == ["0", "version"] {
            self = .version(request.value)
        } else if parts.count == 4, parts[0] == "0", parts[1] == "members", parts[3] == "attributes",
            let id = UInt64(parts[2], radix: 16), let document = try? JSON.parse(Array(request.value.utf8))
        {
            self = .attributes(
                member: MemberID(id), name: document["name"]?.string ?? "",
                clientURLs: document["clientURLs"]?.array?.compactMap(\.string) ?? [])
        } else {
            return nil
        }
    }
}
