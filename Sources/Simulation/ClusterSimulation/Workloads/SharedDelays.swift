internal import Base
internal import Checkers
internal import MartletEtcdProto
internal import MartletMemberCore
internal import Platform
internal import Simulation

/// A workload that slows down the disks or the links of a quorum, or of all members, at the same time. The seed chooses
/// a delay between a tenth of an election timeout and three timeouts. In some runs the leader is killed during the
/// delay.
///
/// A slow member may refuse clients only if a quorum of the others is faster, so here no member may refuse them. Slow
/// disks alone must neither depose a leader nor prevent an election. ``SimulationRun`` also compares the number of
/// completed puts with a second run, in which slow members never refuse clients or give up the leadership.
final class SharedDelays: Workload {
    private enum Kind: CaseIterable { case syncs, pauses, links, syncsAndLinks }

    private static let progress: String = "puts under a delay"
    /// The workload's timing, in election timeouts. The disks or links become slow after `onset`, and stay slow for
    /// `duration`. A put must still succeed when they have been slow for `settling`.
    private static let onset: Int = 4
    private static let duration: Int = 40
    private static let settling: Int = 24

    let group: ClientGroup
    private let world: World
    private let configuration: MemberConfiguration
    private let kind: Kind
    /// The length of one slow sync, disk pause or round trip.
    private let delay: Duration
    private let killsLeader: Bool
    private var slow: [Int] = []
    private var began: (time: Instant, term: Term)?
    private var lastPut: Instant?

    init(_ group: ClientGroup, _ world: World) {
        self.group = group
        self.world = world
        configuration = world.cluster.configuration(of: 0)
        kind = Kind.allCases[group.random.next(below: Kind.allCases.count)]
        delay = configuration.electionTimeout * (1 + group.random.next(below: 30)) / 10
        killsLeader = group.random.chance(1, in: 2)
    }

    /// Returns a violation if a run completed fewer than 90 % as many puts as its `control` run. In the control run,
    /// slow members never refuse clients or give up the leadership.
    static func compare(_ counts: [String: Int], with control: [String: Int]) -> Violation? {
        let own: Int = counts[progress, default: 0]
        let other: Int = control[progress, default: 0]
        guard own * 10 < other * 9 else { return nil }
        return Violation("the health policy does no harm", "\(own) puts succeed with it, \(other) without")
    }

    private var timeout: Duration { configuration.electionTimeout }
    private var term: Term { world.cluster.members.compactMap { $0?.core.term }.max() ?? .zero }
    private var summary: String { "\(kind) of \(delay) at \(slow)\(killsLeader ? ", the leader killed" : "")" }

    func start() {
        put(round: 0)
        group.wait(timeout * Self.onset) { [unowned self] in begin() }
    }

    private func put(round: Int) {
        guard !group.isStopped else { return }
        // Use a value large enough that the bytes waiting for the WAL's disk reach their limit, in runs with a low
        // limit.
        let body: ClientRequest.Body = Requests.put("delayed", String(repeating: "v", count: 2_000))
        group.call(body, at: world.members[round % world.members.count], timeout: configuration.requestTimeout) {
            [unowned self] result in
            guard began != nil else { return }
            switch result {
            case .success:
                group.count(Self.progress)
                lastPut = world.now
            case .failure(.refused(.retryElsewhere)) where slow.count == world.memberCount:
                throw Violation("only a member that is worse off refuses clients", summary)
            case .failure: break
            }
        }
        group.wait(timeout / 5) { [unowned self] in put(round: round + 1) }
    }

    private func begin() {
        guard !group.isStopped else { return }
        let spared: Int? = group.random.chance(1, in: 3) ? group.anyMember() : nil
        slow = world.members.filter { $0 != spared }
        began = (world.now, term)
        world.log.note("the delay begins: \(summary)")
        if kind == .pauses { pause() } else { setDelay(delay) }
        group.wait(timeout * 4) { [unowned self] in
            if killsLeader, let leader = world.leader { world.kill(leader) }
        }
        group.wait(timeout * Self.duration) { [unowned self] in try end() }
    }

    private func setDelay(_ delay: Duration?) {
        for i in slow {
            if kind != .links {
                world.machines[i].logLatency = delay.map { $0...($0 * 1.02) } ?? World.usualLogLatency
                world.machines[i].backendLatency = delay.map { $0...($0 * 1.02) } ?? World.usualBackendLatency
            }
            guard kind != .syncs else { continue }
            var link = SimulatedNetwork.Link()
            if let delay { link.latency = (delay / 2)...(delay * 0.51) }
            for other in world.members {
                world.network[from: i, to: other] = link
                world.network[from: other, to: i] = link
            }
        }
    }

    private func pause() {
        guard began != nil else { return }
        for i in slow { world.machines[i].stalled = [.log, .backend] }
        group.wait(delay) { [unowned self] in
            for i in slow { world.machines[i].stalled = [] }
            group.wait(timeout * 3) { [unowned self] in pause() }
        }
    }

    private func end() throws {
        guard let (since, formerTerm) = began.take() else { return }
        setDelay(nil)
        if kind == .syncs || kind == .pauses, !group.isStopped {
            if !killsLeader, term != formerTerm {
                throw Violation("slow disks depose no leader", "\(summary): term \(formerTerm), then \(term)")
            }
            // Require a new leader only where an election can succeed. As in etcd, a fast candidate times out while it
            // waits for a much slower voter. And without pre-vote both followers keep becoming candidates within one
            // sync.
            let canElect: Bool = configuration.preVote && (slow.count == world.memberCount || delay <= timeout * 1.3)
            if !killsLeader || canElect, lastPut ?? since < since + timeout * Self.settling {
                throw Violation("a cluster with slow disks goes on", summary)
            }
        }
        for i in world.members { try world.start(i) }
    }
}
