internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletMembership
internal import MartletWatch
internal import Platform
internal import RaftCore

// These methods handle a slow disk or CPU: they bound the backlog in memory, and decide when the member refuses clients
// and transfers leadership.
extension Member {
    private var logPart: HealthPolicy.Backlog {
        HealthPolicy.Backlog(
            stall: log.stall(at: context.now),
            share: Double(context.node.backlogBytes) / Double(context.configuration.logBacklogBytes))
    }

    private var backendPart: HealthPolicy.Backlog {
        HealthPolicy.Backlog(
            stall: commits.stall(at: context.now),
            share: Double(backendBacklogBytes) / Double(context.configuration.backendBacklogBytes))
    }

    /// The bytes that have been applied since the running backend commit began, and that wait in memory for the next
    /// one. Even entries that change nothing count, because the log keeps them until the next snapshot.
    private var backendBacklogBytes: Int {
        let backend: BufferedBackend = context.applier.backend
        return backend.isCommitting ? max(backend.pendingBytes, entries.bytesSinceFreeze) : 0
    }

    /// Whether large writes must wait for the running backend commit. Otherwise a flood of them would fill the memory
    /// for unwritten changes, and then all clients would wait. A commit that hangs is left to the ``HealthPolicy``.
    var isBackendBehind: Bool {
        context.applier.backend.isCommitting
            && backendBacklogBytes + admission.writeBudget.bytes >= context.configuration.backendBacklogBytes / 8 * 5
            && commits.stall(at: context.now) < context.configuration.electionTimeout * 4
    }

    /// Whether the changes that wait for the backend have reached their memory limit. No entry is then applied until
    /// the running commit ends.
    var isBackendAtBound: Bool {
        backendBacklogBytes >= context.configuration.backendBacklogBytes
            && !context.configuration.has(.bufferWithoutBound)
    }

    /// Whether applying has paused because the backend is behind, and the committed entries that wait have reached
    /// their memory limit too.
    var isApplyQueueFull: Bool { isBackendAtBound && entries.waitingBytes >= context.configuration.logBacklogBytes / 2 }

    private var isLogAtBound: Bool {
        context.node.backlogBytes >= context.configuration.logBacklogBytes
            && !context.configuration.has(.bufferWithoutBound)
    }

    /// The type of incoming raft message that the member drops because it has no memory for more entries, or nil. A WAL
    /// that is merely slow causes no drops, because the leader's flow control limits what arrives. A degraded leader
    /// that cannot hand over leadership drops its followers' proposals.
    var droppedMessageType: MessageType? {
        let hangs: Bool = log.stall(at: context.now) >= context.configuration.electionTimeout
        guard isApplyQueueFull || isLogAtBound && hangs else { return nil }
        guard context.node.isLeader else { return .append }
        // No load stalls a single write for ten election timeouts, so the disk itself must be stuck.
        let isStuck: Bool = max(logPart.stall, backendPart.stall) >= context.configuration.electionTimeout * 10
        return isStuck || health.policy.refusesClients ? .propose : .append
    }

    /// Tells raft how far it may run ahead of the disk. The member calls this before raft gets messages and before raft
    /// hands out work.
    func limitBacklog() {
        let mayRunAhead: Bool = !isLogAtBound && !context.configuration.has(.waitForOwnDisk)
        // A quarantined member applies only durable entries. It may fetch a peer's database to replace its bad data,
        // and that database must not be ahead of this member's WAL.
        context.node.appliesUnstableEntries = mayRunAhead && context.quarantine == nil
        context.node.reportsReceivedEntries =
            mayRunAhead && log.stall(at: context.now) >= context.configuration.heartbeatInterval && !isApplyQueueFull
    }

    /// Measures the member's health and acts on it. The member calls this once a tick.
    /// - Parameter late: How long ago the tick was due.
    func checkHealth(late: Duration) {
        let now: Instant = context.now
        health.delays.ticked(late: late, at: now)
        let committed: LogIndex = max(context.node.committed, context.health.leaderCommit)
        health.commitWait.update(reached: committed, target: context.node.lastIndex, at: now)
        health.applyWait.update(reached: context.appliedIndex, target: committed, at: now)
        health.learnerLags.update(context)
        let own = HealthPolicy.Symptoms(
            log: logPart, backend: backendPart, applyLag: health.applyWait.duration,
            standstill: health.commitWait.standstill,
            isDiskFull: space.isDiskFull(at: now), starvation: health.delays.starvation)
        let others: HealthPolicy.Evidence = evidence(committed: committed)
        let wasRefusing: Bool = health.policy.refusesClients
        if context.configuration.followsHealthPolicy { health.policy.update(own, others, at: now) }
        if health.policy.refusesClients != wasRefusing { backlogChanged() }
        report(own)
        if context.node.isLeader { lead(own, others) }
        transfers.followPriorities(commitWait: health.commitWait.duration, context)
    }

    private func evidence(committed: LogIndex) -> HealthPolicy.Evidence {
        if context.configuration.has(.trustSilence) { return .init(quorumWrite: .zero, quorumKeepsUp: true) }
        let isAlone: Bool = context.node.configuration.voters.ids == [context.localID]
        return HealthPolicy.Evidence(
            quorumWrite: !isAlone && committed > context.node.stableIndex ? health.commitWait.latest : nil,
            quorumKeepsUp: !isAlone && context.hasLeader && !context.health.quorum.isStrained)
    }

