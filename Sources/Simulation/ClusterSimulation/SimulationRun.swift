internal import Base
package import Checkers
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletIntegrity
internal import MartletMVCC
internal import MartletMemberCore
internal import MartletMemberRuntime
internal import MartletMembership
internal import MartletWatch
package import Platform
package import Simulation

/// One run of a scenario with a seed. First the clients and the faults are active, then the cluster must recover, and
/// finally the responses that the clients got are checked. Start one with `SimulationRun.run`.
package final class SimulationRun {
    package struct Options {
        /// The faults to inject, by `PlannedFault.number`; nil for all planned faults.
        package var faults: Set<Int>?
        /// How long clients and faults are active, in virtual seconds; nil for the scenario's.
        package var seconds: Double?
        package var recordsEvents = false
        /// Receives each line of the trace.
        package var trace: ((String) -> Void)?
        /// Called after each virtual second in which clients and faults are active.
        package var progress: ((_ seconds: Int) -> Void)?
        /// A virtual time, and a callback that receives the run's outcome up to that time. Setting this does not affect
        /// the run or its determinism hash.
        package var interim: (time: Instant, receive: (Outcome) -> Void)?
        /// A bug to inject into the members. It has an effect only in `DEBUG` builds.
        package var bug: SeededBug?
        /// Whether a degraded member refuses clients and gives up its leadership. The `SharedDelays` workload is run a
        /// second time with this off, for comparison.
        var followsHealthPolicy: Bool = true

        package init() {}
    }

    package struct Outcome {
        package var hash: RunHash
        package var violation: Violation?
        /// The newest lines of the trace.
        package var tail: [String]
        /// The counts of the clients' operations and of the faults, by name.
        package var counts: [String: Int]
        package var virtualTime: Duration
        /// The events to draw in the run's SVG timeline.
        package var events: [(time: Instant, event: RunLog.Event)]
        package var members: Int
        /// The operations on single keys.
        package var history: [KeyOperation] = []
    }

    /// The timeout for each phase in which the run waits for the cluster: to elect its first leader, to recover, and to
    /// answer afterwards. It is long because a leader may wait 30 s before it sends a snapshot again.
    private static let healing: Duration = .seconds(60)

    private let world: World
    private let workloads: [any Workload]
    private let faults: Faults
    private let plan: [PlannedFault]
    private let seconds: Double
    private let progress: ((Int) -> Void)?

    package static func plan(_ scenario: Scenario, seed: UInt64, seconds: Double? = nil) -> [PlannedFault] {
        FaultPlan.make(
            scenario.faults, lengths: scenario.faultLength[0]...scenario.faultLength[1],
            seconds: seconds ?? scenario.seconds, seed: seed)
    }

    private init(_ scenario: Scenario, seed: UInt64, _ options: Options) throws {
        seconds = options.seconds ?? scenario.seconds
        progress = options.progress
        plan = Self.plan(scenario, seed: seed, seconds: seconds).filter { options.faults?.contains($0.number) ?? true }
        var watchLimits = WatchLimits()
        // Use small watch limits, so that even a short run has watchers that fall behind and event buffers that
        // overflow.
        watchLimits.logBytes = 20_000
        watchLimits.unsentBytes = 400
        watchLimits.responseBytes = 300
        watchLimits.fragmentBytes = 200
        options.bug?.inject(into: &watchLimits)
        world = try World(
            members: scenario.members, seed: seed, watchLimits: watchLimits, recordsEvents: options.recordsEvents,
            trace: options.trace
        ) {
            scenario.configure(&$0, seed: seed)
            options.bug?.inject(into: &$0)
            $0.followsHealthPolicy = options.followsHealthPolicy
        }
        workloads = scenario.makeWorkloads(world, seed: seed)
        faults = Faults(world)
    }

    /// Runs a scenario. The same arguments give the same outcome in every process and on every machine.
    package static func run(_ scenario: Scenario, seed: UInt64, _ options: Options = Options()) -> Outcome {
        let run: SimulationRun
        do { run = try SimulationRun(scenario, seed: seed, options) } catch {
            return Outcome(
                hash: RunHash(), violation: Violation("every start succeeds", "\(error)"), tail: [], counts: [:],
                virtualTime: .zero, events: [], members: scenario.members)
        }
        let start = run.world.now
        if let (time, receive) = options.interim {
            run.world.scheduler.schedule(at: max(time, start)) { [unowned run] in receive(run.outcome(since: start)) }
        }
        var violation: Violation?
        do { try run.run() } catch let found as Violation { violation = found } catch {
            violation = Violation("no call fails", "\(error)")
        }
        var outcome = run.outcome(since: start, violation)
        if violation == nil, scenario.workloads[.delays] != nil, options.followsHealthPolicy {
            var control = Options()
            control.seconds = options.seconds
            control.bug = options.bug
            control.followsHealthPolicy = false
            outcome.violation = SharedDelays.compare(
                outcome.counts, with: Self.run(scenario, seed: seed, control).counts)
        }
        return outcome
    }

    private func outcome(since start: Instant, _ violation: Violation? = nil) -> Outcome {
        var counts = faults.counts
        for workload in workloads { counts.merge(workload.counts, uniquingKeysWith: +) }
        counts["snapshots sent"] = world.cluster.snapshotsSent
        counts["databases fetched"] = world.cluster.databasesFetched
        return Outcome(
            hash: world.log.hash, violation: violation, tail: world.log.tail, counts: counts,
            virtualTime: world.now - start, events: world.log.events, members: world.memberCount,
            history: workloads.lazy.compactMap { $0 as? Registers }.first?.history ?? [])
    }

    private func run() throws {
        try wait("a new cluster elects a leader") { $0.leader != nil }
        for workload in workloads { workload.start() }
        faults.schedule(plan)
        let start = world.now
        for second in 0...Int(seconds) {
            let passed = min(Double(second + 1), seconds)
            try world.run(until: start + .nanoseconds(Int64(passed * 1e9)))
            progress?(second + 1)
        }
        try faults.heal()
        for workload in workloads { workload.group.stop() }
        try wait("clients get responses") { [workloads] _ in workloads.allSatisfy(\.isIdle) }
        try wait("the members come to the same state") { $0.hasSettled }
        // In a long run a slow watcher falls minutes behind. Let it catch up first, so that this time does not count
        // against the members.
        if let read = world.machines.compactMap({ $0.watches?.lastArrival }).max(), read > world.now {
            try world.run(until: read)
        }
        for workload in workloads { workload.readFinalState() }
        try wait("all members answer") { [workloads] _ in workloads.allSatisfy(\.isIdle) }
        try wait("the members come to the same state") { $0.hasSettled }
        try world.compareData()
        for workload in workloads { try workload.judge() }
    }

    private func wait(_ rule: String, until condition: (World) -> Bool) throws {
        let limit = world.now + Self.healing
        while !condition(world) {
            if world.now >= limit {
                let idle = workloads.filter { !$0.isIdle }.map { "\(type(of: $0))" }
                throw Violation(rule, "not within \(Self.healing): \(world.summary); waiting: \(idle)")
            }
            try world.run(until: world.now + .milliseconds(20))
        }
    }
}

