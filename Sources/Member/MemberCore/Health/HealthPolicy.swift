internal import Base
internal import Platform
internal import RaftCore

/// What a member does about its own sickness: it refuses clients, and hands over its leadership. Either needs proof
/// that a quorum of the others does better, so members that share a fault do neither. A pure state machine, fed once a
/// tick: docs/operating/degraded-members.md.
struct HealthPolicy {
    /// How far the log or the backend is behind.
    struct Backlog {
        /// Since its current write began.
        var stall: Duration
        /// Of its bound in memory; 1 or more at the bound.
        var share: Double
    }

    /// What the member measures of itself.
    struct Symptoms {
        var log: Backlog
        var backend: Backlog
        /// How long committed entries wait to be applied.
        var applyLag: Duration
        /// How long entries have waited for a quorum without any being committed.
        var standstill: Duration
        var isDiskFull: Bool
        /// The mean wait for the processor, while the member is starved.
        var starvation: Duration?

        /// At its bound the log holds up the entries that are applied, also if no single write is long.
        var logDelay: Duration { log.share >= 1 ? max(log.stall, applyLag) : log.stall }
    }

    /// What the member knows of the others.
    struct Evidence {
        /// How long a quorum takes to store an entry; nil unless one has stored entries that this member's log lacks.
        var quorumWrite: Duration?
        /// Whether the disks of a quorum of the others keep up, as the leader sees it; false without one.
        var quorumKeepsUp: Bool
    }

    /// A voter that responds to this leader.
    struct Follower {
        var id: MemberID
        /// The last entry that it has acknowledged.
        var match: LogIndex
        var awaitsSnapshot: Bool
        var report: HealthReport
    }

    enum Cause: String {
        case log = "its log hangs"
        case snapshot = "its disk hangs, and the quorum waits for a snapshot from it"
        case disk = "its disk is full or stalled"
        case processor = "it waits for the processor"
    }

    /// How many times quicker the others must be.
    private static let ratio: Int = 4
    /// How long a member declines leadership after it has given it up; it doubles with each further time.
    private static let rest: Duration = .seconds(60)
    private static let doublings: Int = 5

    private let electionTimeout: Duration
    /// The member sends its clients to the others.
    private(set) var refusesClients: Bool = false
    private var strainedUntil: Instant = Instant(nanoseconds: 0)
    private var fullSince: Instant?
    /// Whether the disk has been full for so long that the others would have reported the same.
    private var staysFull: Bool = false
    private var lastTransfer: (time: Instant, factor: Int)?

    init(electionTimeout: Duration) { self.electionTimeout = electionTimeout }

    /// Whether the disk has lately been behind.
    func isStrained(at now: Instant) -> Bool { now < strainedUntil }

    /// Keeps a load that slows each leader from moving the leadership round.
    func declinesLeadership(at now: Instant) -> Bool {
        lastTransfer.map { now - $0.time < Self.rest * $0.factor } ?? false
    }

    private func isLogOutrun(_ own: Symptoms, _ others: Evidence) -> Bool {
        others.quorumWrite.map { $0 * Self.ratio <= own.logDelay } ?? false
    }

    // MARK: Clients

    mutating func update(_ own: Symptoms, _ others: Evidence, at now: Instant) {
        let stall = max(own.log.stall, own.backend.stall)
        let share = max(own.log.share, own.backend.share)
        // Early and for long: disks under the same load do not stall at the same moment.
        if stall >= electionTimeout / 2 || share >= 0.25 { strainedUntil = now + electionTimeout * 10 }
        fullSince = own.isDiskFull ? fullSince ?? now : nil
        staysFull = fullSince.map { now - $0 >= electionTimeout } ?? false
        // Changes that wait for the log count in the backend's share, too. A leader that is etcd stops sending long
        // before the bound, and reports no strain: the acknowledgements must agree.
        let isLogBehind: Bool =
            isBehind(own.log, share: share, own) || own.log.stall >= electionTimeout && own.applyLag >= electionTimeout
        let mustRefuse: Bool =
            isLogBehind && isLogOutrun(own, others) || isBehind(own.backend, share: own.backend.share, own)
        let hasRecovered: Bool = own.applyLag < electionTimeout / 2 && share < 0.5
        refusesClients = mustRefuse && others.quorumKeepsUp || refusesClients && !hasRecovered
    }

    /// With a write that hangs it is so before the bound, so that the requests under way are still applied.
    private func isBehind(_ part: Backlog, share: Double, _ own: Symptoms) -> Bool {
        part.stall >= electionTimeout && share >= 0.75 || part.share >= 1 && own.applyLag >= electionTimeout
    }

    // MARK: Leadership

    /// The member to which a leader hands over now, if any.
    /// - Parameter voters: their number, with the leader.
    mutating func handOver(
        _ own: Symptoms, _ others: Evidence, to followers: [Follower], voters: Int, at now: Instant
    ) -> (target: MemberID, cause: Cause)? {
        // A transfer that fails holds up changes for an election timeout, so the next one waits longer each time.
        if let lastTransfer, now - lastTransfer.time < electionTimeout * 2 * lastTransfer.factor { return nil }
        let isSnapshotDue: Bool = followers.contains(where: \.awaitsSnapshot)
        for cause: Cause in [.log, .snapshot, .disk, .processor] where cause != .snapshot || isSnapshotDue {
            let better: [Follower] = followers.filter { doesBetter($0.report, in: cause, own, others) }
            let able: [Follower] = better.filter { !$0.awaitsSnapshot }
            let willing: [Follower] = able.filter { !$0.report.declinesLeadership }
            // A sick disk stops the cluster in the end, so then any of them is better than none.
            let candidates: [Follower] = willing.isEmpty && cause != .processor ? able : willing
            let best: Follower? = candidates.max { ($0.match, $0.report.priority) < ($1.match, $1.report.priority) }
            guard better.count * 2 > voters, let target = best else { continue }
            let isRepeated: Bool = lastTransfer.map { now - $0.time < Self.rest * (2 << Self.doublings) } ?? false
            lastTransfer = (now, isRepeated ? min((lastTransfer?.factor ?? 1) * 2, 1 << Self.doublings) : 1)
            return (target.id, cause)
        }
        return nil
    }

    /// Whether the leader has this trouble, and a follower has not.
    private func doesBetter(_ report: HealthReport, in cause: Cause, _ own: Symptoms, _ others: Evidence) -> Bool {
        let delay: Duration = report.delay * Self.ratio
        switch cause {
        case .log: return own.logDelay >= electionTimeout && isLogOutrun(own, others) && delay <= own.logDelay
        // Nothing is acknowledged then. etcd reports nothing, but answers no heartbeat while its disk hangs.
        case .snapshot:
            let stall: Duration = max(own.log.stall, own.backend.stall)
            return min(stall, own.standstill) >= electionTimeout && !report.isStalled && delay <= stall
        // etcd reports nothing, but it exits when its disk is full.
        case .disk:
            return (staysFull || refusesClients) && !report.isDiskFull && !report.isStrained
                && delay <= electionTimeout
        case .processor:
            guard let starvation = own.starvation else { return false }
            return report.isMeasured && !report.isDiskFull && !report.isStrained && delay <= starvation
        }
    }
}
