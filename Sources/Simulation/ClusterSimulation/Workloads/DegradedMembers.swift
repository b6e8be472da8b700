internal import Base
internal import Checkers
internal import MartletApply
internal import MartletBackend
internal import MartletEtcdProto
internal import MartletMemberCore
internal import Platform
internal import PlatformSim
internal import Simulation
internal import SwiftProtobuf

/// A workload that degrades one member at a time for up to two minutes, while a client at each member puts and reads at
/// a fixed rate. The healthy members must answer quickly. The degraded member must answer quickly or refuse at once,
/// and its memory must stay bounded.
package final class DegradedMembers: Workload {
    private enum Kind: CaseIterable {
        case slowSyncs, hangingDisk, hangingLog, hangingBackend, fullDataDisk, fullLog, starvation, freeze

        /// Whether only the member's disk is affected, so that the member still runs and has to answer.
        var concernsDisk: Bool { self != .starvation && self != .freeze }
    }

    /// Counts the calls at one member since the last periodic check.
    private struct Tally {
        var calls: Int = 0
        var bad: Int = 0
        var lastBad: String = ""
    }

    /// The two limits on the bytes that may wait for the WAL's disk; each run uses one. This workload reaches the first
    /// limit in seconds, and never reaches the second.
    static let backlogBounds: [Int] = [200_000, MemberConfiguration().logBacklogBytes]
    /// The store's quota in bytes. A member that fails to compact its history reaches it in half a minute.
    static let quota: Int64 = 2 << 20
    private static let value: String = String(repeating: "v", count: 4_000)
    private static let interval: Duration = .milliseconds(200)
    private static let quick: Duration = .milliseconds(100)
    /// The time after a member degrades in which calls are not checked, to allow for an election or a leadership
    /// transfer.
    private static let grace: Duration = .seconds(4)
    private static let checkInterval: Duration = .seconds(10)

    package let group: ClientGroup
    private let world: World
    private var sick: (member: Int, kind: Kind, since: Instant)?
    private var tallies: [Tally]
    private var revision: Int64 = 0

    package init(_ group: ClientGroup, _ world: World) {
        self.group = group
        self.world = world
        tallies = Array(repeating: Tally(), count: world.memberCount)
    }

    package func start() {
        probe(round: 0)
        group.wait(.seconds(2)) { [unowned self] in degradeMember() }
    }

    // MARK: Clients

    private func probe(round: Int) {
        guard !group.isStopped else { return }
        for member in world.members {
            call(Requests.put("probe/\(member)", Self.value), at: member)
            call(Requests.range("probe/none"), at: member)
        }
        if round % 10 == 9, revision > 0 { group.compact(revision) { _ in } }
        group.wait(Self.interval) { [unowned self] in probe(round: round + 1) }
    }

    private func call(_ body: ClientRequest.Body, at member: Int) {
        let start: Instant = world.now
        group.call(body, at: member, timeout: .seconds(1)) { [unowned self] result in
            // Learn the revision to compact from reads, not from puts. A paused member's queued puts may fill the
            // quota, and then no put succeeds.
            if case .range = body, case .success(let bytes) = result {
                revision = max(revision, try Requests.decoded(Etcdserverpb_RangeResponse.self, bytes).header.revision)
            }
            guard let sick, start >= sick.since + Self.grace, member != sick.member || sick.kind.concernsDisk else {
                return
            }
            tallies[member].calls += 1
            if world.now - start < Self.quick, isAcceptable(result, of: member, isSick: member == sick.member) {
                return
            }
            tallies[member].bad += 1
            tallies[member].lastBad = "\(result.map(\.count)) after \(world.now - start)"
        }
    }

    private func isAcceptable(_ result: CallResult, of member: Int, isSick: Bool) -> Bool {
        guard case .failure(let failure) = result else { return true }
        guard isSick, case .refused(let error) = failure, error == .diskStalled || error == .retryElsewhere else {
            return false
        }
        group.count("calls refused for the disk")
        return bound(of: member) == Self.backlogBounds[0] && !world.cluster[member].core.state.servesClients
    }

    private func bound(of member: Int) -> Int { world.cluster.configuration(of: member).logBacklogBytes }

    // MARK: Kinds of degradation

    private func degradeMember() {
        guard !group.isStopped else { return }
        let member: Int = (group.random.chance(1, in: 2) ? world.leader : nil) ?? group.anyMember()
        let kind: Kind = Kind.allCases[group.random.next(below: Kind.allCases.count)]
        sick = (member, kind, world.now)
        tallies = tallies.map { _ in Tally() }
        world.log.note("m\(member) falls sick: \(kind)")
        group.count("sicknesses")
        world.calmSince = nil
        switch kind {
        case .slowSyncs:
            world.machines[member].logLatency = .milliseconds(300)...(.milliseconds(300))
            world.machines[member].backendLatency = .milliseconds(600)...(.milliseconds(600))
        case .hangingDisk: world.machines[member].stalled = [.log, .backend]
        case .hangingLog: world.machines[member].stalled = [.log]
        case .hangingBackend: world.machines[member].stalled = [.backend]
        case .fullDataDisk: world.fillDisk(member, at: "member/snap")
        case .fullLog: world.fillDisk(member, at: "member/wal")
        case .starvation: starve(member, since: world.now)
        case .freeze: world.machines[member].isPaused = true
        }
        group.wait(Self.grace) { [unowned self] in judge(intervals: 5 + group.random.next(below: 7)) }
    }

    private func starve(_ member: Int, since: Instant) {
        guard sick?.since == since else { return }
        world.machines[member].isPaused = true
        group.wait(.milliseconds(400)) { [unowned self] in
            world.resume(member)
            group.wait(.milliseconds(50)) { [unowned self] in starve(member, since: since) }
        }
    }

    private func judge(intervals: Int) {
        group.wait(Self.checkInterval) { [unowned self] in
            guard let sick else { return }
            let context: String = "m\(sick.member) has had \(sick.kind) for \(world.now - sick.since)"
            for (member, tally) in tallies.enumerated() where tally.bad * 10 > tally.calls && !group.isStopped {
                throw Violation(
                    "clients do not notice a sick member",
                    "\(context); \(tally.bad) of \(tally.calls) calls at m\(member) were bad: \(tally.lastBad)")
            }
            tallies = tallies.map { _ in Tally() }
            for member in world.members { try checkMemory(of: member, context) }
            if [.hangingDisk, .hangingLog].contains(sick.kind), !group.isStopped {
                group.call(.probe(linearizable: true), at: sick.member) {
                    if case .success = $0 { throw Violation("a ready member counts for a quorum", context) }
                }
            }
            if intervals > 1, !group.isStopped { return judge(intervals: intervals - 1) }
            try recover(sick.member)
        }
    }

    private func checkMemory(of member: Int, _ context: String) throws {
        let backend: BufferedBackend = world.cluster[member].core.applier.backend
        let held: Int = max(
            backend.liveBytes - backend.sizeInUse, world.cluster[member].core.statistics().diskBacklogBytes)
        guard held > 5 * bound(of: member) else { return }
        throw Violation("memory is bounded", "\(context); m\(member) holds \(held) bytes for its disk")
    }

    /// Ends a member's degradation, in half of the cases with a power loss, and checks that the member recovers.
    private func recover(_ member: Int) throws {
        sick = nil
        world.calmSince = world.now
        world.log.note("m\(member) recovers")
        if group.random.chance(1, in: 2) { world.crash(member, .loseUnsynced) }
        world.machines[member].stalled = []
        world.machines[member].logLatency = World.usualLogLatency
        world.machines[member].backendLatency = World.usualBackendLatency
        _ = world.cluster.healDisk(member)
        world.resume(member)
        try world.start(member)
        if world.cluster[member].openingLines.contains(where: { $0.message.hasPrefix("the log is older") }) {
            throw Violation("the backend is not ahead of the log", "m\(member) has found it so at its start")
        }
        // Wait before checking that the member serves clients again: its peers consider its disk slow for ten more
        // election timeouts.
        group.wait(.seconds(15)) { [unowned self] in
            guard world.cluster[member].core.state.servesClients else {
                throw Violation(
                    "a member recovers by itself", "m\(member): \(world.cluster[member].core.state.conditions)")
            }
            degradeMember()
        }
    }
}
