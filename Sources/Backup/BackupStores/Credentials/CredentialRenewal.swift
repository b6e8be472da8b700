package import Platform

/// A pure state machine that decides when to ask a provider for new credentials, and whether a request waits for the
/// answer. `CredentialSupply` drives it. Invariants:
///
/// 1. At most one attempt is in flight, and at most one begins per second.
/// 2. No request waits while the credentials are fresh: neither expired nor rejected by the store.
/// 3. Only newer credentials replace older ones. The store alone decides whether they are still valid: a clock may be
///    wrong, and AWS extends the life of an instance's credentials while it cannot issue new ones.
package struct CredentialRenewal: Sendable {
    /// The backoff between attempts to get credentials. The time from one attempt's start to the next doubles within
    /// this range, until an attempt brings fresh credentials.
    private static let pauses: ClosedRange<Duration> = .seconds(1)...(.seconds(30))
    /// Credentials are renewed after half their lifetime, or after this time if that is sooner. This limit bounds the
    /// harm of a wrong expiration time.
    private static let longestUse: Duration = .seconds(3600)

    package private(set) var grant: CredentialGrant?
    /// The reason why the last attempt to get credentials failed, or nil if it did not.
    package private(set) var failure: String?
    private var expiry: Instant = Instant(nanoseconds: 0)
    private var isRejected: Bool = false
    /// When the attempt to get credentials that is in flight began, or nil if there is none.
    private var running: Instant?
    private var due: Instant = Instant(nanoseconds: 0)
    /// The end of the backoff after the last attempt to get credentials. If S3 rejects the current credentials, the
    /// next attempt is moved forward to this instant.
    private var earliest: Instant = Instant(nanoseconds: 0)
    private var pause: Duration = Self.pauses.lowerBound

    package init() {}

    package func isFresh(at now: Instant) -> Bool { grant != nil && !isRejected && now < expiry }

    /// Whether an S3 request must wait for the credentials that are being fetched. Once a fetch has failed, requests
    /// use the old credentials, which may still be valid, instead of waiting each time.
    package func mustWait(at now: Instant) -> Bool {
        running != nil && (grant == nil || !isFresh(at: now) && failure == nil)
    }

    /// Begins an attempt to get credentials if one is due. If this returns true, the caller must ask the provider, and
    /// then call `received` or `failed`.
    package mutating func begin(at now: Instant) -> Bool {
        guard running == nil, now >= due else { return false }
        running = now
        return true
    }

    package mutating func received(_ new: CredentialGrant, at now: Instant) {
        // The credentials' lifetime counts from when they were requested. That is safe, because the provider read its
        // clock later.
        expiry = (running ?? now) + new.lifetime
        isRejected = isRejected && new.credentials == grant?.credentials
        grant = new
        failure = nil
        if isFresh(at: now) { pause = Self.pauses.lowerBound }
        endAttempt(at: now)
        if isFresh(at: now) { due = max(earliest, now + min((expiry - now) / 2, Self.longestUse)) }
    }

    package mutating func failed(_ reason: String, at now: Instant) {
        failure = reason
        endAttempt(at: now)
    }

    /// Records that the store has rejected these credentials as expired or unknown.
    package mutating func rejected(_ credentials: S3Settings.Credentials) {
        // A request that was signed before the last renewal may be answered after it.
        guard credentials == grant?.credentials else { return }
        isRejected = true
        due = earliest
    }

    /// Records that the store has served a request with these credentials. This clears an earlier rejection, since the
    /// store may not know new credentials in their first seconds.
    package mutating func accepted(_ credentials: S3Settings.Credentials) {
        if credentials == grant?.credentials { isRejected = false }
    }

    private mutating func endAttempt(at now: Instant) {
        earliest = (running ?? now) + pause
        running = nil
        due = earliest
        pause = min(pause * 2, Self.pauses.upperBound)
    }
}
