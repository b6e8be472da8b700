internal import Base
internal import MartletApply
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletWatch
internal import Platform
internal import RaftCore

// A member whose disk or processor is slow: what it keeps in memory, and when it sends clients and leadership away.
extension Member {
    private var logPart: DiskBacklog.Part {
        DiskBacklog.Part(
            stall: log.stall(at: context.now),
            share: Double(context.node.backlogBytes) / Double(context.configuration.logBacklogBytes))
    }

    private var backendPart: DiskBacklog.Part {
        DiskBacklog.Part(
            stall: commits.stall(at: context.now),
            share: Double(backendBacklogBytes) / Double(context.configuration.backendBacklogBytes))
    }

    /// Entries count although they change nothing, because the log keeps them until the next snapshot.
    private var backendBacklogBytes: Int {
        let backend: BufferedBackend = context.applier.backend
        return backend.isCommitting ? max(backend.pendingBytes, entries.bytesSinceFreeze) : 0
    }

    /// No entry is applied until the backend's commit has ended.
    var isBackendAtBound: Bool {
        backendBacklogBytes >= context.configuration.backendBacklogBytes
            && !context.configuration.has(.bufferWithoutBound)
    }

    /// As many entries wait for that commit as may.
    var isApplyQueueFull: Bool { isBackendAtBound && entries.waitingBytes >= context.configuration.logBacklogBytes / 2 }

    private var isLogAtBound: Bool {
        context.node.backlogBytes >= context.configuration.logBacklogBytes
            && !context.configuration.has(.bufferWithoutBound)
    }

    /// The messages with entries for which there is no memory. A log that only is slow is bounded by the leader's
    /// window. A leader that has not found a successor must not grow by its followers' proposals.
    var droppedMessageType: MessageType? {
        let hangs: Bool = log.stall(at: context.now) >= context.configuration.electionTimeout
        guard isApplyQueueFull || isLogAtBound && hangs else { return nil }
        return context.node.isLeader && health.backlog.refusesClients ? .propose : .append
    }

    /// Tells raft how far it may run ahead of the disk, before it gets messages and before it hands out work.
    func limitBacklog() {
        let mayRunAhead: Bool = !isLogAtBound && !context.configuration.has(.waitForOwnDisk)
        // Another member's database must not be ahead of this one's log.
        context.node.appliesUnstableEntries = mayRunAhead && context.quarantine == nil
        context.node.reportsReceivedEntries =
            mayRunAhead && log.stall(at: context.now) >= context.configuration.heartbeatInterval && !isApplyQueueFull
    }

    /// Once a tick.
    /// - Parameter late: how long ago the tick was due.
    func checkHealth(late: Duration) {
        let (now, timeout) = (context.now, context.configuration.electionTimeout)
        health.slowness.ticked(late: late, at: now)
        let voters: [MemberID] = context.node.configuration.voters.ids
        let committed: LogIndex = max(context.node.committed, context.health.leaderCommit)
        health.commitWait.update(reached: committed, target: context.node.lastIndex, at: now)
        health.applyWait.update(reached: context.appliedIndex, target: committed, at: now)
        let wasRefusing: Bool = health.backlog.refusesClients
        let others: DiskBacklog.Others =
            voters == [context.localID] ? .none : context.health.quorum.isStrained ? .strained : .keepingUp
        health.backlog.update(log: logPart, backend: backendPart, lag: health.applyWait.duration, others, at: now)
        if health.backlog.refusesClients != wasRefusing { backlogChanged() }
        if !space.isDiskFull(at: now) { commits.reportStall(context) }
        context.health.own.delay = health.slowness.delay(at: now)
        context.health.own.isStalled = max(logPart.stall, backendPart.stall) >= timeout
        context.health.own.isDiskFull = space.isDiskFull(at: now)
        context.health.own.isStrained = health.backlog.isStrained(at: now)
        context.health.own.declinesLeadership = context.quarantine != nil || health.slowness.declinesLeadership(at: now)
        context.health.update(leading: context.node.isLeader ? voters : nil, at: now, keepingFor: timeout)
        if context.node.isLeader, !context.configuration.has(.leadWhileSlow) { handOverIfSlow(among: voters) }
    }

    private func backlogChanged() {
        guard health.backlog.refusesClients else {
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
        rounds.refuseAll(.retryElsewhere, context)
        commits.refuseAll(.diskStalled, context)
        releasePublications()
        for sink in watches.endAll() { context.responses.report(.ended(.diskStalled), to: sink) }
    }

    /// Transfers leadership if the healthy others are a quorum without this member.
    private func handOverIfSlow(among voters: [MemberID]) {
        let isDiskSick: Bool = context.health.own.isDiskFull || health.backlog.refusesClients
        guard
            let (cause, delay) = isDiskSick
                ? (.disk, context.configuration.electionTimeout) : health.slowness.verdict(at: context.now),
            health.slowness.mayTransfer(at: context.now)
        else { return }
        let healthy = context.health.reports(of: voters).filter { _, report in
            !report.isDiskFull && !report.isStrained && report.delay * Slowness.ratio <= delay
        }
        let willing: [MemberID] = healthy.filter { !$0.report.declinesLeadership }.map(\.member).sorted()
        let status: Status = context.node.status
        func match(_ id: MemberID) -> LogIndex { status.progress[id]?.match ?? .zero }
        guard healthy.count * 2 > voters.count, status.basic.transferee == .none,
            let target = willing.max(by: { match($0) < match($1) })
        else { return }
        context.log(
            .warn, "transferring leadership: this member is much slower than a quorum of the others",
            [
                "local-member-id": "\(context.localID)", "local-member-name": context.configuration.name,
                "cause": cause.rawValue, "transferee-member-id": "\(target)",
            ])
        context.metrics.slowLeaderTransfers += 1
        health.slowness.transferred(at: context.now)
        context.node.transferLeadership(to: target)
    }

    func addHealth(to metrics: inout MemberStatistics) {
        metrics.diskStall = max(logPart.stall, backendPart.stall)
        metrics.diskBacklogBytes = context.node.backlogBytes + backendBacklogBytes + entries.waitingBytes
        metrics.refusesForDisk = health.backlog.refusesClients
        metrics.isCommitStalled =
            context.hasLeader && health.commitWait.duration >= context.configuration.electionTimeout * 3
    }

    /// The driver reports how long an iteration took.
    package func worked(for duration: Duration) {
        health.slowness.worked(for: duration)
        // An entry that takes several iterations.
        if !entries.isEmpty { commits.schedule.applied(in: duration) }
    }
}
