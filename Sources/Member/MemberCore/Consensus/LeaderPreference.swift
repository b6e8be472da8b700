internal import Base
internal import MartletApply
internal import MartletMembership
internal import Platform
internal import RaftCore

/// Implements `--leader-priority`: decides to which voter a leader transfers leadership, and when. See
/// docs/operating/cluster.md.
///
/// Leadership moves only to a higher priority, so an election is followed by fewer transfers than there are voters.
/// This bound holds even if leaders crash and forget their earlier attempts.
struct LeaderPreference {
    /// What the leader has seen of another voter in its term.
    private struct Voter {
        var id: MemberID
        /// The leader's last log index when it began to observe the voter. The voter's replication lag is unknown until
        /// it has that entry.
        var start: LogIndex
        var lag: IndexWait = IndexWait()
        var report: HealthReport = HealthReport()
        /// The time since which the voter has been connected, caught up and healthy, or nil if it is not. Each tick in
        /// which the voter is slow moves this time forward.
        var fitSince: Instant?
        /// Whether the voter replicates, syncs and gets CPU time fast enough to take over leadership now.
        var isQuick: Bool = false
    }

    /// The maximum replication lag of a voter that is to take over leadership, in election timeouts. The voter must
    /// catch up and be elected before raft abandons the transfer. If it wins later, the entries that the leader has
    /// appended meanwhile are lost.
    private static let longestLag: Double = 0.45
    /// The longest WAL sync or wait for the CPU that a voter may report and still be given leadership, in election
    /// timeouts.
    private static let longestDelay: Double = 0.25

    /// A voter must be healthy for some time before it is given leadership. Each tick in which it is slow extends that
    /// time by this many ticks. An occasional lost packet thus only delays the transfer, but a voter that is slow in
    /// every fifth tick never gets it.
    private static let slowTickCost: Int = 5

    /// The other voters, ascending by ID. The list is empty except on a leader that knows of a `--leader-priority`
    /// other than 0.
    private var voters: [Voter] = []
    private var term: Term = .zero
    /// The leadership transfers that this process has made to each member, across all terms. Successful transfers count
    /// too, because the target may crash soon afterwards.
    private var attempts: [MemberID: (count: Int, last: Instant)] = [:]

    /// Updates which voters are fit to lead. Every member calls this once a tick.
    mutating func observe(_ context: MemberContext) {
        forgetAttempts(context)
        guard context.node.isLeader, context.health.hasPriorities else { return voters = [] }
        let status = context.node.status
        let timeout = context.configuration.electionTimeout
        let known: [Voter] = exchange(&term, with: context.node.term) == context.node.term ? voters : []
        let others: [MemberID] = status.configuration.voters.ids.filter { $0 != context.localID }
        // An etcd member does not report how many peers it cannot reach. The peer at the other end of a broken link may
        // report it, so the highest reported count is assumed for an etcd member.
        let mostUnreached = context.health.reports(of: others).map(\.report.unreachedPeers).max() ?? 0
        voters = others.map { id in
            var voter: Voter = known.first { $0.id == id } ?? Voter(id: id, start: context.node.lastIndex)
            let fitSince: Instant = voter.fitSince.take() ?? context.now
            guard let progress = status.progress[id] else { return voter }
            voter.lag.update(reached: progress.match, target: context.node.lastIndex, at: context.now)
            guard let connected = context.peers.activity(of: id),
                let report = context.health.reports(of: [id]).first?.report,
                // A voter must reach as many peers as this leader does. Otherwise, if it led, the clients of the
                // unreached peers would be cut off.
                (report.isMeasured ? report.unreachedPeers : mostUnreached) <= context.health.own.unreachedPeers,
                report.isSound,
                progress.silentTicks <= context.configuration.electionTicks / 2,
                progress.match >= voter.start, voter.lag.duration < timeout
            else { return voter }
            voter.isQuick =
                report.delay <= timeout * Self.longestDelay && voter.lag.duration <= timeout * Self.longestLag
            let cost: Duration = context.configuration.heartbeatInterval * (voter.isQuick ? 0 : Self.slowTickCost)
            voter.report = report
            voter.fitSince = max(min(fitSince + cost, context.now), connected)
            return voter
        }
    }

