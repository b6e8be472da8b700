internal import Platform

/// A token bucket that holds one second of a tenant's write rate. Every member charges it with the puts that it
/// applies, whichever member has proposed them, so the rate is that of the whole cluster.
struct RateLimit {
    /// The bytes a second. It may change at any time.
    var rate: Int
    /// The bytes that may be written at `updatedAt`. A negative balance is a debt.
    private var balance: Double
    private var updatedAt: Instant

    init(rate: Int, at now: Instant) {
        self.rate = rate
        balance = Double(rate)
        updatedAt = now
    }

    private func balance(at now: Instant) -> Double {
        min(Double(rate), balance + Double(rate) * (now - updatedAt).inSeconds)
    }

    /// Charges the bytes that one entry has put.
    ///
    /// The debt is limited to what all members can have admitted at once. More than that arrives only when a member
    /// that has lagged applies the writes of a long time together, or from members that enforce no rate.
    mutating func charge(_ bytes: Int, members: Int, at now: Instant) {
        let present: Double = balance(at: now)
        let deepest: Double = -Double(max(1, members)) * Double(rate + bytes)
        balance = min(present, max(present - Double(bytes), deepest))
        updatedAt = now
    }

    /// Returns whether a further write may be proposed while `inFlight` bytes have not been charged yet. A write of any
    /// size passes once something is left, so none waits for ever.
    func admits(inFlight: Int, at now: Instant) -> Bool { balance(at: now) > Double(inFlight) }

    /// Returns when the debt will be paid, or nil if there is none.
    func endOfDebt(at now: Instant) -> Instant? {
        let debt: Double = -balance(at: now)
        return debt < 0 ? nil : now + .seconds(min(debt / Double(rate), 3600)) + .milliseconds(1)
    }
}
