internal import Base
internal import MartletApply
internal import MartletMembership
internal import Platform
internal import RaftCore

/// The leader's own lease, which lets it acknowledge renewals of client leases without asking a quorum. This is safe
/// because the next leader extends every client lease by a grace period that outlasts the leader's lease. Reads do not
/// use the leader's lease. The reasoning is in docs/internals/member.md, and the message fields are in
/// docs/formats/peer.md.
///
/// Invariants:
/// 1. The leader's lease runs until `end`, and a quorum was still in `term` after the lease began. Every later leader
///    therefore starts the clocks of the client leases after that beginning.
/// 2. The leader's lease is no longer than the grace period of any member.
struct LeaderLease {
    /// The least time by which any new leader extends the client leases. The leader's own lease may last this long
    /// without knowing the peers' election timeouts.
    private static let minimumGrace: Duration = .seconds(1)
    /// The bytes that the leader appends to a heartbeat's context. Eight hold the send time, and one more distinguishes
    /// them from raft's own 8-byte context.
    private static let stampBytes: Int = 9
    /// The bit position of the election timeout in a message's `rejectHint`.
    private static let timeoutShift: UInt64 = 40

    /// The election timeout that each other member has reported, or zero for a server that reports none.
    private var timeouts: [MemberID: Duration] = [:]
    /// The term of `confirmations` and `end`.
    private var term: Term = .zero
    /// For each member, the send time of the newest heartbeat that it has answered. The arrival time of an answer
    /// proves nothing, since the answer may have been delayed for any time.
    private var confirmations: [MemberID: Instant] = [:]
    private var end: Instant?
    private var lastStamp: Instant?
    /// The leader does not rely on its own lease until this time, because leadership may be moving to an etcd member. A
    /// new leader extends the client leases to outlast this lease, but etcd drops that extension at the first renewal.
    private var suspendedUntil: Instant?

    func isValid(_ context: MemberContext) -> Bool {
        guard let end, context.node.isLeader, context.node.term == term else { return false }
        return context.now < end && context.now >= suspendedUntil ?? context.now
    }

    /// Returns the time by which this member extends each client lease when it becomes the leader. It must outlast the
    /// former leader's own lease. That lease may rest on a longer election timeout that this member had before a
    /// restart, but it never exceeds another member's timeout.
    func grace(_ context: MemberContext) -> Duration {
        let own: Duration = context.configuration.electionTimeout
        if context.configuration.has(.assumeEqualTimeouts) { return own }
        return max(own, Self.minimumGrace, shortestReported(context) ?? .zero)
    }

    /// Returns the shortest election timeout that a peer has reported. etcd reports none, but requires that all members
    /// have the same timeout.
    private func shortestReported(_ context: MemberContext) -> Duration? {
        context.applier.cluster.members.lazy.compactMap { timeouts[$0.id] }.filter { $0 > .zero }.min()
    }

    /// Adds this member's election timeout to a message, and the send time to a heartbeat.
    mutating func stamp(_ message: inout Message, _ context: MemberContext) {
        if message.type == .timeoutNow, timeouts[message.to] ?? .zero == .zero {
            suspendedUntil = context.now + context.configuration.electionTimeout
        }
        guard message.carriesElectionTimeout else { return }
        let milliseconds = UInt64(min(context.configuration.electionTimeout.inNanoseconds / 1_000_000, 0xFFFF))
        message.rejectHint = LogIndex(message.rejectHint.rawValue | milliseconds << Self.timeoutShift)
        guard message.type == .heartbeat else { return }
        // Only some heartbeats get a timestamp, because linearizable reads send thousands of them a second.
        if let lastStamp, lastStamp < context.now,
            context.now - lastStamp < context.configuration.heartbeatInterval / 2
        {
            return
        }
        lastStamp = context.now
        message.context.append(bigEndian: context.now.nanoseconds)
        message.context.append(0)
    }

    /// Reads the election timeout and the heartbeat send time that ``stamp(_:_:)`` put into a message, before raft sees
    /// it.
    mutating func receive(_ message: inout Message, _ context: MemberContext) {
        guard message.carriesElectionTimeout else { return }
        var sent: Instant?
        if message.type == .heartbeatResponse, message.context.count % 8 == 1, message.context.count >= Self.stampBytes
        {
            sent = Instant(nanoseconds: UInt64(bigEndianBytes: message.context.suffix(Self.stampBytes).dropLast()))
            message.context.removeLast(Self.stampBytes)
        }
        guard message.term >= context.node.term else { return }
        let timeout: Duration = .milliseconds(message.rejectHint.rawValue >> Self.timeoutShift & 0xFFFF)
        guard sent != nil || timeouts[message.from] != timeout, context.applier.cluster[message.from] != nil else {
            return
        }
        timeouts[message.from] = timeout
        guard context.node.isLeader, message.term == context.node.term else { return }
        if term != message.term {
            term = message.term
            confirmations = [:]
        }
        if let sent, sent <= context.now {
            confirmations[message.from] = max(sent, confirmations[message.from] ?? sent)
        }
        updateEnd(context)
    }

    private mutating func updateEnd(_ context: MemberContext) {
        let members = context.applier.cluster.members
        let own: Duration = context.configuration.electionTimeout
        // The next leader may be a member whose election timeout is unknown here. It learns a long enough timeout from
        // its voters, unless one of their timeouts is unknown here too. Learners count, because they may be promoted
        // while this leader's lease lasts.
        let unheard: Int = members.count { $0.id != context.localID && timeouts[$0.id] == nil }
        var validity: Duration = min(
            own, max(unheard > 1 ? .zero : shortestReported(context) ?? own, Self.minimumGrace))
        if context.configuration.has(.assumeEqualTimeouts) { validity = own }
        let voters: Int = members.count { !$0.isLearner }
        var times: [Instant] = members.compactMap {
            $0.isLearner ? nil : $0.id == context.localID ? context.now : confirmations[$0.id]
        }
        times.sort(by: >)
        end = times.count > voters / 2 ? times[voters / 2] + validity : nil
    }

    mutating func forget(_ member: MemberID) {
        timeouts[member] = nil
        confirmations[member] = nil
    }
}

extension Message {
    fileprivate var carriesElectionTimeout: Bool {
        type == .heartbeat || type == .heartbeatResponse || type == .voteResponse
    }
}
