internal import Base
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletMVCC
internal import Platform
internal import RaftCore

/// Reads that wait until this member's state is confirmed to be new enough. One read index serves the linearizable
/// reads and those with a bound on the state's age (docs/using/guarantees.md).
struct ReadRounds {
    private var linearizable = LinearizableReads()
    private var bounded = BoundedReads()
    /// Reads that first wait for a write of the member's own log, each with its number once it is handed out.
    private var awaitingLog: [(read: LinearizableReads.Read, sequence: UInt64?)] = []

    /// Read indexes that got no response in time.
    var slowRounds: UInt64 { linearizable.slowRounds }
    /// Whether any read index has been applied since the start.
    var hasAppliedReadIndex: Bool { linearizable.stateAsOf != nil }
    /// When the next bounded read is refused.
    var nextDeadline: Instant? { bounded.nextDeadline }

    var count: Int { linearizable.count + bounded.count + awaitingLog.count }

    mutating func enqueue(_ read: LinearizableReads.Read) { linearizable.enqueue(read) }

    /// Takes in a read that is to show that the log works, also in a cluster without changes.
    mutating func enqueue(behindWrite read: LinearizableReads.Read) { awaitingLog.append((read, nil)) }

    /// The write for such reads, if new ones have come. Raft must have nothing ready.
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

    /// Refuses the reads that wait for the log, and for which the condition holds.
    mutating func refuseAwaitingLog(
        _ error: EtcdError, _ context: MemberContext, where isMeant: (LinearizableReads.Read) -> Bool = { _ in true }
    ) {
        for each in awaitingLog where isMeant(each.read) { context.responses.refuse(each.read.address, error) }
        awaitingLog.removeAll { isMeant($0.read) }
    }

    /// Takes in a read with a bound on the state's age.
    /// - Returns: the age, if the state is new enough already; nil if the read waits for a read index.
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

    /// Requests a read index if reads wait for one, and after the start: it tells when the member has caught up.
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

    /// Removes and returns the renewals that a leader can answer although entries wait to be applied: a backlog must
    /// not cost a client its lease. Those entries cannot hold the lease's expiry unless the lessor knows of it.
    mutating func takeEarlyRenewals(_ context: MemberContext) -> [LinearizableReads.Read] {
        guard linearizable.hasConfirmedRound, context.node.isLeader, context.hasAppliedOwnTerm else { return [] }
        return linearizable.takeConfirmed { read in
            guard case .lease(let request) = read.body, request.kind == .keepAlive else { return false }
            // The lease may be granted, or the client's right be given, by one of those entries.
            return context.applier.store.lease(request.lease) != nil
                && (read.authorizedAt != nil || !context.applier.auth.isEnabled)
        }
    }

    /// Takes out the bounded reads for which the state is new enough now, each with the state's age, and refuses those
    /// for which it did not become so in time.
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

    /// Takes out all linearizable reads without a read index: their leader has been replaced.
    mutating func takeUnconfirmed() -> [LinearizableReads.Read] { linearizable.takeUnconfirmed() }

    mutating func expire(_ context: MemberContext) {
        refuseAwaitingLog(.timeout, context) { $0.deadline <= context.now }
        for read in linearizable.takeExpired(at: context.now) {
            context.metrics.readIndexesFailed += 1
            // In etcd the list of alarms is a proposal, which ends with this error if there is no leader.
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
