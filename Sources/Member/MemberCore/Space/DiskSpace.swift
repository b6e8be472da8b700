internal import Base
internal import Platform

/// Tracks whether the member's disk is full, from the failed writes that its threads report. The threads retry such
/// writes every `retryInterval`.
package struct DiskSpace {
    package static let retryInterval: Duration = .seconds(1)
    private static let logInterval: Duration = .seconds(60)

    /// The time at which a write last failed for lack of space, or nil if none has.
    private var lastRefusal: Instant?
    private var nextLine: Instant?
    private var nextTurnOfLog: Instant?

    func isFull(at now: Instant) -> Bool { lastRefusal.map { now - $0 < Self.retryInterval * 3 } ?? false }

    /// Returns whether to wake the WAL thread so that it frees disk space, which it does only when it has work. The
    /// result is true at most once per `retryInterval`.
    mutating func takeTurnOfLog(at now: Instant) -> Bool {
        if let nextTurnOfLog, now < nextTurnOfLog { return false }
        nextTurnOfLog = now + Self.retryInterval
        return true
    }

    /// Records that a write failed for lack of space, and returns whether it is time to log that.
    mutating func refused(at now: Instant) -> Bool {
        lastRefusal = now
        if let nextLine, now < nextLine { return false }
        nextLine = now + Self.logInterval
        return true
    }
}
