public import Base
internal import Crypto

/// A member of the cluster, as in etcd's `members` bucket and in the member list.
public struct ClusterMember: Sendable, Equatable {
    public var id: MemberID
    /// The URLs at which the other members reach this one, in the order that the operator gave.
    public var peerURLs: [String]
    public var isLearner: Bool
    /// The member's name. It is empty until the member has started and published its attributes.
    public var name: String
    /// The URLs at which clients reach the member. The list is empty until the member has published its attributes.
    public var clientURLs: [String]

    package init(
        id: MemberID, peerURLs: [String], isLearner: Bool = false, name: String = "", clientURLs: [String] = []
    ) {
        self.id = id
        self.peerURLs = peerURLs
        self.isLearner = isLearner
        self.name = name
        self.clientURLs = clientURLs
    }

    /// Whether the member has published its name.
    public var isStarted: Bool { !name.isEmpty }
}

// MARK: - IDs (docs/formats/backend.md, "IDs")

extension MemberID {
    /// The ID of a member: the first 8 bytes, big endian, of SHA-1 over the sorted peer URLs, the cluster token and,
    /// for members added at run time, the time of addition.
    /// - Parameters:
    ///   - token: the initial cluster token; empty for members added at run time.
    ///   - unixSeconds: when the member was added at run time; nil for the members that bootstrap the cluster.
    public init(peerURLs: [String], token: String, unixSeconds: Int64? = nil) {
        var text = peerURLs.sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }.joined() + token
        if let unixSeconds { text += String(unixSeconds) }
        self.init(firstEightBytes(ofSHA1: Array(text.utf8)))
    }
}

extension ClusterID {
    /// Computes the ID of a cluster: the first 8 bytes, big endian, of SHA-1 over the IDs of its initial members,
    /// ascending, each as 8 bytes big endian.
    public init(initialMembers members: [MemberID]) {
        var bytes: [UInt8] = []
        for id in members.sorted() { bytes.append(bigEndian: id.rawValue) }
        self.init(firstEightBytes(ofSHA1: bytes))
    }
}

private func firstEightBytes(ofSHA1 bytes: [UInt8]) -> UInt64 {
    var hash = Insecure.SHA1()
    hash.update(data: bytes)
    return UInt64(bigEndianBytes: hash.finalize().prefix(8))
}

// MARK: - JSON

extension ClusterMember {
    /// The member as JSON, as in a row of the bucket `members` and in the context of a configuration change:
    /// `{"id":…,"peerURLs":[…],"isLearner":true,"name":"…","clientURLs":[…]}`. Empty fields are left out.
    package var json: JSON {
        var members: [JSON.Member] = [
            .init("id", .number(String(id.rawValue))),
            .init("peerURLs", .array(peerURLs.map(JSON.string))),
        ]
        if isLearner { members.append(.init("isLearner", .bool(true))) }
        if !name.isEmpty { members.append(.init("name", .string(name))) }
        if !clientURLs.isEmpty { members.append(.init("clientURLs", .array(clientURLs.map(JSON.string)))) }
        return .object(members)
    }

    /// Decodes a member from the form that `json` writes. Unknown fields are ignored, and missing fields are empty.
    package init(_ json: JSON) throws(MembershipError) {
        guard let id = json["id"]?.unsigned else {
            throw .malformedRecord("a member record without an ID: \(json.text)")
        }
        self.init(
            id: MemberID(id), peerURLs: json.strings("peerURLs"), isLearner: json["isLearner"]?.bool ?? false,
            name: json["name"]?.string ?? "", clientURLs: json.strings("clientURLs"))
    }
}

extension JSON {
    /// Returns the strings of the array in field `name`, or an empty list if the field is missing or null.
    package func strings(_ name: String) -> [String] { self[name]?.array?.compactMap(\.string) ?? [] }
}
