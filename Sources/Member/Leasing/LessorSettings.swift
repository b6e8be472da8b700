/// The settings of a lessor.
public struct LessorSettings: Sendable {
    /// The least time that a new leader adds to every lease, because the former one may still renew it: the election
    /// timeout.
    public var grace: Duration
    /// The minimum duration of a lease in seconds. Shorter ones exist only in files written with other settings.
    public var minimumTTL: Int64
    /// The interval of checkpoints, which store a lease's remaining time on all members, so that the next leader need
    /// not restart it; nil for no checkpoints. Shorter leases have none.
    public var checkpointInterval: Duration?
    /// The revocations that may be in progress at once, besides those that new grants earn.
    package var revocationsAtOnce: Int = LessorLimits.revocationsAtOnce

    public init(grace: Duration, minimumTTL: Int64, checkpointInterval: Duration? = nil) {
        self.grace = grace
        self.minimumTTL = minimumTTL
        self.checkpointInterval = checkpointInterval
    }
}

/// The limits of a lessor's work; etcd's values except for the last.
public enum LessorLimits {
    /// The interval between checks for due leases.
    public static let passInterval: Duration = .milliseconds(500)
    /// The default of `LessorSettings.revocationsAtOnce`.
    package static let revocationsAtOnce: Int = 500
    /// A revocation that has not been applied after this time is proposed again.
    public static let revocationRetry: Duration = .seconds(3)
    /// With many leases, a new leader lets at most this number expire in a second.
    public static let endsPerSecond = 750
    /// The number of leases that counts as many.
    public static let crowd = 1000
    /// Leases longer than this, in seconds, are not granted, and are cut down to it.
    public static let maximumTTL: Int64 = 9_000_000_000
    public static let checkpointInterval: Duration = .seconds(300)
    /// Checkpoints in one request.
    public static let checkpointsPerRequest = 1000
    /// Requests with checkpoints after one look.
    public static let checkpointRequestsPerPass = 16
}
