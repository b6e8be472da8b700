internal import Base
internal import Platform

/// Whether the member's disk is full, as reported by its threads. They retry failed writes every `retryInterval`.
package struct DiskSpace {
    package static let retryInterval: Duration = .seconds(1)
    private static let logInterval: Duration = .seconds(60)

    /// Nil while no write waits for space.
    private var lastRefusal: Instant?
    private var nextLine: Instant?
    private var nextTurnOfLog: Instant?

    func isFull(at now: Instant) -> Bool { lastRefusal.map { now - $0 < Self.retryInterval * 3 } ?? false }

    /// Whether to wake the log, which frees space only when it has work. At most once in `retryInterval`.
    mutating func takeTurnOfLog(at now: Instant) -> Bool {
        if let nextTurnOfLog, now < nextTurnOfLog { return false }
        nextTurnOfLog = now + Self.retryInterval
        return true
    }

    /// A write failed for lack of space.
    /// - Returns: whether it is time to log it.
    mutating func refused(at now: Instant) -> Bool {
        lastRefusal = now
        if let nextLine, now < nextLine { return false }
        nextLine = now + Self.logInterval
        return true
    }
}