    /// Forgets past leadership transfers to members that have stayed connected for a long time. For a member that keeps
    /// crashing they are remembered, so that its backoff is not reset.
    private mutating func forgetAttempts(_ context: MemberContext) {
        guard !attempts.isEmpty else { return }
        if context.configuration.has(.forgetTransfers), !context.node.isLeader { return attempts = [:] }
        let memory: Duration = context.configuration.priorityWait(after: .max) * 2
        attempts = attempts.filter { id, attempt in
            let calmSince: Instant = max(attempt.last, context.peers.activity(of: id) ?? context.now)
            return context.applier.cluster[id] != nil && context.now - calmSince < memory
        }
    }

    /// Returns the voters that are connected, caught up and healthy, with the best last. Each comes with the earliest
    /// time at which it may be given leadership. At equal priority, a Martlet member that reports good health ranks
    /// above a member that reports nothing.
    private func candidates(_ context: MemberContext) -> [(id: MemberID, priority: Int16, due: Instant, isQuick: Bool)]
    {
        let fit: [(voter: Voter, due: Instant)] = voters.compactMap { voter in
            guard let since = voter.fitSince, context.peers.activity(of: voter.id) != nil else { return nil }
            return (voter, since + context.configuration.priorityWait(after: attempts[voter.id]?.count ?? 0))
        }
        return fit.sorted { a, b in
            (a.voter.report.priority, a.voter.report.isMeasured ? 1 : 0, b.due)
                < (b.voter.report.priority, b.voter.report.isMeasured ? 1 : 0, a.due)
        }
        .map { ($0.voter.id, $0.voter.report.priority, $0.due, $0.voter.isQuick) }
    }

    /// Returns the voter that should take over from this leader at shutdown. This is the target of a transfer for
    /// `--leader-priority` if one is in progress, and otherwise the best healthy voter.
    func successor(_ context: MemberContext) -> MemberID? {
        let transferee: MemberID = context.node.status.basic.transferee
        let isForPriority: Bool =
            attempts[transferee].map { context.now - $0.last <= context.configuration.electionTimeout } ?? false
        return isForPriority ? transferee : candidates(context).last?.id
    }

    /// Begins a leadership transfer if a voter with a higher priority has been healthy and caught up for long enough.
    /// - Parameter commitWait: How long entries currently wait for a quorum. Votes would wait as long.
    mutating func handOver(commitWait: Duration, _ context: MemberContext) {
        let own = context.configuration.leaderPriority
        let timeout = context.configuration.electionTimeout
        // Also consider voters that become eligible soon. Otherwise leadership could go to one voter just before a
        // better one qualifies, and would have to move again.
        let better = candidates(context).filter { $0.priority > own && $0.due <= context.now + timeout }
        guard let target = better.last, target.due <= context.now, target.isQuick,
            !context.health.quorum.isStrained, commitWait <= timeout * Self.longestLag,
            context.node.status.basic.transferee == .none
        else { return }
        let count: Int = (attempts[target.id]?.count ?? 0) + 1
        attempts[target.id] = (count, context.now)
        voters = []
        context.log(
            .info, "transferring leadership: another member has a higher --leader-priority",
            [
                "local-member-id": "\(context.localID)", "local-priority": "\(own)",
                "transferee-member-id": "\(target.id)", "transferee-priority": "\(target.priority)",
                "next-wait": "\(context.configuration.priorityWait(after: count).inSeconds)s",
            ])
        context.metrics.priorityTransfers += 1
        context.node.transferLeadership(to: target.id)
    }
}
