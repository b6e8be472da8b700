/// Checks that a lock has one holder at a time, from the clients' point of view. A client that has taken the lock may
/// assume that it holds the lock until its lease ends or it releases the lock. A renewal extends that time.
package struct LockChecker: Sendable {
    private struct Holder {
        var client: Int
        var until: Int64
    }

    private var holders: [Int: Holder] = [:]

    package init() {}

    /// Records that a client has learned that it holds the lock. Throws if another client still holds it.
    /// - Parameters:
    ///   - until: the earliest time at which the client's lease can end.
    ///   - now: the current time, on the same clock as `until`.
    package mutating func took(_ lock: Int, by client: Int, until: Int64, at now: Int64) throws(Violation) {
        // If the lease may already have ended when the client learns of its success, the client has no claim to the
        // lock.
        guard until > now else { return }
        if let holder = holders[lock], holder.client != client, holder.until > now {
            throw Violation(
                "a lock has one holder",
                "client \(client) has lock \(lock) at \(now), which client \(holder.client) holds until \(holder.until)"
            )
        }
        holders[lock] = Holder(client: client, until: until)
    }

    /// Records that a client has learned of a successful renewal of its lease.
    /// - Returns: false if another client has had the lock since.
    package mutating func renewed(_ lock: Int, by client: Int, until: Int64) -> Bool {
        guard let holder = holders[lock], holder.client == client else { return false }
        holders[lock]?.until = max(holder.until, until)
        return true
    }

    /// Whether a client may believe that it holds the lock.
    package func holds(_ lock: Int, _ client: Int, at now: Int64) -> Bool {
        holders[lock].map { $0.client == client && $0.until > now } ?? false
    }

    /// Records that a client has learned that its lease has expired. Throws if the lease should still have been valid.
    package func expired(_ lock: Int, of client: Int, at now: Int64) throws(Violation) {
        guard holds(lock, client, at: now) else { return }
        throw Violation(
            "a lease that is renewed in time does not expire", "client \(client) has lost lock \(lock) at \(now)")
    }

    /// Records that a client releases the lock.
    package mutating func released(_ lock: Int, by client: Int) {
        if holders[lock]?.client == client { holders[lock] = nil }
    }
}