    /// Logs disk stalls, and updates the state for the health checks and the report for the leader.
    private func report(_ own: HealthPolicy.Symptoms) {
        let now = context.now
        let timeout = context.configuration.electionTimeout
        log.reportStall(context)
        if !own.isDiskFull { commits.reportStall(context) }
        health.isLogStalled = own.log.stall >= timeout * 3 && !context.configuration.has(.readyWithHangingLog)
        if health.isLogStalled { rounds.refuseAwaitingLog(.logStalled, context) }
        context.health.own.delay = max(health.delays.longest(at: now), own.log.stall)
        context.health.own.isStalled = max(own.log.stall, own.backend.stall) >= timeout
        context.health.own.isDown = health.isLogStalled || health.policy.refusesClients
        context.health.own.isDiskFull = own.isDiskFull
        context.health.own.isStrained = health.policy.isStrained(at: now)
        context.health.own.declinesLeadership = context.quarantine != nil || health.policy.declinesLeadership(at: now)
        context.health.own.isUnready = state != .serving || own.applyLag >= timeout / 2 || own.starvation != nil
        context.health.own.unreachedPeers = context.applier.cluster.members.count {
            $0.id != context.localID && context.peers.activity(of: $0.id) == nil
        }
        context.health.expireReports(olderThan: timeout, at: now)
    }

    private func backlogChanged() {
        guard health.policy.refusesClients else {
            return context.log(.info, "the member serves clients again", ["local-member-id": "\(context.localID)"])
        }
        context.log(
            .error, "the disk is stalled or full, and the member cannot keep up; it refuses clients until it recovers",
            [
                "local-member-id": "\(context.localID)", "local-member-name": context.configuration.name,
                "data-dir": context.configuration.dataDirectory, "is-disk-full": "\(space.isDiskFull(at: context.now))",
                "log-stalled-for": "\(logPart.stall.inSeconds)s", "log-backlog-bytes": "\(context.node.backlogBytes)",
                "backend-stalled-for": "\(backendPart.stall.inSeconds)s",
                "backend-backlog-bytes": "\(backendBacklogBytes)",
            ])
        refuseRequests(.retryElsewhere, where: \.awaitsReadIndex)
        commits.refuseCopies(.diskStalled, context)
        releasePublications()
        for sink in watches.endAll() { context.responses.report(.ended(.diskStalled), to: sink) }
    }

    /// Summarises the followers' health reports, and transfers leadership if this leader is degraded.
    private func lead(_ own: HealthPolicy.Symptoms, _ others: HealthPolicy.Evidence) {
        let configuration = context.configuration
        let status = context.node.status
        let voters: [MemberID] = status.configuration.voters.ids
        context.health.conclude(as: context.localID, of: voters) {
            status.progress[$0]?.silentTicks ?? 0 >= configuration.electionTicks * 3
        }
        let mayBeSick: Bool = health.policy.isStrained(at: context.now) || own.isDiskFull || own.starvation != nil
        guard mayBeSick, configuration.followsHealthPolicy, !configuration.has(.leadWhileSlow) else { return }
        if configuration.has(.stepDownForOwnDisk), own.log.stall >= configuration.electionTimeout * 1.5 {
            return context.node.stepDown()
        }
        let followers: [HealthPolicy.Follower] = context.health.reports(of: voters).sorted { $0.member < $1.member }
            .map { id, report in
                HealthPolicy.Follower(
                    id: id, match: status.progress[id]?.match ?? .zero,
                    awaitsSnapshot: status.progress[id]?.state == .snapshot,
                    report: configuration.has(.trustSilence) ? HealthReport() : report)
            }
        guard status.basic.transferee == .none,
            let (target, cause) = health.policy.handOver(
                own, others, to: followers, voters: voters.count, at: context.now)
        else { return }
        context.log(
            .warn, "transferring leadership: this member is much slower than a quorum of the others",
            [
                "local-member-id": "\(context.localID)", "local-member-name": configuration.name,
                "cause": cause.rawValue, "transferee-member-id": "\(target)",
            ])
        context.metrics.slowLeaderTransfers += 1
        context.node.transferLeadership(to: target)
    }

    /// Whether there is a leader, but no quorum stores its entries.
    var isCommitStalled: Bool {
        context.hasLeader && health.commitWait.standstill >= context.configuration.electionTimeout * 3
    }

    func addHealth(to metrics: inout MemberStatistics) {
        metrics.diskStall = max(logPart.stall, backendPart.stall)
        metrics.diskBacklogBytes = context.node.backlogBytes + backendBacklogBytes + entries.waitingBytes
        metrics.refusesForDisk = health.policy.refusesClients
        metrics.isCommitStalled = isCommitStalled
        let isLearner: Bool = context.confState.learners.contains(context.localID)
        metrics.learnerLags = isLearner ? [(context.localID, health.applyWait.duration)] : health.learnerLags.all
    }

    /// Records how long an iteration of the member's loop took, as measured by the caller.
    package func worked(for duration: Duration) {
        health.delays.worked(for: duration)
        // An entry that is still being applied would be as slow to replay after a restart, so its time counts towards
        // the next backend commit.
        if !entries.isEmpty { commits.schedule.applied(in: duration) }
    }
}
