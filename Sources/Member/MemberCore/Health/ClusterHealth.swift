internal import Base
internal import Platform
internal import RaftCore

/// The health information that members exchange in raft's heartbeats: followers report on themselves, and the leader
/// sends back a summary.
struct ClusterHealth {
    /// This member's own health report, as of the last tick.
    var own: HealthReport = HealthReport()
    /// The leader's summary of the quorum's health, as of the last tick on a leader or the last heartbeat on a
    /// follower.
    private(set) var quorum: QuorumHealth = QuorumHealth(encoded: 0)
    /// The commit index in the leader's last append, even if this member could not accept the entries.
    private(set) var leaderCommit: LogIndex = .zero
    /// The last term that began with a leadership transfer, in a cluster with leader priorities.
    private(set) var handedOverTerm: Term?
    private var reports: [(member: MemberID, report: HealthReport, time: Instant)] = []

    /// Whether this member, or a follower that reports to it, has a `--leader-priority` other than 0.
    var hasPriorities: Bool { own.priority != 0 || reports.contains { $0.report.priority != 0 } }

    func stamp(_ message: inout Message) {
        if message.type == .heartbeat { message.rejectHint = LogIndex(quorum.encoded) }
        if message.type == .heartbeatResponse { message.rejectHint = LogIndex(own.encoded) }
    }

    /// Records the health information in a peer's message.
    /// - Parameter term: This member's term after raft has processed the message.
    mutating func received(_ message: Message, in term: Term, at now: Instant) {
        // A vote request has a context only if it results from a leadership transfer.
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

    /// Forgets the former leader's commit index. Its health summary, `quorum`, is kept until the election ends; writes
    /// wait during that time.
    mutating func leaderChanged() { leaderCommit = .zero }

    /// Returns the health reports of those `members` that have responded within an election timeout.
    func reports(of members: [MemberID]) -> [(member: MemberID, report: HealthReport)] {
        reports.filter { members.contains($0.member) }.map { ($0.member, $0.report) }
    }

    /// Returns whether a voter is known to be unable to store entries, although it may be connected.
    /// - Parameter voters: The IDs of all voters, in ascending order.
    func isDown(_ member: MemberID, among voters: [MemberID]) -> Bool {
        voters.firstIndex(of: member).map { quorum.down >> $0 & 1 != 0 } ?? false
    }

    /// Keeps ``isDown(_:among:)`` from naming the wrong voter after a membership change has shifted their positions. A
    /// follower does not know to which voters the last heartbeat referred, so it counts none as down until the next.
    mutating func votersChanged(from former: [MemberID], to voters: [MemberID], isLeader: Bool) {
        guard former != voters else { return }
        var down: UInt32 = 0
        for (place, id) in voters.enumerated() where isLeader && isDown(id, among: former) { down |= 1 << place }
        quorum.down = down
    }

    /// Drops the followers' health reports that are older than `limit`. The member calls this once a tick.
    mutating func expireReports(olderThan limit: Duration, at now: Instant) {
        reports.removeAll { now - $0.time >= limit }
    }

    /// Summarises the voters' health reports in `quorum`. A leader calls this once a tick.
    /// - Parameters:
    ///   - voters: The IDs of all voters, in ascending order.
    ///   - isSilent: Returns whether another voter has not responded for a long time.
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
        // Keep the former value of `hasSpace` until a majority has reported on its disks. Otherwise a new leader would
        // fail puts for lack of reports.
        if all.count * 2 > voters.count { quorum.hasSpace = all.count { !$0.isDiskFull } * 2 > voters.count }
    }
}
