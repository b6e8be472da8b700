internal import Base
internal import MartletApply
internal import MartletMembership
internal import Platform
internal import RaftCore

/// Implements `--leader-priority`: decides to which voter a leader transfers leadership, and when. See
/// docs/operating/cluster.md.
///
/// Transfers go only to higher priorities, so any other change of leader is followed by fewer transfers than there are
/// voters. That also bounds the transfers if leaders crash and so forget their attempts.
struct LeaderPreference {
    /// What the leader has seen of another voter in its term.
    private struct Voter {
        var id: MemberID
        /// The leader's last index when it began to observe the voter. The lag is unknown until the voter has that
        /// entry.
        var start: LogIndex
        var lag: IndexWait = IndexWait()
        var report: HealthReport = HealthReport()
        /// The time since which the voter has been fit (connected, caught up and healthy), or nil if it is not. Each
        /// slow tick moves this time forward.
        var fitSince: Instant?
        /// Whether the voter's lag and delay are short enough for a transfer now.
        var isQuick: Bool = false
    }

    /// The maximum replication lag of a transfer's target, in election timeouts. The target has to catch up and be
    /// elected before raft abandons the transfer: what the leader appends after that is lost if the target still wins.
    private static let longestLag: Double = 0.45
    /// The maximum time that a transfer's target may take for a sync or wait for the CPU, in election timeouts.
    private static let longestDelay: Double = 0.25

    /// The number of ticks that each slow tick adds to a voter's wait. An occasional lost packet thus only delays the
    /// transfer, but a voter that is slow in every fifth tick never gets it.
    private static let slowTickCost: Int = 5

    /// The other voters, ascending by ID. The list is empty except on a leader that knows of a priority other than 0.
    private var voters: [Voter] = []
    private var term: Term = .zero
    /// The transfers that this process has made to each member, across all terms. Successful transfers count too,
    /// because the target may crash soon afterwards.
    private var attempts: [MemberID: (count: Int, last: Instant)] = [:]

    /// Updates which voters are fit to lead. Every member calls this once a tick.
    mutating func observe(_ context: MemberContext) {
        forgetAttempts(context)
        guard context.node.isLeader, context.health.hasPriorities else { return voters = [] }
        let status = context.node.status
        let timeout = context.configuration.electionTimeout
        let known: [Voter] = exchange(&term, with: context.node.term) == context.node.term ? voters : []
        let others: [MemberID] = status.configuration.voters.ids.filter { $0 != context.localID }
        // An etcd member does not report which peers it cannot reach, but the other end of a cut link may, so the worst
        // report stands in for it.
        let mostUnreached = context.health.reports(of: others).map(\.report.unreachedPeers).max() ?? 0
        voters = others.map { id in
            var voter: Voter = known.first { $0.id == id } ?? Voter(id: id, start: context.node.lastIndex)
            let fitSince: Instant = voter.fitSince.take() ?? context.now
            guard let progress = status.progress[id] else { return voter }
            voter.lag.update(reached: progress.match, target: context.node.lastIndex, at: context.now)
            guard let connected = context.peers.activity(of: id),
                let report = context.health.reports(of: [id]).first?.report,
                // A voter that reaches fewer members than this leader would cut off their clients.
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

    /// Forgets the transfers to members that have stayed connected for long. A member that keeps crashing keeps its
    /// count, so its backoff is not reset while the trouble lasts.
    private mutating func forgetAttempts(_ context: MemberContext) {
        guard !attempts.isEmpty else { return }
        if context.configuration.has(.forgetTransfers), !context.node.isLeader { return attempts = [:] }
        let memory: Duration = context.configuration.priorityWait(after: .max) * 2
        attempts = attempts.filter { id, attempt in
            let calmSince: Instant = max(attempt.last, context.peers.activity(of: id) ?? context.now)
            return context.applier.cluster[id] != nil && context.now - calmSince < memory
        }
    }

    /// Returns the fit voters, best last, each with the earliest time at which it may get the leadership. At equal
    /// priority, a Martlet that reports good health ranks above a member that reports nothing.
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

    /// Returns the successor of a leader that is stopping: the target of its priority transfer in progress, or else the
    /// best voter that is fit now.
    func successor(_ context: MemberContext) -> MemberID? {
        let transferee: MemberID = context.node.status.basic.transferee
        let isForPriority: Bool =
            attempts[transferee].map { context.now - $0.last <= context.configuration.electionTimeout } ?? false
        return isForPriority ? transferee : candidates(context).last?.id
    }

    /// Begins a transfer if a voter with a higher priority has been fit for long enough.
    /// - Parameter commitWait: How long entries currently wait for a quorum. Votes would wait as long.
    mutating func handOver(commitWait: Duration, _ context: MemberContext) {
        let own = context.configuration.leaderPriority
        let timeout = context.configuration.electionTimeout
        // Include voters that are due soon: the best one may be due just after another, which would then have to
        // transfer again.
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
