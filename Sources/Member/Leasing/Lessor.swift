public import Base
public import MartletMVCC
public import Platform

/// Tracks the expiry of leases, only on the leader, where it is primary. On all other members it is secondary: it holds
/// no leases, and none expires. Leases are granted and revoked through the log; the applier reports these changes to
/// the lessor.
///
/// ```swift
/// lessor.promote(store.leaseRecords, at: now)         // this member leads
/// lessor.granted(record, at: now)                     // an entry was applied
/// let due = lessor.takeDue(at: now)                   // to be proposed
/// lessor.demote()
/// ```
///
/// A value without a clock. With n leases, a change takes O(log n), a query O(1), a check that finds nothing due O(1),
/// and a promotion O(n log n).
public struct Lessor: Sendable {
    public let settings: LessorSettings
    /// nil while secondary.
    private var primary: LeaseClock?

    public init(_ settings: LessorSettings) { self.settings = settings }

    public var isPrimary: Bool { primary != nil }

    // MARK: Leadership

    /// Makes this member's lessor primary. Each lease gets the time that remained at its last checkpoint, or its full
    /// time to live, plus the grace period. If there are many, their expiry is spread out, so that they need not all be
    /// revoked at the same time.
    /// - Parameters:
    ///   - leases: all existing leases.
    ///   - grace: nil for that of the settings.
    public mutating func promote(_ leases: [LeaseRecord], at now: Instant, grace: Duration? = nil) {
        beginPromotion(Dictionary(uniqueKeysWithValues: leases.map { ($0.id, $0) }), at: now, grace: grace)
        continuePromotion(limit: .max, at: now)
    }

    /// Promotes in steps. The lessor answers for all leases at once, but lets one expire only after its step.
    public mutating func beginPromotion(_ leases: [LeaseID: LeaseRecord], at now: Instant, grace: Duration? = nil) {
        primary = LeaseClock(settings, inheriting: leases, at: now, grace: grace ?? settings.grace)
    }

    public var isPromoting: Bool { primary?.isInheriting ?? false }

    /// - Parameter limit: size of the step; each lease counts twice.
    public mutating func continuePromotion(limit: Int, at now: Instant) { primary?.inherit(limit: limit, at: now) }

    /// Makes this member's lessor secondary: another member leads, or there is no leader.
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
        /// The log holds a checkpoint of the lease, which must be reset to 0 seconds first.
        case checkpointed
        /// The lease was renewed for this number of seconds.
        case renewed(Int64)
    }

    /// Restarts the time to live for a renewal that cannot be answered yet. An expired lease stays expired.
    public mutating func extend(_ id: LeaseID, at now: Instant) { primary?.extend(id, at: now) }

    /// The member does not take in all renewals now. Until it has done so for the grace period, leases expire late.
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

    /// Returns the revocations and checkpoints to propose, once in `LessorLimits.passInterval` and within the limits.
    /// Expired leases beyond the limit follow as soon as the revocations before them have been applied. A proposal that
    /// is not applied in time is returned again.
    public mutating func takeDue(at now: Instant) -> DueLeases { primary?.takeDue(at: now) ?? DueLeases() }

    /// Raft has appended a checkpoint that was due. The next leader may start from it, although it is not applied yet.
    public mutating func proposed(_ checkpoint: LeaseCheckpoint) { primary?.noteProposed(checkpoint.id) }

    /// O(n).
    public var isConsistent: Bool { primary?.isConsistent ?? true }
}

/// The remaining seconds of a lease.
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
    /// Each element is one request.
    public var checkpoints: [[LeaseCheckpoint]] = []

    public init() {}

    public var isEmpty: Bool { ended.isEmpty && checkpoints.isEmpty }
}
