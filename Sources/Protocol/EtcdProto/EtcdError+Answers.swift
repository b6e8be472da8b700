// This extension lets a client recognize the error in a server's response. Only a whole message matches, because one
// error can quote another: the error for a write that was applied quotes the reason why its response was lost.
extension EtcdError {
    /// The errors which prove that a request has changed nothing.
    package static let refusals: [EtcdError] = [
        .emptyKey, .keyNotFound, .valueProvided, .leaseProvided, .tooManyOps, .duplicateKey, .invalidClientAPIVersion,
        .invalidSortOption, .streamCannotSort, .streamCannotFilter, .compacted, .futureRevision, .leaseNotFound,
        .leaseExists, .leaseTTLTooLarge, .requestTooLarge, .tooManyRequests, .noLeader, .notLeader,
        .notSupportedForLearner, .malformedRequest,
        // These errors concern membership and version changes.
        .memberNotFound, .memberExists, .peerURLExists, .notEnoughStartedMembers, .badMemberURLs, .memberNotLearner,
        .learnerNotReady, .tooManyLearners, .unhealthy, .badLeaderTransferee, .wrongDowngradeVersionFormat,
        .invalidDowngradeTarget, .clusterVersionUnavailable, .downgradeInProgress, .noDowngradeInProgress,
        // These errors concern users and roles.
        .userEmpty, .userExists, .userNotFound, .roleEmpty, .roleExists, .roleNotFound, .roleNotGranted,
        .permissionNotGranted, .permissionNotGiven, .permissionDenied, .rootUserMissing, .rootRoleMissing,
        .invalidAuthManagement, .oldAuthRevision, .invalidAuthToken, .authNotEnabled, .authFailed, .noPasswordUser,
        .zeroByteInPassword, .anyPasswordTooLong, .permissionNotNarrowed, .userTakesNoPassword,
        .memberMayNeedClearPassword,
        // These errors mean that the member or the transport did not accept the request.
        .retryElsewhere, .fileBehindOnFullDisk, .notCapable, .proposalDropped, .anyRequestTooLarge,
        .anyUnknownService, .anyUnknownMethod, .anyUnknownAlarm,
    ]

    /// The errors after which a write may or may not have been applied. An error that is neither in this list nor in
    /// `refusals` leaves the outcome unknown too.
    package static let uncertainties: [EtcdError] = [
        .timeout, .timeoutDueToLeaderFailure, .timeoutDueToConnectionLost, .timeoutDueToAppliedIndex,
        .leaderTransferTimeout, .deadlineExceeded, .canceled, .contextCanceled, .leaderChanged, .stopped, .corrupt,
        .quarantined, .notCaughtUp, .diskStalled, .logStalled, .notPrimaryLessor, .unknownMethod, .anyResponseTooLarge,
        .anyProxiedResponseTooLarge, .accessChanged, .damagedPage,
        // etcd applies the write that exceeds its quota, and then responds with `noSpace`.
        .noSpace,
    ]

    /// Maps each alternative code or text that some etcd release or a proxy sends to the error that it stands for.
    package static let variants: [(sent: EtcdError, meant: EtcdError)] = [
        (EtcdError(.resourceExhausted, tooManyRequests.message), .tooManyRequests),
        (EtcdError(.failedPrecondition, notEnoughStartedMembers.message), .notEnoughStartedMembers),
        (.damagedPageHere, .damagedPage),
        // Up to etcd 3.5, the next three errors have the code `UNAVAILABLE`.
        (EtcdError(.unavailable, notSupportedForLearner.message), .notSupportedForLearner),
        (EtcdError(.unavailable, notCapable.message), .notCapable),
        (EtcdError(.unavailable, clusterVersionUnavailable.message), .clusterVersionUnavailable),
        // Some of etcd's calls pass on the internal text of an error instead of the public one.
        (EtcdError(.unknown, "auth: revision in header is old"), .oldAuthRevision),
        (EtcdError(.unknown, "auth: invalid auth token"), .invalidAuthToken),
        (EtcdError(.unknown, "auth: user name is empty"), .userEmpty),
        (EtcdError(.unknown, "auth: permission denied"), .permissionDenied),
        (EtcdError(.unknown, "auth: authentication is not enabled"), .authNotEnabled),
        (EtcdError(.unknown, "auth: authentication failed, invalid user ID or password"), .authFailed),
        (EtcdError(.unknown, "mvcc: required revision has been compacted"), .compacted),
        (EtcdError(.deadlineExceeded, "etcdserver: context deadline exceeded"), .deadlineExceeded),
    ]

    /// Returns the error in `refusals` or `uncertainties` that a response's code and message stand for, or nil.
    ///
    /// An error also matches with the code `UNKNOWN`, which the lock and election calls and etcd's proxy give to every
    /// error. O(errors).
    package static func recognized(code: GRPCCode, message: String) -> EtcdError? {
        let words: [Substring] = message.split(separator: " ", omittingEmptySubsequences: false)
        return forms.first { form in
            (code == form.code || code == .unknown) && words.elementsEqual(form.words) { $1 == "*" || $0 == $1 }
        }?.meant
    }

    /// Returns the error that the cancel reason of a watch response stands for, or nil. The reason is either a plain
    /// message or in the form of ``textInGo``.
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

/// The errors that only etcd or a gRPC library sends.
extension EtcdError {
    package static let notCapable: EtcdError = EtcdError(.failedPrecondition, "etcdserver: not capable")
    package static let proposalDropped: EtcdError = EtcdError(.unknown, "raft proposal dropped")
    package static let noDowngradeInProgress: EtcdError = EtcdError(
        .failedPrecondition, "etcdserver: no inflight downgrade job")
    package static let timeoutDueToAppliedIndex: EtcdError = EtcdError(
        .unavailable, "etcdserver: request timed out, waiting for the applied index took too long")
    package static let contextCanceled: EtcdError = EtcdError(.cancelled, "context canceled")
}

/// Patterns for the errors whose text contains a size or a name. A `*` matches one word.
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
