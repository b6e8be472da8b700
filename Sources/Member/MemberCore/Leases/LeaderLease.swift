internal import Base
internal import MartletApply
internal import MartletMembership
internal import Platform
internal import RaftCore

/// The leader's own lease, which lets it acknowledge renewals of client leases without asking a quorum. The next leader
/// covers the lease's validity by adding a grace period to every client lease. Reads do not use it. The reasoning is in
/// docs/internals/member.md, and the message fields are in docs/formats/peer.md.
///
/// Invariants:
/// 1. A quorum was still in `term` after `end` minus the validity, so every later leader starts the clock of the client
///    leases after that time.
/// 2. The validity is no longer than the grace period of any member.
struct LeaderLease {
    /// The minimum grace period of any member. A validity of up to this length is safe without any report from peers.
    private static let minimumGrace: Duration = .seconds(1)
    /// The length of a heartbeat's timestamp: the send time, plus one byte that distinguishes it from raft's own 8-byte
    /// context.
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
    /// The lease is not used until this time, because a transfer to an etcd member may be in progress. etcd drops its
    /// grace period at a client lease's first renewal.
    private var suspendedUntil: Instant?

    func isValid(_ context: MemberContext) -> Bool {
        guard let end, context.node.isLeader, context.node.term == term else { return false }
        return context.now < end && context.now >= suspendedUntil ?? context.now
    }

    /// Returns the grace period that this member adds to each client lease when it becomes the leader. The former
    /// leader may have relied on a longer timeout that this member had before a restart, but never on one above that of
    /// another member.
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

    /// Takes from a peer's message what ``stamp(_:_:)`` has added, before raft sees it.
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
        // A member that has never reported learns a long enough timeout from its voters, unless one of them has never
        // reported either. Learners count, since they may be promoted within the validity.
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
