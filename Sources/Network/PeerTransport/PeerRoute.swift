internal import Base

/// The two kinds of long-lived HTTP response in which one member streams raft messages to another.
package enum StreamKind: String, Sendable, CaseIterable {
    /// The stream for `MsgApp` messages, which uses a compact encoding.
    case append = "msgapp"
    /// The stream for all raft messages other than `MsgApp`.
    case message = "message"
}

/// The endpoint that a request on the peer listener addresses. Reference: docs/formats/peer.md.
enum PeerRoute: Equatable {
    case pipeline
    /// A request to open a raft stream. The last part of its path is the sender's ID.
    case stream(StreamKind, from: MemberID)
    case snapshot
    case probing
    case members
    case promote(id: String)
    case hashKV
    case version
    case downgradeEnabled
    case leases
    case leasesInternal
    /// Martlet's own endpoint that asks this member to compare its data with that of the other members.
    case divergence
    /// Martlet's own route that returns a copy of the member's database.
    case database
    /// Martlet's own endpoint that returns this member's state, for the web console of another member.
    case report

    private static let streamPrefix = "/raft/stream/"
    private static let promotePrefix = "/members/promote/"

    /// Finds the endpoint that a request's path names.
    /// - Parameter uri: the request's path and query.
    init(uri: String) throws(PeerRefusal) {
        let path = String(uri.prefix { $0 != "?" })
        switch path {
        case "/raft": self = .pipeline
        case "/raft/snapshot": self = .snapshot
        case "/raft/probing": self = .probing
        case "/members": self = .members
        case "/members/hashkv": self = .hashKV
        case "/version": self = .version
        case "/downgrade/enabled": self = .downgradeEnabled
        case "/leases": self = .leases
        case "/leases/internal": self = .leasesInternal
        case "/martlet/divergence": self = .divergence
        case "/martlet/database": self = .database
        case "/martlet/report": self = .report
        default:
            if path.hasPrefix(Self.streamPrefix) {
                self = try Self.stream(path.dropFirst(Self.streamPrefix.count))
            } else if path.hasPrefix(Self.promotePrefix) {
                self = .promote(id: String(path.dropFirst(Self.promotePrefix.count)))
            } else {
                throw .notFound
            }
        }
    }

    private static func stream(_ rest: Substring) throws(PeerRefusal) -> PeerRoute {
        // As in etcd, the last component of the path is the sender's ID, and everything before it is the kind of
        // stream.
        guard let slash = rest.lastIndex(of: "/"), let kind = StreamKind(rawValue: String(rest[..<slash])) else {
            throw .invalidPath
        }
        guard let id = UInt64(rest[rest.index(after: slash)...], radix: 16) else { throw .invalidFrom }
        return .stream(kind, from: MemberID(id))
    }

    /// The only HTTP method that the endpoint accepts, or nil if it accepts any.
    var method: String? {
        switch self {
        case .pipeline, .snapshot, .promote, .divergence: "POST"
        case .stream, .members, .hashKV, .version, .downgradeEnabled, .database, .report: "GET"
        case .probing, .leases, .leasesInternal: nil
        }
    }

    /// Whether the endpoint serves only members of the cluster with a compatible version.
    var isGuarded: Bool {
        switch self {
        case .pipeline, .stream, .snapshot, .database: true
        case .probing, .members, .promote, .hashKV, .version, .downgradeEnabled, .leases, .leasesInternal,
            .divergence, .report:
            false
        }
    }
}
