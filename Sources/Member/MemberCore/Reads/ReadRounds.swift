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
    private var awaitingLog: [(read: LinearizableReads.Read, sequence: UInt64?)] = []

    /// The number of read index requests that got no response in time.
    var slowRounds: UInt64 { linearizable.slowRounds }
    /// Whether any read index has been applied since the start.
    var hasAppliedReadIndex: Bool { linearizable.stateAsOf != nil }
    /// The earliest time at which a read with a staleness limit may have to be refused.
    var nextDeadline: Instant? { bounded.nextDeadline }

    var count: Int { linearizable.count + bounded.count + awaitingLog.count }

    mutating func enqueue(_ read: LinearizableReads.Read) { linearizable.enqueue(read) }

    /// Queues a read that first waits for a WAL write, to prove that the WAL works even in a cluster without writes.
    mutating func enqueue(behindWrite read: LinearizableReads.Read) { awaitingLog.append((read, nil)) }

    /// Returns a WAL write for the reads that wait to see the WAL work, if new ones have arrived. Raft must have no
    /// pending `Ready`.
    mutating func takeWrite(_ context: MemberContext) -> WALWork? {
        guard let last = awaitingLog.last, last.sequence == nil, context.failure == nil else { return nil }
        let work: WALWork = context.node.rewriteHardState()
        for i in awaitingLog.indices where awaitingLog[i].sequence == nil { awaitingLog[i].sequence = work.sequence }
        return work
    }

    mutating func logged(through sequence: UInt64) {
        let count: Int = awaitingLog.prefix { $0.sequence ?? .max <= sequence }.count
        for each in awaitingLog.prefix(count) { linearizable.enqueue(each.read) }
        awaitingLog.removeFirst(count)
    }

    /// Refuses those reads that wait for a WAL write and for which `isMeant` returns true.
    mutating func refuseAwaitingLog(
        _ error: EtcdError, _ context: MemberContext, where isMeant: (LinearizableReads.Read) -> Bool = { _ in true }
    ) {
        for each in awaitingLog where isMeant(each.read) { context.responses.refuse(each.read.address, error) }
        awaitingLog.removeAll { isMeant($0.read) }
    }

    /// Queues a read with a staleness limit, unless the state is recent enough already.
    /// - Returns: The state's age if the read can be answered now, or nil if it waits for a read index.
    mutating func enqueue(_ read: BoundedReads.Read, _ context: MemberContext) -> StateAge? {
        assert(read.limit > .zero, "no state is that new: the read has to wait for a read index of its own")
        if let asOf = linearizable.stateAsOf {
            assert(asOf <= context.now, "the state is confirmed for a time to come")
            let age = StateAge(asOf: asOf, limit: read.limit)
            if age.isKept(at: context.now) {
                context.metrics.boundedReadsAtOnce += 1
                return age
            }
        }
        bounded.enqueue(read)
        return nil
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
    mutating func takeReadable(applied: LogIndex) -> [LinearizableReads.Read] {
        linearizable.takeReadable(applied: applied)
    }

    /// Removes and returns the lease renewals that a leader can answer before it has applied their read index. A
    /// backlog of entries thus does not cost a client its lease. This is safe because the leader already knows of any
    /// expiry among those entries.
    mutating func takeEarlyRenewals(_ context: MemberContext) -> [LinearizableReads.Read] {
        guard linearizable.hasConfirmedRound, context.node.isLeader, context.hasAppliedOwnTerm else { return [] }
        return linearizable.takeConfirmed { read in
            guard case .lease(let request) = read.body, request.kind == .keepAlive else { return false }
            // An unknown lease or an unauthorized client must wait, because an unapplied entry may grant the lease or
            // the permission.
            return context.applier.store.lease(request.lease) != nil
                && (read.authorizedAt != nil || !context.applier.auth.isEnabled)
        }
    }

    /// Removes and returns the reads whose staleness limit the state now meets, each with the state's age. Refuses the
    /// reads whose deadline has passed.
    mutating func takeBounded(_ context: MemberContext) -> [(read: BoundedReads.Read, age: StateAge)] {
        var readable: [(BoundedReads.Read, StateAge)] = []
        if let asOf = linearizable.stateAsOf {
            readable = bounded.takeReadable(asOf: asOf, at: context.now)
                .map { ($0, StateAge(asOf: asOf, limit: $0.limit)) }
            assert(readable.allSatisfy { $0.1.isKept(at: context.now) }, "a read is answered from too old a state")
        }
        let expired = bounded.takeExpired(at: context.now)
        if expired.isEmpty { return readable }
        let reason =
            context.hasLeader ? "no confirmation came in time" : "it knows no leader that could confirm it"
        for read in expired {
            context.metrics.boundedReadsRefused += 1
            let age = linearizable.stateAsOf.map { context.now - $0 }
            context.responses.refuse(read.address, .tooStale(age: age, limit: read.limit, reason: reason))
        }
        return readable
    }

    /// Removes and returns all linearizable reads that have no read index yet, because the leader has changed.
    mutating func takeUnconfirmed() -> [LinearizableReads.Read] { linearizable.takeUnconfirmed() }

    mutating func expire(_ context: MemberContext) {
        refuseAwaitingLog(.timeout, context) { $0.deadline <= context.now }
        for read in linearizable.takeExpired(at: context.now) {
            context.metrics.readIndexesFailed += 1
            // In etcd, listing alarms is a proposal, which fails with `deadlineExceeded` if there is no leader.
            let isUnproposed = if case .alarm = read.body { !context.hasLeader } else { false }
            context.responses.refuse(read.address, isUnproposed ? .deadlineExceeded : .timeout)
        }
    }

    mutating func refuseAll(_ error: EtcdError, _ context: MemberContext) {
        refuseAwaitingLog(error, context)
        for read in linearizable.takeAll() { context.responses.refuse(read.address, error) }
        for read in bounded.takeAll() { context.responses.refuse(read.address, error) }
        assert(linearizable.count + bounded.count == 0, "a read waits that was to be refused")
    }
}
