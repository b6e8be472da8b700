public import Base
public import MartletMVCC
public import Platform

/// Tracks the expiry of leases. Only the leader's lessor does so, and is called primary. On all other members the
/// lessor is secondary: it holds no leases, and none expires. Leases are granted and revoked through the log, and the
/// applier reports these changes to the lessor.
///
/// ```swift
/// lessor.promote(store.leaseRecords, at: now)         // this member leads
/// lessor.granted(record, at: now)                     // an entry was applied
/// let due = lessor.takeDue(at: now)                   // to be proposed
/// lessor.demote()
/// ```
///
/// The lessor reads no clock; the caller passes the time. With n leases, a change takes O(log n), a query O(1), a check
/// that finds nothing due O(1), and a promotion O(n log n).
public struct Lessor: Sendable {
    public let settings: LessorSettings
    /// The timers of the leases, or nil while this member is not the leader.
    private var primary: LeaseClock?

    public init(_ settings: LessorSettings) { self.settings = settings }

    public var isPrimary: Bool { primary != nil }

    // MARK: Leadership

    /// Starts the timers of all leases, because this member has become the leader. Each lease gets the time that
    /// remained at its last checkpoint, or else its full TTL, plus a grace period. If there are many leases, their
    /// expiry is spread out, so that they need not all be revoked at the same time.
    /// - Parameters:
    ///   - leases: all existing leases.
    ///   - grace: the grace period, or nil for `settings.grace`.
    public mutating func promote(_ leases: [LeaseRecord], at now: Instant, grace: Duration? = nil) {
        beginPromotion(Dictionary(uniqueKeysWithValues: leases.map { ($0.id, $0) }), at: now, grace: grace)
        continuePromotion(limit: .max, at: now)
    }

    /// Begins to start the timers of all leases on a new leader; ``continuePromotion(limit:at:)`` does the work in
    /// steps. All leases can be renewed and queried at once, but a lease can expire only after a step has reached it.
    public mutating func beginPromotion(_ leases: [LeaseID: LeaseRecord], at now: Instant, grace: Duration? = nil) {
        primary = LeaseClock(settings, inheriting: leases, at: now, grace: grace ?? settings.grace)
    }

    public var isPromoting: Bool { primary?.isInheriting ?? false }

    /// Starts the timers of some more of the leases that were passed to `beginPromotion`.
    /// - Parameter limit: the amount of work to do. Each lease takes two units.
    public mutating func continuePromotion(limit: Int, at now: Instant) { primary?.inherit(limit: limit, at: now) }

    /// Drops all lease timers, because this member no longer leads.
    public mutating func demote() { primary = nil }

    // MARK: Applied changes

    public mutating func granted(_ lease: LeaseRecord, at now: Instant) {
        guard let left = primary?.timeLeft(lease) else { return }
        primary?.add(lease, endingAt: now + left, isInherited: false, at: now)
    }

    public mutating func revoked(_ id: LeaseID) { primary?.remove(id) }

    public mutating func checkpointed(_ checkpoint: LeaseCheckpoint, at now: Instant) {
        primary?.note(checkpoint, at: now)
    }

    // MARK: Queries

    public enum Renewal: Sendable, Equatable {
        case notPrimary
        case notFound
        /// The lease has expired and will be revoked. The response must wait until that is done, or until this member
        /// loses leadership.
        case ended
        /// The log holds a lease checkpoint for this lease, which must be reset to 0 seconds before the renewal.
        case checkpointed
        /// The lease was renewed for this number of seconds.
        case renewed(Int64)
    }

    /// Restarts the time to live for a renewal that cannot be answered yet. An expired lease stays expired.
    public mutating func extend(_ id: LeaseID, at now: Instant) { primary?.extend(id, at: now) }

    /// Records that the member is too busy to read all renewals. Leases expire late until a grace period has passed
    /// without another call.
    public mutating func renewalsAreDelayed(at now: Instant) {
        let end = now + settings.grace
        primary?.lenientUntil = end
    }

    /// Restarts the time to live of a lease.
    public mutating func renew(_ id: LeaseID, at now: Instant) -> Renewal {
        primary?.renew(id, at: now) ?? .notPrimary
    }

    /// The granted seconds and the remaining time of a lease. The remaining time is negative if the lease has expired
    /// and is not revoked yet.
    public func timeToLive(of id: LeaseID, at now: Instant) -> (granted: Int64, left: Duration)? {
        primary?.timeToLive(of: id, at: now)
    }

    // MARK: Due proposals

    /// Whether ``takeDue(at:)`` should be called at once, because expired leases wait and no revocation is in progress.
    package var mayRevokeMore: Bool { primary?.mayRevokeMore ?? false }

    /// Returns the revocations and lease checkpoints to propose. It looks for them once in each
    /// `LessorLimits.passInterval`, and returns a limited number. Further expired leases follow as soon as the earlier
    /// revocations have been applied. A proposal that is not applied in time is returned again.
    /// - Parameter revocationsPerPass: if given, the expired leases beyond this number wait for the next interval.
    public mutating func takeDue(at now: Instant, revocationsPerPass: Int? = nil) -> DueLeases {
        primary?.takeDue(at: now, revocationsPerPass: revocationsPerPass) ?? DueLeases()
    }

    /// Records that raft has appended a lease checkpoint. The next leader may start from it, although it is not applied
    /// yet.
    public mutating func proposed(_ checkpoint: LeaseCheckpoint) { primary?.noteProposed(checkpoint.id) }

    /// Whether the lessor's internal invariants hold. Takes O(n).
    public var isConsistent: Bool { primary?.isConsistent ?? true }
}

/// A lease checkpoint: the seconds that a lease has left. It is replicated so that a new leader need not restart the
/// full TTL.
public struct LeaseCheckpoint: Sendable, Equatable {
    public var id: LeaseID
    public var remaining: Int64

    public init(id: LeaseID, remaining: Int64) {
        self.id = id
        self.remaining = remaining
    }
}

/// The proposals that a leader must make for its leases.
public struct DueLeases: Sendable, Equatable {
    /// Expired leases to revoke, ordered by expiry.
    public var ended: [LeaseID] = []
    /// The lease checkpoints to propose. Each inner array is one request.
    public var checkpoints: [[LeaseCheckpoint]] = []

    public init() {}

    public var isEmpty: Bool { ended.isEmpty && checkpoints.isEmpty }
}
