package import MartletEtcdProto

/// The error that a call of an ``EtcdClient`` throws. Check ``code`` for the cause, and ``isOutcomeUnknown`` before
/// retrying a write.
public struct ClientError: Error, Hashable, CustomStringConvertible {
    /// The categories of errors that a program may want to handle differently. Later versions may add codes.
    public struct Code: Sendable, Hashable, CustomStringConvertible {
        /// The name of the code.
        public let description: String

        /// No member could serve the call.
        public static let unavailable: Code = Code(description: "unavailable")
        /// The call did not finish within its timeout.
        public static let timedOut: Code = Code(description: "timedOut")
        /// The task was cancelled after a write had been sent. Before a write is sent, calls throw `CancellationError`.
        public static let cancelled: Code = Code(description: "cancelled")
        /// The requested revision is no longer available: the history was compacted, or the cluster was restored.
        public static let compacted: Code = Code(description: "compacted")
        /// The lease has expired or has been revoked.
        public static let leaseNotFound: Code = Code(description: "leaseNotFound")
        /// A lease, a lock or the leadership could not be kept, and the work under it has been cancelled.
        public static let lost: Code = Code(description: "lost")
        /// The login has failed, or the client has no credentials.
        public static let unauthenticated: Code = Code(description: "unauthenticated")
        /// The user lacks a permission.
        public static let permissionDenied: Code = Code(description: "permissionDenied")
        /// The cluster has reached its quota.
        public static let noSpace: Code = Code(description: "noSpace")
        /// The server has refused the request for another reason, which ``ClientError/message`` gives.
        public static let refused: Code = Code(description: "refused")
        /// The client's settings cannot be used.
        public static let configuration: Code = Code(description: "configuration")
        /// The client has stopped, because ``EtcdClient/run()`` has returned.
        public static let stopped: Code = Code(description: "stopped")
    }

    /// The category of the error.
    public let code: Code
    /// The text of the error, from the server or from the client itself.
    public let message: String
    /// Whether a write may have been applied, or may still be. The client never retries such a write: read to find out,
    /// or guard the next attempt with a ``Condition``.
    public internal(set) var isOutcomeUnknown: Bool
    /// The server's error for the last attempt, if `EtcdError` recognizes it. Code should match on this property rather
    /// than on the message.
    package private(set) var answer: EtcdError?

    /// Creates an error like those that the client throws, for use in a program's tests.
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

    /// Whether the error is transient, so that the same call may succeed later.
    package var isTransient: Bool { code == .unavailable || code == .timedOut }

    /// Whether the call failed because users or roles changed after the member authenticated the user and before it
    /// checked the permissions.
    package var isOldAuthRevision: Bool { answer == .oldAuthRevision }

    /// Whether the request or its response was too large, so that a smaller one may succeed.
    package var isAboutSize: Bool {
        [.tooManyOps, .requestTooLarge, .anyRequestTooLarge, .anyResponseTooLarge, .anyProxiedResponseTooLarge]
            .contains(answer)
    }
}
