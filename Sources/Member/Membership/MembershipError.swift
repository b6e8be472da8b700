/// An invalid change of the membership, or a malformed record of it. The texts are etcd's.
public enum MembershipError: Error, Equatable, Sendable, CustomStringConvertible {
    case idRemoved
    case idExists
    case idNotFound
    case peerURLExists
    case memberNotLearner
    case tooManyLearners
    /// A member has no peer URLs, or has one that some members of this cluster cannot parse.
    case badPeerURLs([String])
    /// A row of the backend, or the context of a configuration change, that is not a member record.
    case malformedRecord(String)
    /// A version that does not have the form `major.minor.patch`.
    case malformedVersion(String)

    public var description: String {
        switch self {
        case .idRemoved: "membership: ID removed"
        case .idExists: "membership: ID exists"
        case .idNotFound: "membership: ID not found"
        case .peerURLExists: "membership: peerURL exists"
        case .memberNotLearner: "membership: can only promote a learner member"
        case .tooManyLearners: "membership: too many learner members in cluster"
        case .badPeerURLs(let urls): "membership: bad peer URLs \(urls)"
        case .malformedRecord(let what): "membership: malformed record: \(what)"
        case .malformedVersion(let what): "membership: malformed version \"\(what)\""
        }
    }
}
