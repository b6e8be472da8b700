internal import Base
internal import Platform
internal import RaftCore

/// What the members tell each other about their health, with raft's heartbeats.
struct ClusterHealth {
    /// This member's, as of the last tick.
    var own: HealthReport = HealthReport()
    /// As of the last tick on a leader, and of the last heartbeat on a follower.
    private(set) var quorum: QuorumHealth = QuorumHealth(encoded: 0)
    /// The commit index in the leader's last append, also if this member could not take the entries.
    private(set) var leaderCommit: LogIndex = .zero
    /// The last term that has begun with a transfer, in a cluster with priorities.
    private(set) var handedOverTerm: Term?
    private var reports: [(member: MemberID, report: HealthReport, time: Instant)] = []

    /// Whether this member or one that responds to it has a priority other than 0.
    var hasPriorities: Bool { own.priority != 0 || reports.contains { $0.report.priority != 0 } }

    func stamp(_ message: inout Message) {
        if message.type == .heartbeat { message.rejectHint = LogIndex(quorum.encoded) }
        if message.type == .heartbeatResponse { message.rejectHint = LogIndex(own.encoded) }
    }

    /// - Parameter term: this member's, after raft has seen the message.
    mutating func received(_ message: Message, in term: Term, at now: Instant) {
        // Of all votes only those for a transfer have a context.
        let isTransfer: Bool = message.type == .timeoutNow || message.type == .vote && !message.context.isEmpty
        if isTransfer, quorum.hasPriorities { handedOverTerm = term }
        guard message.term == term else { return }
        switch message.type {
        case .append: leaderCommit = message.commit
        case .heartbeat: quorum = QuorumHealth(encoded: message.rejectHint.rawValue)
        case .heartbeatResponse:
            reports.removeAll { $0.member == message.from }
            reports.append((message.from, HealthReport(encoded: message.rejectHint.rawValue), now))
        default: break
        }
    }

    /// The verdict stays through an election, in which changes wait.
    mutating func leaderChanged() { leaderCommit = .zero }

    /// Of those of the members that have responded within an election timeout.
    func reports(of members: [MemberID]) -> [(member: MemberID, report: HealthReport)] {
        reports.filter { members.contains($0.member) }.map { ($0.member, $0.report) }
    }

    /// Whether a voter is known to count for no quorum, although it may be connected.
    /// - Parameter voters: ascending.
    func isDown(_ member: MemberID, among voters: [MemberID]) -> Bool {
        voters.firstIndex(of: member).map { quorum.down >> $0 & 1 != 0 } ?? false
    }

    /// Once a tick.
    mutating func expireReports(olderThan limit: Duration, at now: Instant) {
        reports.removeAll { now - $0.time >= limit }
    }

    /// Once a tick, on a leader.
    /// - Parameters:
    ///   - voters: ascending.
    ///   - isSilent: whether another voter has not responded for long.
    mutating func conclude(as leader: MemberID, of voters: [MemberID], isSilent: (MemberID) -> Bool) {
        let others: [(member: MemberID, report: HealthReport)] = reports(of: voters)
        quorum.down = 0
        quorum.hasPriorities = hasPriorities
        for (place, id) in voters.enumerated() {
            let isReported: Bool = others.contains { $0.member == id && $0.report.isDown }
            if id == leader ? own.isDown : isReported || isSilent(id) { quorum.down |= 1 << place }
        }
        let all: [HealthReport] = [own] + others.map(\.report)
        quorum.isStrained = all.count { !$0.isStrained } * 2 <= voters.count
        // A new leader has heard too few, and refusing puts for that would fail them.
        if all.count * 2 > voters.count { quorum.hasSpace = all.count { !$0.isDiskFull } * 2 > voters.count }
    }
}
