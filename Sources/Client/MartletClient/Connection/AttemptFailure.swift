internal import MartletEtcdProto
internal import MartletGRPC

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
/// the server has not taken its stream, or has answered with one of `EtcdError.refusals`.
struct AttemptFailure {
    enum Remedy {
        case none
        case anotherMember
        case newToken
    }

    let error: ClientError
    var remedy: Remedy
    /// Whether a request that was sent has certainly changed nothing.
    let isUnapplied: Bool
    /// Whether the member accepted the call but did not serve it in time.
    let isSilent: Bool

    init(_ failure: CallError, from endpoint: String) { self.init(failure, failure.answer, from: endpoint) }

    /// Classifies the reason that a server gives when it cancels a watch.
    init(cancelReason reason: String) {
        let failure = CallError(GRPCStatus(code: GRPCStatus.unknown, message: reason), from: .server)
        self.init(failure, EtcdError.recognized(cancelReason: reason), from: "watch")
    }

    private init(_ failure: CallError, _ answer: EtcdError?, from endpoint: String) {
        let status: GRPCStatus = failure.status
        let text: String = status.message
        let (code, remedy): (ClientError.Code, Remedy) = answer.map(Self.meaning(of:)) ?? Self.meaning(of: failure)
        let message: String =
            switch code {
            case .timedOut: "context deadline exceeded at \(endpoint)"
            case .unavailable: "\(endpoint): \(text)"
            default: text
            }
        error = ClientError(code, message, answer: answer)
        self.remedy = remedy
        isUnapplied = failure.origin == .untaken || answer.map(EtcdError.refusals.contains) ?? false
        isSilent = code == .timedOut || failure == .overtaken || answer.map(Self.timeouts.contains) ?? false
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
    private static func meaning(of failure: CallError) -> (ClientError.Code, Remedy) {
        switch failure.status.code {
        case GRPCStatus.deadlineExceeded: (.timedOut, .anotherMember)
        case GRPCStatus.unavailable, GRPCStatus.cancelled: (.unavailable, .anotherMember)
        case _ where isBrokenStreamOfProxy(failure): (.unavailable, .anotherMember)
        default: (.refused, .none)
        }
    }

    /// Returns whether a proxy reports that its own stream to a member has broken. gRPC's libraries turn that into
    /// `INTERNAL`, each with its own text, and turn a few resets into other codes.
    private static func isBrokenStreamOfProxy(_ failure: CallError) -> Bool {
        let status: GRPCStatus = failure.status
        guard failure.origin == .server, !status.message.hasPrefix("martlet: ") else { return false }
        return status.code == GRPCStatus.internal || status.message.contains("RST_STREAM")
    }

    private static let timeouts: [EtcdError] = [
        .timeout, .timeoutDueToLeaderFailure, .timeoutDueToConnectionLost, .timeoutDueToAppliedIndex,
        .leaderTransferTimeout,
    ]
}
