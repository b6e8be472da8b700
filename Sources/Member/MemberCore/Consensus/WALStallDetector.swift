package import Platform

/// Measures how long the WAL thread has been busy with its current work. A disk that hangs must be reported, and must
/// not stall the whole cluster: docs/internals/consensus.md.
package struct WALStallDetector: Sendable {
    /// Writes with a sync that take longer are reported.
    package static let slow: Duration = .seconds(1)

    /// The consequences of a stall for this tick.
    package enum Verdict: Sendable, Equatable {
        case goOn
        /// The leader transfers leadership to the follower with the most up-to-date log.
        case handOver
        /// The leader steps down: the others can continue without it, and it cannot commit.
        case stepDown
        /// The member sends neither heartbeats nor votes: it could not make its promises durable.
        case hold
    }

    /// Unfinished work, oldest first.
    private var outstanding: [(sequence: UInt64, since: Instant)] = []
    /// When the WAL thread last finished work.
    private var progress: Instant
    /// The stall is reported again when it has lasted this long.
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

    /// The stall, if a report is due: after one second, then each time it has doubled.
    package mutating func report(at now: Instant) -> Duration? {
        let stall = stall(at: now)
        guard stall >= nextReport else { return nil }
        while nextReport <= stall { nextReport = nextReport * 2 }
        return stall
    }

    /// After an election timeout a leader transfers leadership, which needs no disk. If that has not succeeded after
    /// another half of the timeout, for instance because the other disk hangs, too, it steps down.
    /// - Parameter hasOtherVoters: a single voter stays the leader, as there is no other candidate.
    package func verdict(
        at now: Instant, electionTimeout: Duration, isLeader: Bool, hasOtherVoters: Bool
    ) -> Verdict {
        assert(electionTimeout > .zero, "every write would be a stall")
        let stall = stall(at: now)
        guard hasOtherVoters, stall >= electionTimeout else { return .goOn }
        guard isLeader else { return .hold }
        return stall >= electionTimeout + electionTimeout / 2 ? .stepDown : .handOver
    }
}
