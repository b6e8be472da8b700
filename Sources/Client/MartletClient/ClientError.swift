package import MartletEtcdProto

/// Why a call of an ``EtcdClient`` has failed.
public struct ClientError: Error, Hashable, CustomStringConvertible {
    /// What a program may want to tell apart. Later versions may add codes.
    public struct Code: Sendable, Hashable, CustomStringConvertible {
        /// The name of the code.
        public let description: String

        /// No member could serve the call.
        public static let unavailable: Code = Code(description: "unavailable")
        /// The call's time is over.
        public static let timedOut: Code = Code(description: "timedOut")
        /// The task was cancelled after a change had been sent. Before that, calls throw `CancellationError`.
        public static let cancelled: Code = Code(description: "cancelled")
        /// The revision is no longer in the history: that was compacted, or the cluster was restored.
        public static let compacted: Code = Code(description: "compacted")
        /// The lease has expired or has been revoked.
        public static let leaseNotFound: Code = Code(description: "leaseNotFound")
        /// A lease, a lock or the leadership could not be kept, and the work under it has been cancelled.
        public static let lost: Code = Code(description: "lost")
        /// The log-in has failed, or there is none.
        public static let unauthenticated: Code = Code(description: "unauthenticated")
        /// The user lacks a permission.
        public static let permissionDenied: Code = Code(description: "permissionDenied")
        /// The cluster has reached its quota.
        public static let noSpace: Code = Code(description: "noSpace")
        /// The server has refused the request for another reason, which ``ClientError/message`` gives.
        public static let refused: Code = Code(description: "refused")
        /// The client's settings cannot be used.
        public static let configuration: Code = Code(description: "configuration")
        /// ``EtcdClient/run()`` has ended.
        public static let stopped: Code = Code(description: "stopped")
    }

    /// The kind of cause.
    public let code: Code
    /// The server's text, or the client's.
    public let message: String
    /// Whether a change may have been applied, or may still be. The client never repeats such a change: read to find
    /// out, or guard the next attempt with a ``Condition``.
    public internal(set) var isOutcomeUnknown: Bool
    /// The last attempt's answer, if it is in the table of errors. Code decides by this, not by the message.
    package private(set) var answer: EtcdError?

    /// An error as the client throws it, for tests of a program.
    public init(_ code: Code, _ message: String, isOutcomeUnknown: Bool = false) {
        self.code = code
        self.message = message
        self.isOutcomeUnknown = isOutcomeUnknown
    }

    package init(_ code: Code, _ message: String, answer: EtcdError?) {
        self.init(code, message)
        self.answer = answer
    }

    /// Compares the public properties, so that a program's tests can make an equal error.
    public static func == (a: ClientError, b: ClientError) -> Bool {
        a.code == b.code && a.message == b.message && a.isOutcomeUnknown == b.isOutcomeUnknown
    }

    public func hash(into hasher: inout Hasher) {
        hasher.combine(code)
        hasher.combine(message)
        hasher.combine(isOutcomeUnknown)
    }

    public var description: String { isOutcomeUnknown ? "\(message) (the change may have been applied)" : message }

    /// Whether the same call may succeed later.
    package var isPassing: Bool { code == .unavailable || code == .timedOut }

    /// Whether users or roles have changed between a member's look at the user and its check of the permissions.
    package var isOldAuthRevision: Bool { answer == .oldAuthRevision }

    /// Whether the request or its response was too large, so that a smaller one may succeed.
    package var isAboutSize: Bool {
        [.tooManyOps, .requestTooLarge, .anyRequestTooLarge, .anyResponseTooLarge, .anyProxiedResponseTooLarge]
            .contains(answer)
    }
}
