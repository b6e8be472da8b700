// How a client recognizes a server's answer. Only a whole message counts, because one error can quote another: the
// answer that a change was applied names the reason why its response was lost.
extension EtcdError {
    /// The errors which prove that a request has changed nothing.
    package static let refusals: [EtcdError] = [
        .emptyKey, .keyNotFound, .valueProvided, .leaseProvided, .tooManyOps, .duplicateKey, .invalidClientAPIVersion,
        .invalidSortOption, .streamCannotSort, .streamCannotFilter, .compacted, .futureRevision, .leaseNotFound,
        .leaseExists, .leaseTTLTooLarge, .requestTooLarge, .tooManyRequests, .noLeader, .notLeader,
        .notSupportedForLearner, .malformedRequest,
        // Members and versions.
        .memberNotFound, .memberExists, .peerURLExists, .notEnoughStartedMembers, .badMemberURLs, .memberNotLearner,
        .learnerNotReady, .tooManyLearners, .unhealthy, .badLeaderTransferee, .wrongDowngradeVersionFormat,
        .invalidDowngradeTarget, .clusterVersionUnavailable, .downgradeInProgress, .noDowngradeInProgress,
        // Users and roles.
        .userEmpty, .userExists, .userNotFound, .roleEmpty, .roleExists, .roleNotFound, .roleNotGranted,
        .permissionNotGranted, .permissionNotGiven, .permissionDenied, .rootUserMissing, .rootRoleMissing,
        .invalidAuthManagement, .oldAuthRevision, .invalidAuthToken, .authNotEnabled, .authFailed, .noPasswordUser,
        .zeroByteInPassword, .anyPasswordTooLong, .permissionNotNarrowed,
        // The member, or the transport, does not take the request.
        .retryElsewhere, .fileBehindOnFullDisk, .notCapable, .proposalDropped, .refusedStream, .anyRequestTooLarge,
        .anyUnknownService, .anyUnknownMethod, .anyUnknownAlarm,
    ]

    /// The errors after which a change may have been applied. So it may after any answer that is in neither list.
    package static let uncertainties: [EtcdError] = [
        .timeout, .timeoutDueToLeaderFailure, .timeoutDueToConnectionLost, .timeoutDueToAppliedIndex,
        .leaderTransferTimeout, .deadlineExceeded, .canceled, .contextCanceled, .leaderChanged, .stopped, .corrupt,
        .quarantined, .notCaughtUp, .diskStalled, .logStalled, .notPrimaryLessor, .unknownMethod, .anyResponseTooLarge,
        .anyProxiedResponseTooLarge, .accessChanged, .damagedPage,
        // etcd applies the change that crosses its quota, and then answers with this.
        .noSpace,
    ]

    /// The other codes and texts with which releases of etcd, or a proxy, send an error.
    package static let variants: [(sent: EtcdError, meant: EtcdError)] = [
        (EtcdError(.resourceExhausted, tooManyRequests.message), .tooManyRequests),
        (EtcdError(.failedPrecondition, notEnoughStartedMembers.message), .notEnoughStartedMembers),
        (.damagedPageHere, .damagedPage),
        // Up to etcd 3.5 these have the code `UNAVAILABLE`.
        (EtcdError(.unavailable, notSupportedForLearner.message), .notSupportedForLearner),
        (EtcdError(.unavailable, notCapable.message), .notCapable),
        (EtcdError(.unavailable, clusterVersionUnavailable.message), .clusterVersionUnavailable),
        // Some calls of etcd pass on the internal text.
        (EtcdError(.unknown, "auth: revision in header is old"), .oldAuthRevision),
        (EtcdError(.unknown, "auth: invalid auth token"), .invalidAuthToken),
        (EtcdError(.unknown, "auth: user name is empty"), .userEmpty),
        (EtcdError(.unknown, "auth: permission denied"), .permissionDenied),
        (EtcdError(.unknown, "auth: authentication is not enabled"), .authNotEnabled),
        (EtcdError(.unknown, "auth: authentication failed, invalid user ID or password"), .authFailed),
        (EtcdError(.unknown, "mvcc: required revision has been compacted"), .compacted),
        (EtcdError(.deadlineExceeded, "etcdserver: context deadline exceeded"), .deadlineExceeded),
    ]

    /// The error of the two lists that an answer stands for; nil if it is none of them.
    ///
    /// Besides its own code an error may have `UNKNOWN`, which the calls of locks and elections and etcd's proxy give
    /// to every error. O(errors).
    package static func recognized(code: GRPCCode, message: String) -> EtcdError? {
        let words: [Substring] = message.split(separator: " ", omittingEmptySubsequences: false)
        return forms.first { form in
            (code == form.code || code == .unknown) && words.elementsEqual(form.words) { $1 == "*" || $0 == $1 }
        }?.meant
    }

    /// The same for the reason in a response that cancels a watch, which is a message or a ``textInGo``.
    package static func recognized(cancelReason reason: String) -> EtcdError? {
        for code in GRPCCode.all {
            let prefix: String = EtcdError(code, "").textInGo
            if reason.hasPrefix(prefix) {
                return recognized(code: code, message: String(reason.dropFirst(prefix.count)))
            }
        }
        return recognized(code: .unknown, message: reason)
    }

    private static let forms: [(code: GRPCCode, words: [Substring], meant: EtcdError)] =
        ((refusals + uncertainties).map { (sent: $0, meant: $0) } + variants).map {
            ($0.sent.code, $0.sent.message.split(separator: " "), $0.meant)
        }

    /// Whether a client with a password has to log in again.
    package var isStaleLogin: Bool { self == .invalidAuthToken || self == .oldAuthRevision || self == .userEmpty }
}

/// Answers that only etcd, or a gRPC library, gives.
extension EtcdError {
    package static let notCapable: EtcdError = EtcdError(.failedPrecondition, "etcdserver: not capable")
    package static let proposalDropped: EtcdError = EtcdError(.unknown, "raft proposal dropped")
    package static let noDowngradeInProgress: EtcdError = EtcdError(
        .failedPrecondition, "etcdserver: no inflight downgrade job")
    package static let timeoutDueToAppliedIndex: EtcdError = EtcdError(
        .unavailable, "etcdserver: request timed out, waiting for the applied index took too long")
    package static let contextCanceled: EtcdError = EtcdError(.cancelled, "context canceled")
    /// The text of grpc-swift for HTTP/2's `REFUSED_STREAM`, which promises that the server has not begun the call.
    package static let refusedStream: EtcdError = EtcdError(
        .unavailable, "Stream unexpectedly closed: received RST_STREAM frame (0x7: refused stream).")
}

/// Answers whose text names a size or a name. A `*` stands for one word.
extension EtcdError {
    package static let anyRequestTooLarge: EtcdError = EtcdError(
        .resourceExhausted, "grpc: received message larger than max * vs. *")
    package static let anyResponseTooLarge: EtcdError = EtcdError(
        .resourceExhausted, "grpc: trying to send message larger than max * vs. *")
    package static let anyProxiedResponseTooLarge: EtcdError = EtcdError(
        .resourceExhausted, "grpc-proxy: the response is larger than max * a change may have been applied")
    package static let anyUnknownService: EtcdError = EtcdError(.unimplemented, "unknown service *")
    package static let anyUnknownMethod: EtcdError = EtcdError(.unimplemented, "unknown method * for service *")
    package static let anyUnknownAlarm: EtcdError = EtcdError(.invalidArgument, "etcdserver: unknown alarm type *")
    package static let anyPasswordTooLong: EtcdError = EtcdError(.unknown, "bcrypt: password length exceeds * bytes")
}
