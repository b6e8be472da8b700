package import Base
package import MartletMembership

/// The IDs, URLs and versions with which a member identifies itself in its requests to peers.
package struct PeerIdentity: Sendable, Equatable {
    package var localID: MemberID
    package var clusterID: ClusterID
    /// The peer URLs that this member advertises.
    package var peerURLs: [String]
    package var version: SemanticVersion
    /// The oldest peer version that this member accepts.
    package var oldestVersion: SemanticVersion
    /// What this member says about the identity of its cluster, or nil if it has said nothing yet.
    package var header: IdentityHeader?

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

// The versions that peers send in headers. Peers compare only the major and minor numbers.
extension SemanticVersion {
    /// Parses a version such as `3.5.1`, with an optional suffix such as `-rc.0` or `+git`. All three numbers are
    /// required. Returns nil for other text.
    package init?(ofPeer text: some StringProtocol) {
        let parts = text.prefix { $0 != "-" && $0 != "+" }.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 3, let major = Int(parts[0]), let minor = Int(parts[1]), let patch = Int(parts[2]),
            major >= 0, minor >= 0, patch >= 0
        else { return nil }
        self.init(major: major, minor: minor, patch: patch)
    }

    /// The version that is assumed for a peer that sends no version header.
    static let unnamed = SemanticVersion(major: 2, minor: 0)

    /// Returns whether this version is older than `other`, ignoring the patch number.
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
    /// Martlet's own header for the checksums by which members compare the effects of their applied entries; see
    /// `ChecksumHeader`.
    static let checksums = "X-Martlet-Effects"
    /// Martlet's own header on a `/members/hashkv` response. It has the member's revision, its applied index, and
    /// whether it is quarantined because its data differs.
    static let state = "X-Martlet-State"
    /// Martlet's own header by which each end of a raft stream announces that the stream may carry forwarded client
    /// calls (``CallFrame``s).
    static let calls: String = "X-Martlet-Calls"
    /// Martlet's own header for the identity of the sender's cluster; see ``IdentityHeader``.
    static let identity: String = "X-Martlet-Identity"
    /// Martlet's own header in the response to `/members`: the sender has the record that restricts the peer ports.
    static let membersOnly: String = "X-Martlet-Members-Only"
}

/// The reason why a peer's request is refused. Each case has the HTTP status and text that etcd would send.
enum PeerRefusal: Error, Equatable {
    case methodNotAllowed(allow: String)
    case notFound
    case incompatibleVersion
    case clusterIDMismatch
    /// The sender has this cluster's ID but another identity. The text differs from that of `clusterIDMismatch`, on
    /// which the entrypoint scripts of some containers delete the member's data.
    case identityMismatch
    case invalidPath
    case invalidFrom
    case removedMember
    /// The sender's certificate fails the ``PeerPortRule``. The status is not 403, on which a member exits as removed.
    case notMemberCertificate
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
        case .incompatibleVersion, .clusterIDMismatch, .identityMismatch, .toFieldMismatch: 412
        case .removedMember: 410
        case .notMemberCertificate: 401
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
        case .identityMismatch: "another cluster identity"
        case .invalidPath: "invalid path"
        case .invalidFrom: "invalid from"
        case .removedMember: "removed member"
        case .notMemberCertificate: "the certificate is not valid for any member's peer URL"
        case .senderNotFound: "error sender not found"
        case .toFieldMismatch: "to field mismatch"
        case .tooLarge: "request body too large"
        case .badRequest(let text), .forbidden(let text), .failed(let text): text
        }
    }
}

/// What the sender of a request states about itself in its headers: ID, versions, cluster and URLs.
struct PeerIntroduction: Equatable {
    /// The sender's ID, or nil if the header is missing or is not a number.
    var from: MemberID?
    /// The sender's version, or nil if the header is present but malformed.
    var version: SemanticVersion?
    var oldestVersion: SemanticVersion?
    var clusterID: String?
    var to: String?
    var peerURLs: [String]

    /// - Parameter header: returns the first value of the header with the given name.
    init(_ header: (String) -> String?) {
        from = header(PeerHeader.from).flatMap { UInt64($0, radix: 16) }.map { MemberID($0) }
        version = header(PeerHeader.version).map { SemanticVersion(ofPeer: $0) } ?? .unnamed
        oldestVersion = header(PeerHeader.oldestVersion).map { SemanticVersion(ofPeer: $0) } ?? .unnamed
        clusterID = header(PeerHeader.clusterID)
        to = header(PeerHeader.to)
        let urls = header(PeerHeader.peerURLs) ?? ""
        peerURLs = urls.split(separator: ",").map(String.init)
    }

    /// Throws a refusal unless the sender belongs to this cluster and has a compatible version.
    func check(for local: PeerIdentity) throws(PeerRefusal) {
        guard let version, let oldestVersion, !version.isOlder(than: local.oldestVersion),
            !local.version.isOlder(than: oldestVersion)
        else { throw .incompatibleVersion }
        guard clusterID == local.clusterID.description else { throw .clusterIDMismatch }
    }
}
