internal import GRPCCore

/// What a call needs of a member, and whether it may be made twice.
package enum CallKind: Sendable {
    /// Repeated only if it is known not to have been applied.
    case change
    /// A change that has the same effect twice.
    case idempotent
    /// A read.
    case repeatable
    /// The same, and a member without a leader can serve it.
    case local
    /// Like `local`, and it may keep its member from serving, so it does not move on to a second one.
    case maintenance

    var needsLeader: Bool { self != .local && self != .maintenance }
}

/// What a failed attempt means. Servers tell their errors apart by text only.
struct Verdict {
    enum Remedy {
        case none
        case anotherMember
        case newToken
    }

    /// The text of an attempt that `Monitor` has ended.
    fileprivate static let overtaken: String = "no response, while another member answers"
    private static let staleTokens: [String] = ["invalid auth token", "user name is empty"]
    /// Answers of a member that has not proposed the request.
    private static let unserved: [String] = [
        "etcdserver: no leader", "rpc not supported for learner", "too many requests", "raft proposal dropped",
        "etcdserver: not capable", "there is no connection available",
        // grpc-swift's text for REFUSED_STREAM.
        "RST_STREAM frame (0x7:",
    ]
    /// etcd's proxy passes these on without their status.
    private static let passing: [String] = [
        "etcdserver: request timed out", "etcdserver: leader changed", "etcdserver: server stopped", "context canceled",
    ]
    private static let codes: KeyValuePairs<String, ClientError.Code> = [
        "required revision has been compacted": .compacted, "requested lease not found": .leaseNotFound,
        "authentication failed": .unauthenticated, "permission denied": .permissionDenied,
    ]
    private static let refusals: [RPCError.Code] = [
        .invalidArgument, .notFound, .alreadyExists, .outOfRange, .failedPrecondition, .permissionDenied,
        .unauthenticated, .unimplemented,
    ]

    let error: ClientError
    var remedy: Remedy
    /// Whether a request that was sent has certainly changed nothing.
    let isUnapplied: Bool
    /// The member has taken the call, and has let it wait.
    let isSilent: Bool

    init(_ status: RPCError, from endpoint: String) {
        let text: String = innermostCause(of: status)
        let (code, remedy, isUnapplied): (ClientError.Code, Remedy, Bool) =
            if Self.staleTokens.contains(where: text.contains) || ClientError.namesOldAuthRevision(text) {
                (.unauthenticated, .newToken, true)
            } else if Self.unserved.contains(where: text.contains) {
                (.unavailable, .anotherMember, true)
            } else if let known = Self.codes.first(where: { text.contains($0.key) }) {
                (known.value, .none, true)
            } else if text.contains("database space exceeded") {
                // etcd applies the change that crosses its quota, and then answers with this.
                (.noSpace, .none, false)
            } else if text.contains("the disk of this member is full") {
                (.refused, .anotherMember, true)
            } else if Self.passing.contains(where: text.contains) {
                (.unavailable, .anotherMember, false)
            } else if Self.refusals.contains(status.code) || text.contains("received message larger than max") {
                (.refused, .none, true)
            } else if status.code == .deadlineExceeded || text == "context deadline exceeded" {
                (.timedOut, .anotherMember, false)
            } else if [.unavailable, .cancelled].contains(status.code) || status.cause != nil {
                (.unavailable, .anotherMember, false)
            } else {
                (.refused, .none, false)
            }
        let message: String =
            switch code {
            case .timedOut: "context deadline exceeded at \(endpoint)"
            case .unavailable: "\(endpoint): \(text)"
            default: text
            }
        (error, self.remedy, self.isUnapplied) = (ClientError(code, message), remedy, isUnapplied)
        isSilent = code == .timedOut || text == Self.overtaken || text.contains("request timed out")
    }
}

extension RPCError {
    /// Nil unless gRPC has thrown the error.
    init?(ofCall error: any Error) {
        switch error {
        case let status as RPCError: self = status
        case is Monitor<Endpoint>.Move: self.init(code: .unavailable, message: Verdict.overtaken)
        // The link has ended.
        case let error as RuntimeError: self.init(code: .unavailable, message: error.message)
        default: return nil
        }
    }
}
