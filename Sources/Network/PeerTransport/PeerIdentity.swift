package import Base
package import MartletMembership

/// The properties that a member sends its peers with every request.
package struct PeerIdentity: Sendable, Equatable {
    package var localID: MemberID
    package var clusterID: ClusterID
    /// As the member advertises them.
    package var peerURLs: [String]
    package var version: SemanticVersion
    /// The oldest version of peers that it accepts.
    package var oldestVersion: SemanticVersion

    package init(
        localID: MemberID, clusterID: ClusterID, peerURLs: [String], version: SemanticVersion,
        oldestVersion: SemanticVersion = SemanticVersion(major: 3, minor: 0)
    ) {
        self.localID = localID
        self.clusterID = clusterID
        self.peerURLs = peerURLs
        self.version = version
        self.oldestVersion = oldestVersion
    }
}

// Versions in headers. Peers compare the major and minor numbers only.
extension SemanticVersion {
    /// Reads `3.5.1`, also with a suffix such as `-rc.0` or `+git`; nil when it is no version. Unlike in other places,
    /// all three numbers are required.
    package init?(ofPeer text: some StringProtocol) {
        let parts = text.prefix { $0 != "-" && $0 != "+" }.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 3, let major = Int(parts[0]), let minor = Int(parts[1]), let patch = Int(parts[2]),
            major >= 0, minor >= 0, patch >= 0
        else { return nil }
        self.init(major: major, minor: minor, patch: patch)
    }

    /// The assumed version of a peer without the header.
    static let unnamed = SemanticVersion(major: 2, minor: 0)

    /// Whether its minor version is older.
    func isOlder(than other: SemanticVersion) -> Bool { (major, minor) < (other.major, other.minor) }
}

/// The headers that identify peers.
enum PeerHeader {
    static let from = "X-Server-From"
    static let version = "X-Server-Version"
    static let oldestVersion = "X-Min-Cluster-Version"
    static let clusterID = "X-Etcd-Cluster-ID"
    static let to = "X-Raft-To"
    static let peerURLs = "X-PeerURLs"
    /// Between Martlet members only, see `ChecksumHeader`.
    static let checksums = "X-Martlet-Effects"
    /// Martlet's own: a member's state beside its hash.
    static let state = "X-Martlet-State"
    /// Martlet's own: this end of a stream takes ``CallFrame``s.
    static let calls: String = "X-Martlet-Calls"
}

/// Why a peer's request is not served, with etcd's status and text.
enum PeerRefusal: Error, Equatable {
    case methodNotAllowed(allow: String)
    case notFound
    case incompatibleVersion
    case clusterIDMismatch
    case invalidPath
    case invalidFrom
    case removedMember
    case senderNotFound
    case toFieldMismatch
    case badRequest(String)
    case tooLarge
    case forbidden(String)
    case failed(String)

    var status: Int {
        switch self {
        case .methodNotAllowed: 405
        case .notFound, .invalidPath, .invalidFrom, .senderNotFound: 404
        case .incompatibleVersion, .clusterIDMismatch, .toFieldMismatch: 412
        case .removedMember: 410
        case .badRequest: 400
        case .tooLarge: 413
        case .forbidden: 403
        case .failed: 500
        }
    }

    var text: String {
        switch self {
        case .methodNotAllowed: "Method Not Allowed"
        case .notFound: "404 page not found"
        case .incompatibleVersion: "incompatible version"
        case .clusterIDMismatch: "cluster ID mismatch"
        case .invalidPath: "invalid path"
        case .invalidFrom: "invalid from"
        case .removedMember: "removed member"
        case .senderNotFound: "error sender not found"
        case .toFieldMismatch: "to field mismatch"
        case .tooLarge: "request body too large"
        case .badRequest(let text), .forbidden(let text), .failed(let text): text
        }
    }
}

/// The properties of a request's sender.
struct PeerIntroduction: Equatable {
    /// nil when missing or no number.
    var from: MemberID?
    /// nil when the header is there and cannot be read.
    var version: SemanticVersion?
    var oldestVersion: SemanticVersion?
    var clusterID: String?
    var to: String?
    var peerURLs: [String]

    /// - Parameter header: the first value of a header.
    init(_ header: (String) -> String?) {
        from = header(PeerHeader.from).flatMap { UInt64($0, radix: 16) }.map { MemberID($0) }
        version = header(PeerHeader.version).map { SemanticVersion(ofPeer: $0) } ?? .unnamed
        oldestVersion = header(PeerHeader.oldestVersion).map { SemanticVersion(ofPeer: $0) } ?? .unnamed
        clusterID = header(PeerHeader.clusterID)
        to = header(PeerHeader.to)
        let urls = header(PeerHeader.peerURLs) ?? ""
        peerURLs = urls.split(separator: ",").map(String.init)
    }

    /// Whether the sender belongs to this cluster and speaks a version that this member does.
    func check(for local: PeerIdentity) throws(PeerRefusal) {
        guard let version, let oldestVersion, !version.isOlder(than: local.oldestVersion),
            !local.version.isOlder(than: oldestVersion)
        else { throw .incompatibleVersion }
        guard clusterID == local.clusterID.description else { throw .clusterIDMismatch }
    }
}
