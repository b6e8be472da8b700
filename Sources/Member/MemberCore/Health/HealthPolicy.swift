internal import Base
internal import Platform
internal import RaftCore

/// Decides when a degraded member refuses clients and when it transfers its leadership. Both actions need evidence that
/// a quorum of the others is healthier, so members that share a fault take neither. This is a pure state machine that
/// the member updates once a tick; see docs/operating/degraded-members.md.
struct HealthPolicy {
    /// A measure of how far the WAL or the backend is behind.
    struct Backlog {
        /// The time for which the current disk write has been running.
        var stall: Duration
        /// The unwritten data as a fraction of their memory limit. At 1 or more the limit is reached.
        var share: Double
    }

    /// The measurements that the member takes of itself.
    struct Symptoms {
        var log: Backlog
        var backend: Backlog
        /// How long committed entries wait to be applied.
        var applyLag: Duration
        /// How long entries have waited for a quorum without any being committed.
        var standstill: Duration
        var isDiskFull: Bool
        /// The mean wait for the CPU while the member is starved, and otherwise nil.
        var starvation: Duration?

        /// How long the WAL delays the member. When its unwritten entries reach their memory limit, it also delays
        /// applying, even if no single write is slow.
        var logDelay: Duration { log.share >= 1 ? max(log.stall, applyLag) : log.stall }
    }

    /// The member's evidence about the health of the other members.
    struct Evidence {
        /// How long a quorum takes to store an entry. It is nil unless a quorum has stored entries that this member's
        /// WAL lacks.
        var quorumWrite: Duration?
        /// Whether the disks of a quorum of the others keep up, according to the leader. It is false without a leader.
        var quorumKeepsUp: Bool
    }

    /// A voter that responds to this leader.
    struct Follower {
        var id: MemberID
        /// The index of the last entry that the follower has acknowledged.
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

    /// The factor by which the other members must be faster before this one gives up leadership or refuses clients.
    private static let ratio: Int = 4
    /// How long a member declines leadership after it has given it up. The time doubles with each further transfer.
    private static let rest: Duration = .seconds(60)
    private static let doublings: Int = 5

    private let electionTimeout: Duration
    /// Whether the member refuses its clients, so that they move to other members.
    private(set) var refusesClients: Bool = false
    private var strainedUntil: Instant = Instant(nanoseconds: 0)
    private var fullSince: Instant?
    /// Whether the disk has been full for so long that the other members would have reported it if theirs were full
    /// too.
    private var staysFull: Bool = false
    private var lastTransfer: (time: Instant, factor: Int)?

    init(electionTimeout: Duration) { self.electionTimeout = electionTimeout }

    /// Returns whether the disk has recently been slow, or has let unwritten data pile up.
    func isStrained(at now: Instant) -> Bool { now < strainedUntil }

    /// Returns whether the member has recently given up leadership and does not want it back. This keeps a load that
    /// slows every leader from passing leadership in a circle.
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
        // A slow disk is reported to the leader early and for a long time, because disks under the same load do not
        // stall at the same moment.
        if stall >= electionTimeout / 2 || share >= 0.25 { strainedUntil = now + electionTimeout * 10 }
        fullSince = own.isDiskFull ? fullSince ?? now : nil
        staysFull = fullSince.map { now - $0 >= electionTimeout } ?? false
        // `share` includes the backend's backlog, because changes that wait for the WAL pile up there too. An etcd
        // leader stops sending long before the memory limit, and reports no slow disks. So only the quorum's
        // acknowledgements can confirm that the others are faster.
        let isLogBehind: Bool =
            isBehind(own.log, share: share, own) || own.log.stall >= electionTimeout && own.applyLag >= electionTimeout
        let mustRefuse: Bool =
            isLogBehind && isLogOutrun(own, others) || isBehind(own.backend, share: own.backend.share, own)
        let hasRecovered: Bool = own.applyLag < electionTimeout / 2 && share < 0.5
        refusesClients = mustRefuse && others.quorumKeepsUp || refusesClients && !hasRecovered
    }

    /// Returns whether the WAL or the backend is too far behind to serve clients. If a write hangs, this is true before
    /// the unwritten data reach their memory limit. That leaves room to apply the requests in flight.
    private func isBehind(_ part: Backlog, share: Double, _ own: Symptoms) -> Bool {
        part.stall >= electionTimeout && share >= 0.75 || part.share >= 1 && own.applyLag >= electionTimeout
    }

    // MARK: Leadership

    /// Returns the member to which the leader should transfer leadership now, if any, and the reason.
    /// - Parameter voters: The number of voters, including the leader.
    mutating func handOver(
        _ own: Symptoms, _ others: Evidence, to followers: [Follower], voters: Int, at now: Instant
    ) -> (target: MemberID, cause: Cause)? {
        // A failed transfer blocks writes for an election timeout, so each further attempt waits longer.
        if let lastTransfer, now - lastTransfer.time < electionTimeout * 2 * lastTransfer.factor { return nil }
        let isSnapshotDue: Bool = followers.contains(where: \.awaitsSnapshot)
        for cause: Cause in [.log, .snapshot, .disk, .processor] where cause != .snapshot || isSnapshotDue {
            let better: [Follower] = followers.filter { doesBetter($0.report, in: cause, own, others) }
            let able: [Follower] = better.filter { !$0.awaitsSnapshot }
            let willing: [Follower] = able.filter { !$0.report.declinesLeadership }
            // A leader with a degraded disk eventually stops the cluster. In that case even a follower that declines
            // leadership is a better choice than none.
            let candidates: [Follower] = willing.isEmpty && cause != .processor ? able : willing
            let best: Follower? = candidates.max { ($0.match, $0.report.priority) < ($1.match, $1.report.priority) }
            guard better.count * 2 > voters, let target = best else { continue }
            let isRepeated: Bool = lastTransfer.map { now - $0.time < Self.rest * (2 << Self.doublings) } ?? false
            lastTransfer = (now, isRepeated ? min((lastTransfer?.factor ?? 1) * 2, 1 << Self.doublings) : 1)
            return (target.id, cause)
        }
        return nil
    }

    /// Returns whether the leader has the problem `cause` and the follower that sent `report` does not.
    private func doesBetter(_ report: HealthReport, in cause: Cause, _ own: Symptoms, _ others: Evidence) -> Bool {
        let delay: Duration = report.delay * Self.ratio
        switch cause {
        case .log: return own.logDelay >= electionTimeout && isLogOutrun(own, others) && delay <= own.logDelay
        // While the quorum waits for a snapshot it acknowledges no entries, so only a follower's health report shows
        // whether it is faster. etcd sends no report, but it answers no heartbeat while its disk hangs.
        case .snapshot:
            let stall: Duration = max(own.log.stall, own.backend.stall)
            return min(stall, own.standstill) >= electionTimeout && !report.isStalled && delay <= stall
        // An etcd member reports nothing, but it exits when its disk is full, so one that responds has space.
        case .disk:
            return (staysFull || refusesClients) && !report.isDiskFull && !report.isStrained
                && delay <= electionTimeout
        case .processor:
            guard let starvation = own.starvation else { return false }
            return report.isMeasured && !report.isDiskFull && !report.isStrained && delay <= starvation
        }
    }
}
