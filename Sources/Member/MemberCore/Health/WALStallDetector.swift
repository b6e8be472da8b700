package import Platform

/// Measures how long the WAL thread has been busy with its current work.
package struct WALStallDetector: Sendable {
    /// A write and sync that takes longer than this is reported as slow.
    package static let slow: Duration = .seconds(1)

    /// The work that the WAL thread has not finished, oldest first.
    private var outstanding: [(sequence: UInt64, since: Instant)] = []
    /// The time at which the WAL thread last finished work.
    private var progress: Instant
    /// A hanging WAL write is next logged when it has lasted this long.
    private var nextReport = slow

    package init(now: Instant) { progress = now }

    package mutating func handedOut(_ sequence: UInt64, at now: Instant) {
        precondition(outstanding.last.map { $0.sequence < sequence } ?? true, "work \(sequence) is out of order")
        assert(outstanding.last.map { $0.since <= now } ?? true, "work \(sequence) is handed out before earlier work")
        outstanding.append((sequence, now))
    }

    package mutating func finished(through sequence: UInt64, at now: Instant) {
        assert(outstanding.first.map { $0.sequence <= sequence } ?? false, "work \(sequence) has been finished before")
        outstanding.removeFirst(outstanding.prefix { $0.sequence <= sequence }.count)
        progress = now
        nextReport = Self.slow
    }

    /// How long the WAL thread has been busy with its current work; zero when it has none.
    package func stall(at now: Instant) -> Duration {
        guard let oldest = outstanding.first else { return .zero }
        assert(now >= max(oldest.since, progress), "the stall has a negative duration")
        return now - max(oldest.since, progress)
    }

    /// Returns how long the current WAL write has been hanging, if that should be logged now. It is logged after one
    /// second, and then each time the duration has doubled.
    package mutating func report(at now: Instant) -> Duration? {
        let stall = stall(at: now)
        guard stall >= nextReport else { return nil }
        while nextReport <= stall { nextReport = nextReport * 2 }
        return stall
    }
}
