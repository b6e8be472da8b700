internal import Base
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMVCC
internal import Platform
internal import RaftCore

/// Holds the reads that wait until this member's state is confirmed to be recent enough. One read index serves both the
/// linearizable reads and those with a staleness limit (docs/using/guarantees.md).
struct ReadRounds {
    private var linearizable = LinearizableReads()
    private var bounded = BoundedReads()
    /// The reads that first wait for a write to the member's own WAL, to prove that it works. `sequence` is the number
    /// of that write, or nil until it is issued.
    private var awaitingLog: [(id: PendingID, sequence: UInt64?)] = []

    /// The number of read index requests that got no response in time.
    var slowRounds: UInt64 { linearizable.slowRounds }
    /// Whether any read index has been applied since the start.
    var hasAppliedReadIndex: Bool { linearizable.stateAsOf != nil }
    /// The time before which every acknowledged write is in this member's state, or nil before the first read index.
    var stateAsOf: Instant? { linearizable.stateAsOf }
    /// The number of the newest read index request whose index has been applied.
    var appliedRound: UInt64 { linearizable.appliedRound }
    /// The earliest time at which a read with a staleness limit has to be refused.
    var nextDeadline: Instant? { bounded.nextDeadline }

    var count: Int { linearizable.count + bounded.count + awaitingLog.count }

    /// Lets a request wait for the next read index.
    mutating func enqueue(_ read: consuming PendingRequest, _ context: MemberContext) {
        linearizable.enqueue(context.pending.insert(read))
    }

    /// Asks for a read index on behalf of a waiter that stays in a queue of its own.
    /// - Returns: The value of `appliedRound` from which the member has applied everything that is committed now.
    mutating func requestRound() -> UInt64 { linearizable.requestRound() }

    /// Lets a request from `takeUnconfirmed` wait for the next read index.
    mutating func requeue(_ id: PendingID) { linearizable.enqueue(id) }

    /// Queues a read that first waits for a WAL write, to prove that the WAL works even in a cluster without writes.
    mutating func enqueue(behindWrite read: PendingRequest, _ context: MemberContext) {
        awaitingLog.append((context.pending.insert(read), nil))
    }

    /// Returns a WAL write for the reads that wait to see the WAL work, if new ones have arrived. Raft must have no
    /// pending `Ready`.
    mutating func takeWrite(_ context: MemberContext) -> WALWork? {
        guard let last = awaitingLog.last, last.sequence == nil, context.failure == nil else { return nil }
        let work: WALWork = context.node.rewriteHardState()
        for i in awaitingLog.indices where awaitingLog[i].sequence == nil { awaitingLog[i].sequence = work.sequence }
        return work
    }

    /// Lets the reads whose WAL write has become durable wait for a read index.
    mutating func logged(through sequence: UInt64, _ context: MemberContext) {
        let count: Int = awaitingLog.prefix { $0.sequence ?? .max <= sequence }.count
        for (id, _) in awaitingLog.prefix(count) {
            guard var read = context.resume(id) else { continue }
            read.stage = .readIndex(readLimit: read.deadline)
            enqueue(read, context)
        }
        awaitingLog.removeFirst(count)
    }

    /// Refuses the reads that wait for a WAL write, because the WAL hangs.
    mutating func refuseAwaitingLog(_ error: EtcdError, _ context: MemberContext) {
        for (id, _) in exchange(&awaitingLog, with: []) { context.refuse(id, error) }
    }

    /// Returns the state's age if that is at most `limit`, and nil if a read with this limit needs a newer read index.
    func age(within limit: Duration, at now: Instant) -> StateAge? {
        assert(limit > .zero, "no state is that new: the read has to wait for a read index of its own")
        guard let asOf = linearizable.stateAsOf else { return nil }
        assert(asOf <= now, "the state is confirmed for a time to come")
        let age = StateAge(asOf: asOf, limit: limit)
        return age.isKept(at: now) ? age : nil
    }

    /// Lets a read wait until the state is confirmed to be at most `limit` old.
    mutating func enqueue(_ read: PendingRequest, within limit: Duration, _ context: MemberContext) {
        bounded.enqueue(context.pending.insert(read), limit: limit, until: read.deadline)
    }

    /// Requests a read index if reads wait for one. It also requests one after start-up, to learn when the member has
    /// caught up.
    mutating func begin(_ context: MemberContext) {
        let isWanted =
            bounded.needsRound(after: linearizable.newestRound, at: context.now)
            || !context.startup.isCaughtUp && !linearizable.hasConfirmedRound
        guard linearizable.needsRound(at: context.now, isWanted: isWanted), context.hasLeader else { return }
        let id = context.ids.next()
        linearizable.beginRound(id, at: context.now)
        context.node.readIndex(id)
    }

    mutating func confirm(_ id: UInt64, at index: LogIndex) { linearizable.confirm(id, at: index) }

    /// Removes and returns the linearizable reads whose read index has been applied.
    mutating func takeReadable(applied: LogIndex) -> [PendingID] { linearizable.takeReadable(applied: applied) }

    /// Removes and returns the lease renewals that a leader can answer before it has applied their read index. A
    /// backlog of entries thus does not cost a client its lease. This is safe because the leader already knows of any
    /// expiry among those entries.
    mutating func takeEarlyRenewals(_ context: MemberContext) -> [PendingID] {
        guard linearizable.hasConfirmedRound, context.node.isLeader, context.hasAppliedOwnTerm else { return [] }
        return linearizable.takeConfirmed { id in
            guard let read = context.pending[id], case .lease(let request)? = read.body, request.kind == .keepAlive
            else { return false }
            // An unknown lease or an unauthorized client must wait, because an unapplied entry may grant the lease or
            // the permission.
            return context.applier.store.lease(request.lease) != nil
                && (read.authorizedAt != 0 || !context.applier.auth.isEnabled)
        }
    }

    /// Removes and returns the reads whose staleness limit the state now meets, each with the state's age.
    mutating func takeBounded(at now: Instant) -> [(id: PendingID, age: StateAge)] {
        guard let asOf = linearizable.stateAsOf else { return [] }
        return bounded.takeReadable(asOf: asOf, at: now)
    }

    /// Removes and returns the reads with a staleness limit whose deadline has passed.
    mutating func takeExpiredBounded(at now: Instant) -> [PendingID] { bounded.takeExpired(at: now) }

    /// Removes and returns all linearizable reads that have no read index yet, because the leader has changed.
    mutating func takeUnconfirmed() -> [PendingID] { linearizable.takeUnconfirmed() }

    mutating func keep(where isWaiting: (PendingID) -> Bool) {
        awaitingLog.removeAll { !isWaiting($0.id) }
        linearizable.keep(where: isWaiting)
        bounded.keep(where: isWaiting)
    }
}
