internal import Base
internal import Checkers
internal import MartletMemberCore
internal import Platform
internal import Simulation

/// A workload that checks the leadership transfers which `--leader-priority` causes. The members have random
/// priorities, and one may be at a remote site. Each transfer must go to a higher priority, must double the wait before
/// the next transfer between the same two members, and must fail no write unless it coincides with a fault.
final class Priorities: Workload {
    /// Identifies the leadership transfers from one process of a leader to one target member.
    private struct Pair: Hashable {
        var leader: Int
        var process: Int
        var target: Int
    }

    /// The time that members may need after a fault to elect a leader and to catch up.
    private static let settling: Duration = .seconds(2)
    /// The factor by which a required wait is shortened, because a member's clock may run 5 % fast.
    private static let tolerance: Double = 0.9

    let group: ClientGroup
    private let world: World
    private let timeout: Duration
    private var transfers: [Pair: (count: Int, last: Instant)] = [:]
    /// The send time of the newest write that each member has acknowledged.
    private var served: [Int: Instant] = [:]
    /// The start time of the last priority-driven leadership transfer, during which no write may fail. It is nil if the
    /// cluster was unhealthy at that time, or if another kind of transfer has followed.
    private var judged: Instant?

    init(_ group: ClientGroup, _ world: World, mayBeFar: Bool) {
        self.group = group
        self.world = world
        timeout = world.cluster.configuration(of: 0).electionTimeout
        if mayBeFar { world.farMember = (group.anyMember(), timeout * group.random.next(below: 4) / 20) }
    }

    func start() {
        world.resetLinks()
        world.onLine = { [unowned self] in try logged($1, at: $0) }
        probe()
    }

    private func probe() {
        guard !group.isStopped else { return }
        write()
        group.wait(timeout / 2) { [unowned self] in probe() }
    }

    private func write() {
        let sent: Instant = world.now
        let snapshots: Int = world.cluster.snapshotsSent
        for member in world.members {
            group.call(Requests.put("priority", "v"), at: member, timeout: .seconds(10)) { [unowned self] result in
                if case .success = result { served[member] = max(sent, served[member] ?? sent) }
                guard let judged, (judged + timeout / -2...judged + timeout).contains(sent), isCalm(before: judged)
                else { return }
                guard case .failure(let failure) = result else { return group.count("writes during a transfer") }
                // Excuse the failure if a snapshot was sent. Raft logs are so short here that a distant member may
                // receive its own write inside a snapshot, and then cannot answer the client.
                guard world.cluster.snapshotsSent == snapshots else { return }
                throw Violation(
                    "a transfer for priority fails no write", "at m\(member), \(sent - judged) after it: \(failure)")
            }
        }
    }

    private func isCalm(before time: Instant) -> Bool { world.calmSince.map { $0 + Self.settling <= time } ?? false }

    private func logged(_ line: LogLine, at leader: Int) throws {
        guard let id = line.fields.first(where: { $0.name == "transferee-member-id" })?.value else { return }
        judged = nil
        guard line.message.hasSuffix("--leader-priority"),
            let target = world.machines.indices.first(where: { "\(world.id(of: $0))" == id })
        else { return }
        group.count("transfers for priority")
        try checkBound(Pair(leader: leader, process: world.machines[leader].process, target: target))
        let isSound: Bool = world.members.allSatisfy { member in
            world.cluster.members[member]?.core.state == .serving
                && served[member].map { world.now - $0 <= timeout } == true
        }
        guard isSound, !group.isStopped else { return }
        judged = world.now
        // Send writes at doubling intervals, so that some coincide with each step of the transfer, whether the links
        // take microseconds or a large part of a second.
        for step in 0..<11 { group.wait(.microseconds(250 << step)) { [unowned self] in write() } }
    }

    private func checkBound(_ pair: Pair) throws {
        let own = world.cluster.configuration(of: pair.leader)
        let other = world.cluster.configuration(of: pair.target)
        let text: String = "from m\(pair.leader) to m\(pair.target)"
        guard other.leaderPriority > own.leaderPriority else { throw Violation("leadership moves upwards", text) }
        let first: Duration = own.electionTimeout * own.priorityWaitTimeouts * Self.tolerance
        var count: Int = 0
        // A leader doubles its wait before each repeated transfer, up to 128 times `first`. After twice that time it
        // may have forgotten its earlier transfers, so count them from zero again.
        if let former = transfers[pair], world.now - former.last < first * 256 {
            count = former.count
            group.count("transfers repeated")
            guard world.now - former.last >= first * (1 << min(count, 7)) else {
                throw Violation(
                    "each transfer for priority doubles the next wait",
                    "number \(count + 1) \(text) comes \(world.now - former.last) after the former one")
            }
        }
        transfers[pair] = (count + 1, world.now)
    }
}
