package import NIOCore

/// A rate limiter that allows `burst` events at once and `perSecond` events in the long run.
package struct TokenBucket {
    private let burst: Int64
    private let perSecond: Int64
    private var tokens: Int64
    private var filledAt: NIODeadline

    package init(burst: Int, perSecond: Int, now: NIODeadline) {
        precondition(burst > 0 && perSecond >= 0)
        self.burst = Int64(burst)
        self.perSecond = Int64(perSecond)
        tokens = self.burst
        filledAt = now
    }

    /// Takes a token for one event.
    /// - Returns: false if the event exceeds the limit.
    package mutating func take(now: NIODeadline) -> Bool {
        // Refill for whole seconds only. The remaining fraction counts towards the next refill.
        let seconds = max(0, (now - filledAt).nanoseconds / 1_000_000_000)
        if seconds > 0 {
            let (refill, overflow) = seconds.multipliedReportingOverflow(by: perSecond)
            tokens = overflow ? burst : min(burst, tokens + min(refill, burst))
            filledAt = filledAt + .seconds(seconds)
        }
        guard tokens > 0 else { return false }
        tokens -= 1
        return true
    }
}
