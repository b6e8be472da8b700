internal import GRPCCore
internal import MartletEtcdProto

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

/// What a failed attempt means. A change may have been applied unless the answer is one of `EtcdError.refusals`.
struct Verdict {
    enum Remedy {
        case none
        case anotherMember
        case newToken
    }

    /// The text of an attempt that `Monitor` has ended.
    fileprivate static let overtaken: String = "no response, while another member answers"

    let error: ClientError
    var remedy: Remedy
    /// Whether a request that was sent has certainly changed nothing.
    let isUnapplied: Bool
    /// The member has taken the call, and has let it wait.
    let isSilent: Bool

    init(_ status: RPCError, from endpoint: String) {
        var innermost: RPCError = status
        while let cause = innermost.cause as? RPCError { innermost = cause }
        // Any other cause is a failure in this process, and its text is no server's answer.
        let code: GRPCCode? = innermost.cause == nil ? GRPCCode(rawValue: UInt8(innermost.code.rawValue)) : nil
        self.init(status, code.flatMap { EtcdError.recognized(code: $0, message: innermost.message) }, from: endpoint)
    }

    /// For a response that cancels a watch.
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
        // The cluster does not allow the change of its members now, whichever of them is asked.
        case .unhealthy: (.unavailable, .none)
        case .tooManyRequests, .notSupportedForLearner, .notCapable, .proposalDropped, .leaderTransferTimeout:
            (.unavailable, .anotherMember)
        case _ where answer.code == .unavailable || answer.code == .cancelled: (.unavailable, .anotherMember)
        default: (.refused, .none)
        }
    }

    /// For an answer that the table of errors lacks, and for a failure of the transport.
    private static func meaning(of status: RPCError) -> (ClientError.Code, Remedy) {
        if status.code == .deadlineExceeded { return (.timedOut, .anotherMember) }
        let isPassing: Bool = status.code == .unavailable || status.code == .cancelled || status.cause != nil
        return isPassing ? (.unavailable, .anotherMember) : (.refused, .none)
    }

    private static let timeouts: [EtcdError] = [
        .timeout, .timeoutDueToLeaderFailure, .timeoutDueToConnectionLost, .timeoutDueToAppliedIndex,
        .leaderTransferTimeout,
    ]
}

extension RPCError {
    /// Whether it says that a message was too large, and names another size than the request's. etcd's proxy uses the
    /// words of a server that refuses a request for a response that it cannot take, too.
    func isAboutAnotherMessage(thanOneOf bytes: Int) -> Bool {
        let answer: EtcdError? = GRPCCode(rawValue: UInt8(code.rawValue)).flatMap {
            EtcdError.recognized(code: $0, message: message)
        }
        return answer == .anyRequestTooLarge && !message.split(separator: " ").contains("(\(bytes)")
    }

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
