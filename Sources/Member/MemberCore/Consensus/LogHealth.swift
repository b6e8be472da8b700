internal import Base
internal import Platform
internal import RaftCore

/// The progress of the WAL thread. A leader whose disk hangs gives up leadership: docs/internals/consensus.md.
struct LogHealth {
    private var stalls: WALStallDetector
    /// The segment that was written last.
    private var file: String
    private var lastWork: Instant

    init(file: String, now: Instant) {
        assert(!file.isEmpty, "reports of a slow disk would name no file")
        self.file = file
        lastWork = now
        stalls = WALStallDetector(now: now)
    }

    mutating func handedOut(_ work: WALWork, at now: Instant) {
        stalls.handedOut(work.sequence, at: now)
        lastWork = now
    }

    /// Whether no entries have come for so long that the commit index is written without them.
    func isQuiet(at now: Instant) -> Bool { now - lastWork >= MemberLimits.heldCommitIndexDuration }

    /// How long the WAL thread has been busy with its current work.
    func stall(at now: Instant) -> Duration { stalls.stall(at: now) }

    /// The WAL thread has finished work: counts it, and logs slow syncs.
    mutating func finished(_ completion: WALCompletion, _ context: MemberContext) {
        stalls.finished(through: completion.sequence, at: context.now)
        if !completion.file.isEmpty { file = completion.file }
        if let seconds = completion.syncSeconds, seconds >= WALStallDetector.slow.inSeconds {
            context.log(
                .warn, "slow fdatasync", ["path": file, "took": "\(seconds)s", "expected-duration": "1s"])
        }
        context.metrics.walBytes += UInt64(completion.bytes)
        context.metrics.walWrite.observe(completion.writeSeconds)
        if let seconds = completion.syncSeconds { context.metrics.walFsync.observe(seconds) }
    }

    /// Reports a log that hangs, and gives up leadership when that lasts.
    /// - Returns: whether raft's clock may advance.
    mutating func allowsTick(_ context: MemberContext) -> Bool {
        if let stall = stalls.report(at: context.now) {
            context.log(
                .warn, "the disk does not finish a write and sync of the log",
                ["path": file, "stalled-for": "\(stall.inSeconds)s", "is-leader": "\(context.node.isLeader)"])
        }
        let verdict = stalls.verdict(
            at: context.now, electionTimeout: context.configuration.electionTimeout,
            isLeader: context.node.isLeader,
            hasOtherVoters: context.node.configuration.voters.ids.contains { $0 != context.localID })
        switch verdict {
        case .goOn: return true
        case .handOver:
            handOver(context)
            // This leader sends heartbeats until another one is elected.
            return true
        case .stepDown:
            context.log(
                .warn, "stepping down: the log hangs, and nobody has taken over",
                ["path": file, "stalled-for": "\(stalled(context))s", "term": "\(context.node.term)"])
            context.node.stepDown()
            return false
        case .hold: return false
        }
    }

    /// Transfers leadership to the active voter with the longest log.
    private func handOver(_ context: MemberContext) {
        assert(context.node.isLeader, "only a leader has leadership to hand over")
        let status = context.node.status
        guard status.basic.transferee == .none else { return }
        let voters = context.node.configuration.voters.ids
        var best: (id: MemberID, match: LogIndex)?
        for id in status.progress.ids where id != context.localID && voters.contains(id) {
            guard let progress = status.progress[id], progress.recentActive else { continue }
            if best.map({ progress.match > $0.match }) ?? true { best = (id, progress.match) }
        }
        guard let best else { return }
        context.log(
            .warn, "handing leadership over: the log has hung for an election timeout",
            [
                "path": file, "stalled-for": "\(stalled(context))s", "term": "\(context.node.term)",
                "transferee-member-id": "\(best.id)",
            ])
        context.node.transferLeadership(to: best.id)
    }

    private func stalled(_ context: MemberContext) -> Double { stalls.stall(at: context.now).inSeconds }
}
