internal import Base
internal import MartletEtcdProto
internal import MartletMemberCore
internal import NIOCore

/// The `peer_connections` health check. It tests whether this member reaches every live voter, so that the member is
/// still part of a quorum whichever voter stops next.
///
/// Two followers that cannot reach each other, for example because of outdated addresses, work normally while the
/// leader lives. But they cannot elect a new leader together. The check asks the leader which voters are alive, because
/// the leader gets a response to each heartbeat.
struct PeerConnectionCheck: Sendable {
    /// The check compares two status reports from the leader, fetched this far apart. The interval spans many
    /// heartbeats, and is longer than a fetched report stays cached.
    private static let interval: TimeAmount = .seconds(1)

    let loop: any EventLoop
    let fetchPeerReports: Console.PeerReportFetcher

    /// Runs the check. The future holds the reason for a failure, or nil if the check passed.
    func run(_ statistics: EventLoopFuture<MemberStatistics?>) -> EventLoopFuture<String?> {
        statistics.flatMap { member -> EventLoopFuture<String?> in
            guard let member else { return loop.makeSucceededFuture(EtcdError.timeout.message) }
            guard member.hasLeader else { return loop.makeSucceededFuture("no leader") }
            if member.isLeader { return loop.makeSucceededFuture(nil) }
            return reports().flatMap { first -> EventLoopFuture<String?> in
                if Self.silentVoters(of: member, in: first).isEmpty { return loop.makeSucceededFuture(nil) }
                return loop.flatScheduleTask(in: Self.interval) { reports() }.futureResult
                    .map { Self.failure(of: member, first: first, second: $0) }
                    .recover { _ in EtcdError.timeout.message }
            }
        }
    }

    private func reports() -> EventLoopFuture<[MemberID: JSON]> {
        let promise: EventLoopPromise<[MemberID: JSON]> = loop.makePromise()
        fetchPeerReports { promise.succeed($0) }
        return promise.futureResult
    }

    private static func silentVoters(of member: MemberStatistics, in reports: [MemberID: JSON]) -> [MemberID] {
        member.members.filter { !$0.isLearner && $0.id != member.memberID && reports[$0.id] == nil }.map(\.id)
    }

    private static func failure(of member: MemberStatistics, first: [MemberID: JSON], second: [MemberID: JSON])
        -> String?
    {
        let silent: [MemberID] = silentVoters(of: member, in: second)
        if silent.isEmpty { return nil }
        guard let before = first[member.leader], let after = second[member.leader],
            [before, after].allSatisfy({ $0["leader"]?.string == "\(member.leader)" })
        else { return "no report from the leader \(member.leader)" }
        let alive: MemberID? = silent.first { id in
            after["received_bytes"]?["\(id)"] != before["received_bytes"]?["\(id)"]
        }
        return alive.map { "the leader reaches member \($0), and this member does not" }
    }
}
