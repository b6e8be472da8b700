internal import Base
internal import Platform
internal import RaftCore

/// Tracks the progress of the WAL thread, and decides when raft's clock pauses for a slow write. See
/// docs/internals/consensus.md.
struct LogHealth {
    private var stalls: WALStallDetector
    /// The path of the WAL segment that was written last.
    private var file: String
    private var lastWork: Instant
    /// After a slow sync, a candidate's clock pauses until this time. That gives the other voters as long to sync their
    /// votes as this member needed.
    private var votesDue: Instant

    init(file: String, now: Instant) {
        assert(!file.isEmpty, "reports of a slow disk would name no file")
        self.file = file
        lastWork = now
        votesDue = now
        stalls = WALStallDetector(now: now)
    }

    mutating func handedOut(_ work: WALWork, at now: Instant) {
        stalls.handedOut(work.sequence, at: now)
        lastWork = now
    }

    /// Returns whether the WAL has been idle for so long that the commit index should be written without entries.
    func isQuiet(at now: Instant) -> Bool { now - lastWork >= MemberLimits.heldCommitIndexDuration }

    /// How long the WAL thread has been busy with its current work.
    func stall(at now: Instant) -> Duration { stalls.stall(at: now) }

    /// Updates the metrics with a write that the WAL thread has finished, and logs a slow sync.
    mutating func finished(_ completion: WALCompletion, _ context: MemberContext) {
        let took: Duration = stall(at: context.now)
        if took >= context.configuration.heartbeatInterval {
            votesDue = max(votesDue, context.now + min(took, context.configuration.requestTimeout))
        }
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

    /// Logs a write that hangs.
    mutating func reportStall(_ context: MemberContext) {
        guard let stall = stalls.report(at: context.now) else { return }
        context.log(
            .warn, "the disk does not finish a write and sync of the log",
            ["path": file, "stalled-for": "\(stall.inSeconds)s", "is-leader": "\(context.node.isLeader)"])
    }

    /// Returns whether raft's clock may advance. As in etcd, it pauses during a slow WAL write. The other members may
    /// be waiting for the same storage, so their silence means nothing. A leader keeps ticking if it hears from a
    /// quorum. It also ticks once the write has outlasted the request timeout, because it may be cut off and must then
    /// step down.
    func allowsTick(_ context: MemberContext) -> Bool {
        let isSlow: Bool = stall(at: context.now) >= context.configuration.heartbeatInterval
        guard isSlow || context.now < votesDue else { return true }
        let status: Status = context.node.status
        switch status.basic.softState.role {
        case .follower, .preCandidate: return !isSlow
        case .candidate: return context.configuration.has(.timeOutDuringOwnSync)
        case .leader:
            let voters: [MemberID] = status.configuration.voters.ids
            let limit: Int = context.configuration.electionTicks / 2
            if stall(at: context.now) >= context.configuration.requestTimeout { return true }
            return !isSlow || voters.count { (status.progress[$0]?.silentTicks ?? limit) < limit } * 2 > voters.count
        }
    }
}
