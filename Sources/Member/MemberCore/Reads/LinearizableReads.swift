package import Base
package import MartletAuth
internal import MartletEtcdProto
package import Platform

/// Pending linearizable reads: those that wait for a read index, and those that wait until the member has applied their
/// read index. One round serves every read that arrived before it began.
package struct LinearizableReads {
    /// A pending read.
    package struct Read: Sendable {
        package var address: RequestToken
        package var body: ClientRequest.Body
        /// For the read index and the entries up to it.
        package var deadline: Instant
        /// For reading the keys then.
        package var readLimit: Instant
        package var identity: ClientIdentity
        /// 0 for nil, which keeps a read within 128 bytes. Revisions count from 1.
        private let authRevision: UInt64
        var origin: Origin = .retry

        enum Origin: Sendable {
            case client(ClientCredentials)
            /// A lease request that has passed its check, and did not reach a leader.
            case retry
            /// The leader's response to a lease request, which waits for the check of the client's rights.
            indirect case leader(LeaseResponse)
        }

        /// The revision of users and roles at which the client's permission was checked; nil if it must still be
        /// checked.
        package var authorizedAt: UInt64? { authRevision == 0 ? nil : authRevision }
        var credentials: ClientCredentials? { if case .client(let credentials) = origin { credentials } else { nil } }

        package init(
            address: RequestToken, body: ClientRequest.Body, deadline: Instant, identity: ClientIdentity = .anonymous,
            authorizedAt: UInt64? = nil, readLimit: Instant? = nil
        ) {
            self.readLimit = readLimit ?? deadline
            authRevision = authorizedAt ?? 0
            self.address = address
            self.body = body
            self.deadline = deadline
            self.identity = identity
        }
    }

    /// After this time without an answer another round begins. The earlier ones may still get theirs.
    package static let retryInterval: Duration = .milliseconds(500)
    /// The most rounds under way. The answer to an older one would come after its reads' deadlines.
    private static let roundLimit: Int = 32

    private struct Round {
        var id: UInt64
        var started: Instant
        var reads: [Read]
    }

    /// Arrived since the last round began.
    private var queued: [Read] = []
    /// The rounds under way, oldest first.
    private var rounds: [Round] = []
    /// Confirmed, waiting for their index to be applied; indexes ascending.
    private var confirmed: [(index: LogIndex, started: Instant, reads: [Read])] = []
    /// How many rounds were confirmed since ``takeConfirmed(where:)``.
    private var unofferedRounds = 0
    /// When the newest round began whose index has been applied: the state contains everything that was acknowledged
    /// before then. Nil before the first.
    package private(set) var stateAsOf: Instant?
    /// Rounds without an answer when the next one began.
    package private(set) var slowRounds: UInt64 = 0

    package init() {}

    package var count: Int {
        queued.count + rounds.reduce(0) { $0 + $1.reads.count } + confirmed.reduce(0) { $0 + $1.reads.count }
    }

    package mutating func enqueue(_ read: Read) { queued.append(read) }

    /// Whether a round has its index, which is not applied yet.
    var hasConfirmedRound: Bool { !confirmed.isEmpty }

    /// When the newest round began that is not yet applied.
    package var newestRound: Instant? { rounds.last?.started ?? confirmed.last?.started }

    /// Whether a round should begin: reads wait and none is under way, or the current one has timed out.
    /// - Parameter isWanted: whether other reads need a round, too.
    package func needsRound(at now: Instant, isWanted: Bool = false) -> Bool {
        let isWanted = isWanted || !queued.isEmpty
        guard let round = rounds.last else { return isWanted }
        assert(now >= round.started, "the round begins in the future")
        return now - round.started >= Self.retryInterval && (isWanted || rounds.contains { !$0.reads.isEmpty })
    }

    /// Begins a round with the given ID, for the reads that have arrived since the last one.
    package mutating func beginRound(_ id: UInt64, at now: Instant) {
        assert(rounds.allSatisfy { $0.id != id }, "the response to an earlier round would confirm this one")
        assert(rounds.last.map { now - $0.started >= Self.retryInterval } ?? true, "the last round is not overdue")
        if !rounds.isEmpty { slowRounds += 1 }
        var reads: [Read] = []
        reads.append(contentsOf: queued)
        queued.removeAll(keepingCapacity: true)
        rounds.append(Round(id: id, started: now, reads: reads))
        guard rounds.count > Self.roundLimit else { return }
        let oldest: Round = rounds.removeFirst()
        rounds[0].reads.insert(contentsOf: oldest.reads, at: 0)
    }

    /// A round has its index, which serves the reads of earlier rounds, too.
    package mutating func confirm(_ id: UInt64, at index: LogIndex) {
        guard let place = rounds.firstIndex(where: { $0.id == id }) else { return }
        var finished: Round = rounds[place]
        if place > 0 { finished.reads = rounds[...place].flatMap(\.reads) }
        rounds.removeSubrange(...place)
        assert(confirmed.last.map { $0.started <= finished.started } ?? true, "the round began before a confirmed one")
        // Read indexes never decrease, except from a faulty peer; waiting longer is harmless.
        confirmed.append((max(index, confirmed.last?.index ?? .zero), finished.started, finished.reads))
        unofferedRounds += 1
    }

    /// Removes and returns the reads that may be answered, now that the member has applied up to `applied`.
    package mutating func takeReadable(applied: LogIndex) -> [Read] {
        guard let first = confirmed.first, first.index <= applied else { return [] }
        var readable: [Read] = []
        while let next = confirmed.first, next.index <= applied {
            readable.append(contentsOf: next.reads)
            assert(stateAsOf.map { $0 <= next.started } ?? true, "the state would become older")
            stateAsOf = next.started
            confirmed.removeFirst()
        }
        assert(confirmed.allSatisfy { $0.index > applied }, "a read waits although its read index has been applied")
        return readable
    }

    /// Removes and returns some reads that need a confirmed leader, but not the entries up to their read index. Each
    /// read is offered once.
    package mutating func takeConfirmed(where isTaken: (Read) -> Bool) -> [Read] {
        var taken: [Read] = []
        for i in confirmed.indices.suffix(unofferedRounds) {
            taken += confirmed[i].reads.filter(isTaken)
            if !taken.isEmpty { confirmed[i].reads.removeAll(where: isTaken) }
        }
        unofferedRounds = 0
        return taken
    }

    /// Removes and returns every read without an index: the leader has changed, or the member stops.
    package mutating func takeUnconfirmed() -> [Read] {
        let reads = rounds.flatMap(\.reads) + queued
        rounds = []
        queued = []
        return reads
    }

    /// Removes and returns every read, with an index or without.
    package mutating func takeAll() -> [Read] {
        defer { confirmed = [] }
        return takeUnconfirmed() + confirmed.flatMap(\.reads)
    }

    /// Removes and returns the reads whose deadline has passed. O(waiting reads); called once a tick.
    package mutating func takeExpired(at now: Instant) -> [Read] {
        var expired: [Read] = []
        func split(_ reads: inout [Read]) {
            guard reads.contains(where: { $0.deadline <= now }) else { return }
            expired.append(contentsOf: reads.filter { $0.deadline <= now })
            reads.removeAll { $0.deadline <= now }
        }
        split(&queued)
        for i in rounds.indices { split(&rounds[i].reads) }
        for i in confirmed.indices { split(&confirmed[i].reads) }
        return expired
    }
}
