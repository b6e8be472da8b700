package import Base
package import Platform

/// Pending linearizable reads: those that wait for a read index, and those that wait until the member has applied their
/// read index. A *round* is one read index request, and serves every read that arrived before it was sent.
package struct LinearizableReads {
    /// If a read index request gets no answer within this time, another is sent. The earlier ones may still be
    /// answered.
    package static let retryInterval: Duration = .milliseconds(500)
    /// The maximum number of read index requests in flight. The answer to an older one would come after its reads'
    /// deadlines.
    private static let roundLimit: Int = 32

    private struct Round {
        var id: UInt64
        /// The rounds are numbered from 1, in the order in which they begin.
        var number: UInt64
        var started: Instant
        var reads: [PendingID]
    }

    /// The reads that have arrived since the last read index request was sent.
    private var queued: [PendingID] = []
    /// The unanswered read index requests, oldest first, each with the reads that wait for it.
    private var rounds: [Round] = []
    /// The groups of reads that have their read index and wait for it to be applied, in ascending order of index.
    private var confirmed: [(index: LogIndex, number: UInt64, started: Instant, reads: [PendingID])] = []
    /// The number of read indexes that have arrived since the last call of ``takeConfirmed(where:)``.
    private var unofferedRounds = 0
    /// The send time of the newest read index request whose index has been applied, or nil before the first. The
    /// member's state contains every write that was acknowledged before this time.
    package private(set) var stateAsOf: Instant?
    /// The number of read index requests that were still unanswered when the next one was sent.
    package private(set) var slowRounds: UInt64 = 0
    /// The number of the newest round whose read index has been applied, or 0 before the first.
    private(set) var appliedRound: UInt64 = 0
    private var lastRound: UInt64 = 0
    /// The last result of ``requestRound()``.
    private var requestedRound: UInt64 = 0

    package init() {}

    package var count: Int {
        queued.count + rounds.reduce(0) { $0 + $1.reads.count } + confirmed.reduce(0) { $0 + $1.reads.count }
    }

    package mutating func enqueue(_ read: PendingID) { queued.append(read) }

    /// Asks for a round on behalf of a waiter that stays in a queue of its own.
    /// - Returns: The value of `appliedRound` from which the member has applied everything that is committed now.
    mutating func requestRound() -> UInt64 {
        requestedRound = lastRound + 1
        return requestedRound
    }

    /// Whether a read index has arrived that is not applied yet.
    var hasConfirmedRound: Bool { !confirmed.isEmpty }

    /// The send time of the newest read index request that is unanswered, or whose index is not applied yet.
    package var newestRound: Instant? { rounds.last?.started ?? confirmed.last?.started }

    /// Returns whether to request a read index now. That is so if reads are waiting, and either no request is in flight
    /// or the last one has timed out.
    /// - Parameter isWanted: Whether reads outside this queue need a read index too.
    package func needsRound(at now: Instant, isWanted: Bool = false) -> Bool {
        let isWanted = isWanted || !queued.isEmpty || requestedRound > confirmed.last?.number ?? appliedRound
        guard let round = rounds.last else { return isWanted }
        assert(now >= round.started, "the round begins in the future")
        return now - round.started >= Self.retryInterval && (isWanted || rounds.contains { !$0.reads.isEmpty })
    }

    /// Records a new read index request with the given ID. It serves the reads that have arrived since the last one.
    package mutating func beginRound(_ id: UInt64, at now: Instant) {
        assert(rounds.allSatisfy { $0.id != id }, "the response to an earlier round would confirm this one")
        assert(rounds.last.map { now - $0.started >= Self.retryInterval } ?? true, "the last round is not overdue")
        if !rounds.isEmpty { slowRounds += 1 }
        var reads: [PendingID] = []
        reads.append(contentsOf: queued)
        queued.removeAll(keepingCapacity: true)
        lastRound += 1
        rounds.append(Round(id: id, number: lastRound, started: now, reads: reads))
        guard rounds.count > Self.roundLimit else { return }
        let oldest: Round = rounds.removeFirst()
        rounds[0].reads.insert(contentsOf: oldest.reads, at: 0)
    }

    /// Records the answer to the read index request `id`. That index also serves the reads of all earlier requests.
    package mutating func confirm(_ id: UInt64, at index: LogIndex) {
        guard let place = rounds.firstIndex(where: { $0.id == id }) else { return }
        var finished: Round = rounds[place]
        if place > 0 { finished.reads = rounds[...place].flatMap(\.reads) }
        rounds.removeSubrange(...place)
        assert(confirmed.last.map { $0.started <= finished.started } ?? true, "the round began before a confirmed one")
        // Read indexes never decrease, except from a faulty peer; waiting longer is harmless.
        confirmed.append(
            (max(index, confirmed.last?.index ?? .zero), finished.number, finished.started, finished.reads))
        unofferedRounds += 1
    }

    /// Removes and returns the reads that may be answered, now that the member has applied up to `applied`.
    package mutating func takeReadable(applied: LogIndex) -> [PendingID] {
        guard let first = confirmed.first, first.index <= applied else { return [] }
        var readable: [PendingID] = []
        while let next = confirmed.first, next.index <= applied {
            readable.append(contentsOf: next.reads)
            assert(stateAsOf.map { $0 <= next.started } ?? true, "the state would become older")
            stateAsOf = next.started
            appliedRound = next.number
            confirmed.removeFirst()
        }
        assert(confirmed.allSatisfy { $0.index > applied }, "a read waits although its read index has been applied")
        return readable
    }

    /// Removes and returns the reads that `isTaken` selects among those that have their read index. It is meant for
    /// reads that need only a confirmed leader, and not the entries up to that index. Each read is passed to `isTaken`
    /// in only one call.
    package mutating func takeConfirmed(where isTaken: (PendingID) -> Bool) -> [PendingID] {
        var taken: [PendingID] = []
        for i in confirmed.indices.suffix(unofferedRounds) {
            taken += confirmed[i].reads.filter(isTaken)
            if !taken.isEmpty { confirmed[i].reads.removeAll(where: isTaken) }
        }
        unofferedRounds = 0
        return taken
    }

    /// Removes and returns every read that has no read index yet, because the leader has changed.
    package mutating func takeUnconfirmed() -> [PendingID] {
        let reads = rounds.flatMap(\.reads) + queued
        rounds = []
        queued = []
        return reads
    }

    /// Drops the reads that have ended. Takes O(waiting reads).
    package mutating func keep(where isWaiting: (PendingID) -> Bool) {
        queued.removeAll { !isWaiting($0) }
        for i in rounds.indices { rounds[i].reads.removeAll { !isWaiting($0) } }
        for i in confirmed.indices { confirmed[i].reads.removeAll { !isWaiting($0) } }
    }
}
