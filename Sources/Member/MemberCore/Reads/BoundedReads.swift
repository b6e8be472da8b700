internal import Base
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
    private struct Read {
        var id: PendingID
        /// The maximum age of the state.
        var limit: Duration
        var deadline: Instant
    }

    private var waiting: [Read] = []
    /// The shortest staleness limit of a waiting read, or nil if none waits.
    private var shortestLimit: Duration?
    /// The earliest deadline of a waiting read, or nil if none waits. A limit may be much shorter than a tick, so the
    /// member wakes at this time.
    package private(set) var nextDeadline: Instant?

    package init() {}

    package var count: Int { waiting.count }

    package mutating func enqueue(_ id: PendingID, limit: Duration, until deadline: Instant) {
        assert(limit > .zero, "a read that allows no age is a linearizable one")
        waiting.append(Read(id: id, limit: limit, deadline: deadline))
        shortestLimit = min(shortestLimit ?? limit, limit)
        nextDeadline = min(nextDeadline ?? deadline, deadline)
    }

    /// Returns whether a waiting read needs a new read index request.
    /// - Parameter newest: The send time of the newest request whose read index is not applied yet, or nil if there is
    ///   none.
    package func needsRound(after newest: Instant?, at now: Instant) -> Bool {
        guard let shortestLimit else { return false }
        return newest.map { now - $0 > shortestLimit } ?? true
    }

    /// Removes and returns the reads for which the state as of `asOf` is new enough. O(waiting).
    package mutating func takeReadable(asOf: Instant, at now: Instant) -> [(id: PendingID, age: StateAge)] {
        assert(asOf <= now, "the state is confirmed for a time to come")
        return take { now - asOf <= $0.limit }.map { ($0.id, StateAge(asOf: asOf, limit: $0.limit)) }
    }

    /// Removes and returns the reads whose deadline has passed. Takes O(waiting) if there are any, and otherwise O(1).
    package mutating func takeExpired(at now: Instant) -> [PendingID] {
        guard let nextDeadline, nextDeadline <= now else { return [] }
        return take { $0.deadline <= now }.map(\.id)
    }

    /// Drops the reads that have ended. Takes O(waiting).
    mutating func keep(where isWaiting: (PendingID) -> Bool) { _ = take { !isWaiting($0.id) } }

    private mutating func take(where isLeaving: (Read) -> Bool) -> [Read] {
        if waiting.isEmpty { return [] }
        let leaving = waiting.filter(isLeaving)
        waiting.removeAll(where: isLeaving)
        shortestLimit = waiting.lazy.map(\.limit).min()
        nextDeadline = waiting.lazy.map(\.deadline).min()
        return leaving
    }
}
