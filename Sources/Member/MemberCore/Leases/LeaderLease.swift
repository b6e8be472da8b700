internal import Base
internal import MartletApply
internal import MartletMembership
internal import Platform
internal import RaftCore

/// The time for which a leader may acknowledge renewals without asking a quorum, and the grace by which the next leader
/// covers that time. Reads do not use it. Reasoning: docs/internals/member.md; fields: docs/formats/peer.md.
///
/// Invariants: (1) a quorum was still in `term` after `end` minus the window, so every later leader starts the leases'
/// clock after that; (2) the window is no longer than the grace of any member.
struct LeaderLease {
    /// The grace of a member with a shorter election timeout, and so a window that needs no report.
    private static let minimumGrace: Duration = .seconds(1)
    /// A send time, and one byte that tells it from the eight bytes of raft's own context.
    private static let stampBytes: Int = 9
    /// The position of the election timeout in `rejectHint`.
    private static let timeoutShift: UInt64 = 40

    /// The election timeouts that other members have reported; zero for a program that reports none.
    private var timeouts: [MemberID: Duration] = [:]
    /// The term of `confirmations` and `end`.
    private var term: Term = .zero
    /// When this leader sent the newest heartbeat that each member has answered. The arrival of an answer proves
    /// nothing, since it may have been delayed for any time.
    private var confirmations: [MemberID: Instant] = [:]
    private var end: Instant?
    private var lastStamp: Instant?
    /// Until this time a transfer to etcd may be under way, which drops its grace at a lease's first renewal.
    private var suspendedUntil: Instant?

    func isValid(_ context: MemberContext) -> Bool {
        guard let end, context.node.isLeader, context.node.term == term else { return false }
        return context.now < end && context.now >= suspendedUntil ?? context.now
    }

    /// What this member adds to each lease when it begins to lead. The former leader may have relied on a longer
    /// timeout that this member had before a restart, but on none above that of another member.
    func grace(_ context: MemberContext) -> Duration {
        let own: Duration = context.configuration.electionTimeout
        if context.configuration.has(.assumeEqualTimeouts) { return own }
        return max(own, Self.minimumGrace, shortestReported(context) ?? .zero)
    }

    /// etcd reports none, and requires that all members have the same timeout.
    private func shortestReported(_ context: MemberContext) -> Duration? {
        context.applier.cluster.members.lazy.compactMap { timeouts[$0.id] }.filter { $0 > .zero }.min()
    }

    /// Adds this member's election timeout to a message, and the time to a heartbeat.
    mutating func stamp(_ message: inout Message, _ context: MemberContext) {
        if message.type == .timeoutNow, timeouts[message.to] ?? .zero == .zero {
            suspendedUntil = context.now + context.configuration.electionTimeout
        }
        guard message.carriesElectionTimeout else { return }
        let milliseconds = UInt64(min(context.configuration.electionTimeout.inNanoseconds / 1_000_000, 0xFFFF))
        message.rejectHint = LogIndex(message.rejectHint.rawValue | milliseconds << Self.timeoutShift)
        guard message.type == .heartbeat else { return }
        // Linearizable reads send thousands of heartbeats a second.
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
        // A member that has never reported learns a long enough timeout from its voters, unless one of them is such a
        // member, too. Learners count, since they may be promoted within the window.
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