// The checks of the state to which a healthy cluster converges.
extension World {
    /// Whether all members are running, there is a leader, and all have applied the same entries.
    fileprivate var hasSettled: Bool {
        let running = members.compactMap { cluster.members[$0] }
        guard running.count == members.count, leader != nil else { return false }
        let applied = Set(running.map { $0.core.statistics().appliedIndex })
        return applied.count == 1
            && running.allSatisfy { $0.core.committedIndex == applied.first && !$0.core.isCompacting }
    }

    fileprivate func compareData() throws {
        let answers = members.map { "\(cluster[$0].hash(at: 0, isForeign: false).answer)" }
        if Set(answers).count > 1 { throw Violation("all members hold the same data", "\(answers)") }
        let states = members.map { i in
            let applier = cluster[i].core.applier
            return "members \(applier.cluster.members), removed \(applier.cluster.removed), "
                + "version \(applier.cluster.version?.description ?? "none"), "
                + "leases \(applier.store.leaseRecords.map(\.id)), revision of users \(applier.auth.revision)"
        }
        if Set(states).count > 1 { throw Violation("all members hold the same data", states.joined(separator: "\n")) }
        if let quarantine = members.lazy.compactMap({ [cluster] in cluster[$0].core.quarantine }).first {
            throw Violation("all members hold the same data", "a member is in quarantine: \(quarantine)")
        }
    }

    fileprivate var summary: String {
        members.map { i in
            guard let member = cluster.members[i] else { return "m\(i) is down" }
            let state = member.core.isLeader ? "leads" : "follows"
            return "m\(i) \(state) in term \(member.core.term), applied \(member.core.statistics().appliedIndex) of "
                + "\(member.core.committedIndex)"
        }.joined(separator: ", ")
    }
}
