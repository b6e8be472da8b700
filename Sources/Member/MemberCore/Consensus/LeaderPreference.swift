internal import Base
internal import MartletApply
internal import MartletMembership
internal import Platform
internal import RaftCore

/// `--leader-priority`: the voter to which a leader hands over, and when: docs/operating/cluster.md.
///
/// Transfers only go upwards, so fewer than there are voters follow any other change of the leader. That also bounds
/// them if leaders crash, and so forget their attempts.
struct LeaderPreference {
    /// What the leader has seen of another voter in its term.
    private struct Voter {
        var id: MemberID
        /// The leader's last entry when it began to watch; the lag of a voter that lacks it is not known yet.
        var start: LogIndex
        var lag: IndexWait = IndexWait()
        var report: HealthReport = HealthReport()
        /// Since when it has been connected, caught up and healthy; nil if it is not. Slow ticks move that on.
        var fitSince: Instant?
        /// Its lag and its delay are short enough for a transfer now.
        var isQuick: Bool = false
    }

    /// The longest lag of a target, in election timeouts. It has to catch up and be elected before raft gives up the
    /// transfer: what the leader appends after that is lost if the target still wins.
    private static let longestLag: Double = 0.45
    /// The longest sync or wait for the processor of a target, in election timeouts.
    private static let longestDelay: Double = 0.25

    /// A tick in which a voter is not quick adds so many to its wait. A link that loses a packet now and then only
    /// delays the transfer; a voter that is slow in every fifth tick never gets it.
    private static let slowTickCost: Int = 5

    /// Ascending by ID. Empty except on a leader that knows of a priority other than 0.
    private var voters: [Voter] = []
    private var term: Term = .zero
    /// This process's transfers to each member, in all its terms. A transfer that succeeds counts, too: its target may
    /// crash soon after.
    private var attempts: [MemberID: (count: Int, last: Instant)] = [:]

    /// Once a tick, on every member.
    mutating func observe(_ context: MemberContext) {
        forgetAttempts(context)
        guard context.node.isLeader, context.health.hasPriorities else { return voters = [] }
        let status = context.node.status
        let timeout = context.configuration.electionTimeout
        let known: [Voter] = exchange(&term, with: context.node.term) == context.node.term ? voters : []
        let others: [MemberID] = status.configuration.voters.ids.filter { $0 != context.localID }
        // etcd does not tell which members it reaches, but the other end of a cut link may.
        let mostUnreached = context.health.reports(of: others).map(\.report.unreachedPeers).max() ?? 0
        voters = others.map { id in
            var voter: Voter = known.first { $0.id == id } ?? Voter(id: id, start: context.node.lastIndex)
            let fitSince: Instant = voter.fitSince.take() ?? context.now
            guard let progress = status.progress[id] else { return voter }
            voter.lag.update(reached: progress.match, target: context.node.lastIndex, at: context.now)
            guard let connected = context.peers.activity(of: id),
                let report = context.health.reports(of: [id]).first?.report,
                // One that reaches fewer members than this leader would cut their clients off.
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

    /// A member that still crashes keeps its attempts, so they are not renewed for as long as its trouble lasts.
    private mutating func forgetAttempts(_ context: MemberContext) {
        guard !attempts.isEmpty else { return }
        if context.configuration.has(.forgetTransfers), !context.node.isLeader { return attempts = [:] }
        let memory: Duration = context.configuration.priorityWait(after: .max) * 2
        attempts = attempts.filter { id, attempt in
            let calmSince: Instant = max(attempt.last, context.peers.activity(of: id) ?? context.now)
            return context.applier.cluster[id] != nil && context.now - calmSince < memory
        }
    }

    /// The fit voters, each with the time from which it may get the leadership; the best one last. Among equals, a
    /// Martlet that is known to be well goes before a member that reports nothing.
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

    /// For a leader that stops: the target of its transfer under way, or the best of the voters that are fit now.
    func successor(_ context: MemberContext) -> MemberID? {
        let transferee: MemberID = context.node.status.basic.transferee
        let isForPriority: Bool =
            attempts[transferee].map { context.now - $0.last <= context.configuration.electionTimeout } ?? false
        return isForPriority ? transferee : candidates(context).last?.id
    }

    /// Begins a transfer if a voter of a higher priority has been fit for long enough.
    /// - Parameter commitWait: how long entries wait for a quorum, and so votes, too.
    mutating func handOver(commitWait: Duration, _ context: MemberContext) {
        let own = context.configuration.leaderPriority
        let timeout = context.configuration.electionTimeout
        // The best voter may be due a moment after another one, which would then have to hand over again.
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
