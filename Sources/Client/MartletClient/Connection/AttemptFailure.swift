internal import GRPCCore
internal import MartletEtcdProto

/// Classifies a call by whether it is safe to retry and whether it needs a member that has a leader.
package enum CallKind: Sendable {
    /// A write, which is retried only if it is known not to have been applied.
    case change
    /// A write that is safe to retry, because applying it twice has the same effect as applying it once.
    case idempotent
    /// A read that needs a leader, and is always safe to retry.
    case retryable
    /// A call that is safe to retry, and that a member without a leader can serve.
    case local
    /// A call, such as a defragmentation, that needs no leader but may stall the member that runs it. The client never
    /// moves such a call to a second member for being slow.
    case maintenance

    var needsLeader: Bool { self != .local && self != .maintenance }
}

/// The classification of a failed attempt: the error to report, and how to retry. A write may have been applied unless
/// the server's error is one of `EtcdError.refusals`.
struct AttemptFailure {
    enum Remedy {
        case none
        case anotherMember
        case newToken
    }

    /// The error message of an attempt that the client has ended in order to retry the call at a healthier member.
    fileprivate static let overtaken: String = "no response, while another member answers"

    let error: ClientError
    var remedy: Remedy
    /// Whether a request that was sent has certainly changed nothing.
    let isUnapplied: Bool
    /// Whether the member accepted the call but did not serve it in time.
    let isSilent: Bool

    init(_ status: RPCError, from endpoint: String) {
        var innermost: RPCError = status
        while let cause = innermost.cause as? RPCError { innermost = cause }
        // An error with a non-gRPC cause arose in this process, so its text must not be matched as a server's error.
        let code: GRPCCode? = innermost.cause == nil ? GRPCCode(rawValue: UInt8(innermost.code.rawValue)) : nil
        self.init(status, code.flatMap { EtcdError.recognized(code: $0, message: innermost.message) }, from: endpoint)
    }

    /// Classifies the reason that a server gives when it cancels a watch.
    init(cancelReason reason: String) {
        self.init(RPCError(code: .unknown, message: reason), EtcdError.recognized(cancelReason: reason), from: "watch")
    }

    private init(_ status: RPCError, _ answer: EtcdError?, from endpoint: String) {
        let text: String = innermostCause(of: status)
        let (code, remedy): (ClientError.Code, Remedy) = answer.map(Self.meaning(of:)) ?? Self.meaning(of: status)
        let message: String =
            switch code {
            case .timedOut: "context deadline exceeded at \(endpoint)"
            case .unavailable: "\(endpoint): \(text)"
            default: text
            }
        error = ClientError(code, message, answer: answer)
        self.remedy = remedy
        isUnapplied = answer.map(EtcdError.refusals.contains) ?? false
        isSilent = code == .timedOut || text == Self.overtaken || answer.map(Self.timeouts.contains) ?? false
    }

    private static func meaning(of answer: EtcdError) -> (ClientError.Code, Remedy) {
        switch answer {
        case _ where answer.isStaleLogin: (.unauthenticated, .newToken)
        case .authFailed, .noPasswordUser: (.unauthenticated, .none)
        case .permissionDenied: (.permissionDenied, .none)
        case .compacted: (.compacted, .none)
        case .leaseNotFound: (.leaseNotFound, .none)
        case .noSpace: (.noSpace, .none)
        case .deadlineExceeded: (.timedOut, .anotherMember)
        case .fileBehindOnFullDisk: (.refused, .anotherMember)
        // The cluster currently refuses the membership change, so asking another member would not help.
        case .unhealthy: (.unavailable, .none)
        case .tooManyRequests, .notSupportedForLearner, .notCapable, .proposalDropped, .leaderTransferTimeout:
            (.unavailable, .anotherMember)
        case _ where answer.code == .unavailable || answer.code == .cancelled: (.unavailable, .anotherMember)
        default: (.refused, .none)
        }
    }

    /// Classifies a transport failure, or a server error that `EtcdError` does not recognize.
    private static func meaning(of status: RPCError) -> (ClientError.Code, Remedy) {
        if status.code == .deadlineExceeded { return (.timedOut, .anotherMember) }
        let isTransient: Bool = status.code == .unavailable || status.code == .cancelled || status.cause != nil
        return isTransient ? (.unavailable, .anotherMember) : (.refused, .none)
    }

    private static let timeouts: [EtcdError] = [
        .timeout, .timeoutDueToLeaderFailure, .timeoutDueToConnectionLost, .timeoutDueToAppliedIndex,
        .leaderTransferTimeout,
    ]
}

extension RPCError {
    /// Whether this is a "message too large" error about some message other than the request, whose size is `bytes`.
    /// etcd's proxy uses the same text for an oversized response that a server uses for an oversized request.
    func isAboutAnotherMessage(thanOneOf bytes: Int) -> Bool {
        let answer: EtcdError? = GRPCCode(rawValue: UInt8(code.rawValue)).flatMap {
            EtcdError.recognized(code: $0, message: message)
        }
        return answer == .anyRequestTooLarge && !message.split(separator: " ").contains("(\(bytes)")
    }

    /// Converts the error of a call to a gRPC status. Returns nil unless the error comes from gRPC or from `Monitor`.
    init?(ofCall error: any Error) {
        switch error {
        case let status as RPCError: self = status
        case is Monitor<Endpoint>.Move: self.init(code: .unavailable, message: AttemptFailure.overtaken)
        // grpc-swift throws a `RuntimeError` when the connection has already closed.
        case let error as RuntimeError: self.init(code: .unavailable, message: error.message)
        default: return nil
        }
    }
}
