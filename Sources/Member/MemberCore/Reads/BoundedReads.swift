internal import Base
package import MartletAuth
public import MartletEtcdProto
public import Platform

/// The age of a member's state, and the limit that a client sets for it.
///
/// `asOf` is the time at which the member requested the newest read index that it has since applied. The state contains
/// every change that any member acknowledged before then.
public struct StateAge: Sendable, Equatable {
    public var asOf: Instant
    public var limit: Duration

    public init(asOf: Instant, limit: Duration) {
        self.asOf = asOf
        self.limit = limit
    }

    /// Whether the state is still within the client's staleness limit at `now`.
    public func isKept(at now: Instant) -> Bool { now - asOf <= limit }

    /// The error that the client gets if its staleness limit is exceeded.
    public func refusal(at now: Instant) -> EtcdError {
        .tooStale(age: now - asOf, limit: limit, reason: "the answer was held up")
    }
}

extension EtcdError {
    /// Returns the error for a read whose staleness limit cannot be met.
    /// - Parameter age: The age of the newest confirmed state, or nil if none has been confirmed since the start.
    static func tooStale(age: Duration?, limit: Duration, reason: String) -> EtcdError {
        assert(age.map { $0 > limit } ?? true, "a state that is new enough is refused")
        func milliseconds(_ duration: Duration) -> String { "\(duration.inNanoseconds / 1_000_000) ms" }
        let state =
            age.map { "this member's state was last confirmed \(milliseconds($0)) ago" }
            ?? "this member's state has not been confirmed since it started"
        return EtcdError(
            .unavailable,
            "martlet: \(state), the client allows \(milliseconds(limit)), and \(reason): "
                + "try another member, try again, or allow more")
    }
}

/// Reads with a staleness limit that wait for a read index, because the member's state may be too old. They share read
/// index requests with the linearizable reads, and can use one that was sent before they arrived.
package struct BoundedReads {
    package struct Read: Sendable {
        package var address: RequestToken
        package var body: ClientRequest.Body
        package var identity: ClientIdentity
        var credentials: ClientCredentials = .none
        /// The maximum age of the state.
        package var limit: Duration
        /// The time at which the read is refused if it still waits.
        package var deadline: Instant

        package init(
            address: RequestToken, body: ClientRequest.Body, identity: ClientIdentity = .anonymous, limit: Duration,
            deadline: Instant
        ) {
            self.address = address
            self.body = body
            self.identity = identity
            self.limit = limit
            self.deadline = deadline
        }
    }

    private var waiting: [Read] = []
    /// No waiting read has a deadline before this time. The bound may be too early after a read was answered.
    private var earliestDeadline: Instant?
    /// No waiting read has a staleness limit below this one. The bound may be too short after a read was answered.
    private var shortestLimit: Duration?

    package init() {}

    package var count: Int { waiting.count }
    /// The earliest time at which a read may have to be refused.
    package var nextDeadline: Instant? { earliestDeadline }

    package mutating func enqueue(_ read: Read) {
        assert(read.limit > .zero, "a read that allows no age is a linearizable one")
        waiting.append(read)
        note(read)
    }

    private mutating func note(_ read: Read) {
        earliestDeadline = min(earliestDeadline ?? read.deadline, read.deadline)
        shortestLimit = min(shortestLimit ?? read.limit, read.limit)
    }

    /// Returns whether a waiting read needs a new read index request.
    /// - Parameter newest: The send time of the newest request whose read index is not applied yet, or nil if there is
    ///   none.
    package func needsRound(after newest: Instant?, at now: Instant) -> Bool {
        guard let shortestLimit else { return false }
        return newest.map { now - $0 > shortestLimit } ?? true
    }

    /// Removes and returns the reads for which the state as of `asOf` is new enough. O(waiting).
    package mutating func takeReadable(asOf: Instant, at now: Instant) -> [Read] {
        assert(asOf <= now, "the state is confirmed for a time to come")
        return take { now - asOf <= $0.limit }
    }

    /// Removes and returns the reads whose deadline has passed. O(waiting) when there are any, else O(1).
    package mutating func takeExpired(at now: Instant) -> [Read] {
        guard let earliestDeadline, earliestDeadline <= now else { return [] }
        return take { $0.deadline <= now }
    }

    package mutating func takeAll() -> [Read] { take { _ in true } }

    private mutating func take(_ isMeant: (Read) -> Bool) -> [Read] {
        if waiting.isEmpty { return [] }
        var taken: [Read] = []
        var kept: [Read] = []
        for read in waiting { if isMeant(read) { taken.append(read) } else { kept.append(read) } }
        waiting = kept
        earliestDeadline = nil
        shortestLimit = nil
        for read in kept { note(read) }
        checkInvariants()
        return taken
    }

    /// Checks `earliestDeadline` and `shortestLimit` against the waiting reads. Takes O(waiting), in debug builds only.
    private func checkInvariants() {
        assert((earliestDeadline == nil) == waiting.isEmpty, "the member wakes for no read, or for none that waits")
        assert(
            waiting.allSatisfy { $0.deadline >= earliestDeadline ?? $0.deadline }, "a read would be refused too late")
        assert(waiting.allSatisfy { $0.limit >= shortestLimit ?? $0.limit }, "a round would begin too late for a read")
    }
}
