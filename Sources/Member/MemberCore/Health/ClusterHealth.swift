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
    private var reports: [(member: MemberID, report: HealthReport, time: Instant)] = []

    func stamp(_ message: inout Message) {
        if message.type == .heartbeat { message.rejectHint = LogIndex(quorum.encoded) }
        if message.type == .heartbeatResponse { message.rejectHint = LogIndex(own.encoded) }
    }

    /// - Parameter term: this member's, after raft has seen the message.
    mutating func received(_ message: Message, in term: Term, at now: Instant) {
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

    /// Once a tick.
    /// - Parameters:
    ///   - voters: nil unless this member leads.
    ///   - limit: older reports are dropped.
    mutating func update(leading voters: [MemberID]?, at now: Instant, keepingFor limit: Duration) {
        reports.removeAll { now - $0.time >= limit }
        guard let voters else { return }
        let all: [HealthReport] = [own] + reports(of: voters).map(\.report)
        // A new leader has heard too few.
        guard all.count * 2 > voters.count else { return }
        quorum = QuorumHealth(
            hasSpace: all.count { !$0.isDiskFull } * 2 > voters.count,
            isStrained: all.count { !$0.isStrained } * 2 <= voters.count)
    }
}
