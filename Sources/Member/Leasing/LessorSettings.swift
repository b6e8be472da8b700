/// The settings of a lessor.
public struct LessorSettings: Sendable {
    /// The minimum time that a new leader adds to every lease, because the former leader may still renew it. It equals
    /// the election timeout.
    public var grace: Duration
    /// The minimum duration of a lease in seconds. Shorter ones exist only in files written with other settings.
    public var minimumTTL: Int64
    /// The interval between lease checkpoints, or nil to write none. They store a lease's remaining time on all
    /// members, so that the next leader need not restart its TTL. Leases shorter than the interval get none.
    public var checkpointInterval: Duration?
    /// The number of lease revocations that may be in flight at once. While there is a backlog of expired leases, each
    /// newly granted lease raises this limit.
    package var revocationsAtOnce: Int = LessorLimits.revocationsAtOnce

    public init(grace: Duration, minimumTTL: Int64, checkpointInterval: Duration? = nil) {
        self.grace = grace
        self.minimumTTL = minimumTTL
        self.checkpointInterval = checkpointInterval
    }
}

/// The limits on a lessor's work. All values but the last are the same as etcd's.
public enum LessorLimits {
    /// The interval between checks for due leases.
    public static let passInterval: Duration = .milliseconds(500)
    /// The default of `LessorSettings.revocationsAtOnce`.
    package static let revocationsAtOnce: Int = 500
    /// A revocation that has not been applied after this time is proposed again.
    public static let revocationRetry: Duration = .seconds(3)
    /// The most leases that a new leader lets expire in one second, if it inherits at least `spreadThreshold` leases.
    public static let expiriesPerSecond = 750
    /// The number of inherited leases from which a new leader spreads out their expiry.
    public static let spreadThreshold = 1000
    /// The longest TTL in seconds. A grant with a longer TTL is refused, and a stored lease is cut down to it.
    public static let maximumTTL: Int64 = 9_000_000_000
    public static let checkpointInterval: Duration = .seconds(300)
    /// The most lease checkpoints in one request.
    public static let checkpointsPerRequest = 1000
    /// The most lease checkpoint requests that one check for due leases returns.
    public static let checkpointRequestsPerPass = 16
}
