package import Platform

/// Decides when a provider is asked for credentials, and whether a request waits for its answer. Pure.
///
/// 1. At most one attempt runs, and at most one begins in a second.
/// 2. No request waits while the credentials are fresh: neither expired nor rejected by the store.
/// 3. Only newer credentials replace older ones. The store alone decides whether they still count: a clock may be
///    wrong, and AWS extends the life of an instance's credentials while it cannot issue new ones.
package struct CredentialRenewal: Sendable {
    /// The time from one attempt's start to the next doubles within this range, until one brings fresh credentials.
    private static let pauses: ClosedRange<Duration> = .seconds(1)...(.seconds(30))
    /// Credentials are renewed after half their life, or after this time. That bounds the harm of a wrong expiration.
    private static let longestUse: Duration = .seconds(3600)

    package private(set) var grant: CredentialGrant?
    /// Why the last attempt has failed; nil if it has not.
    package private(set) var failure: String?
    private var expiry: Instant = Instant(nanoseconds: 0)
    private var isRejected: Bool = false
    /// When the running attempt has begun.
    private var running: Instant?
    private var due: Instant = Instant(nanoseconds: 0)
    /// The end of the pause behind the last attempt. A rejection brings the next one forward to here.
    private var earliest: Instant = Instant(nanoseconds: 0)
    private var pause: Duration = Self.pauses.lowerBound

    package init() {}

    package func isFresh(at now: Instant) -> Bool { grant != nil && !isRejected && now < expiry }

    /// Once the provider has failed, credentials that may still count are better than a wait for each attempt.
    package func mustWait(at now: Instant) -> Bool {
        running != nil && (grant == nil || !isFresh(at: now) && failure == nil)
    }

    /// - Returns: whether the caller is to make an attempt, and to report its end.
    package mutating func begin(at now: Instant) -> Bool {
        guard running == nil, now >= due else { return false }
        running = now
        return true
    }

    package mutating func received(_ new: CredentialGrant, at now: Instant) {
        // The provider has read its clock some time after the attempt's start.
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

    /// The store takes these credentials for expired or unknown.
    package mutating func rejected(_ credentials: S3Settings.Credentials) {
        // A request that was signed before the last renewal may be answered after it.
        guard credentials == grant?.credentials else { return }
        isRejected = true
        due = earliest
    }

    /// The store has served a request with these credentials. It may not know new ones in their first seconds.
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
