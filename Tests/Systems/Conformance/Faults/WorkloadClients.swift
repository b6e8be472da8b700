import ClusterSimulation
import TestSupport

/// The workloads of one cluster.
final class WorkloadClients: @unchecked Sendable {
    // SAFETY: once they work, the workloads are used by `host.perform` alone.
    private let cluster: ClusterUnderTest
    private let host: ServerClients
    private var workloads: [any Workload] = []
    /// The names of counts that have to increase after the faults.
    private var progress: [String] = []
    private let seed: UInt64

    init(_ cluster: ClusterUnderTest, seed: UInt64 = 0) {
        self.seed = seed
        self.cluster = cluster
        host = ServerClients(cluster)
    }

    static func ofKeys(
        _ cluster: ClusterUnderTest, _ server: WorkloadFaultTests.Server, seed: UInt64 = 0,
        pause: Duration = .milliseconds(20)
    ) -> WorkloadClients {
        let clients = WorkloadClients(cluster, seed: seed)
        clients.add("register responses", pause: pause) { Registers($0, clients: 5) }
        clients.add("transfers", pause: pause) { Bank($0, clients: 3) }
        clients.add("appends", pause: pause) { AppendLists($0, clients: 3) }
        clients.add("locks taken", pause: pause) { Locks($0, clients: 4) }
        // etcd 3.5.1 sends requested progress notifications ahead of events.
        clients.add("events", pause: pause) { Watches($0, clients: 6, requestsProgress: server == .martlet) }
        return clients
    }

    func add(_ counts: String..., pause: Duration = .milliseconds(20), _ make: (ClientGroup) -> any Workload) {
        workloads.append(make(ClientGroup(host, seed: seed * 100 + UInt64(workloads.count + 1), pause: pause)))
        progress += counts
    }

    /// The clients call only these members. Call it before they work.
    /// - Parameter roundTrip: between the members. The workloads' shortest timeouts assume that it takes no time.
    func use(_ members: [Int], roundTrip: Duration) {
        host.use(members.map { cluster.members[$0] })
        host.extraTimeout = roundTrip * 4
    }

    /// Lets the clients work during and after the faults, and judges their responses.
    func work(during faults: () async throws -> Void) async throws {
        do {
            try await forEach { $0.start() }
            try await faults()
            let before = try await counts()
            for name in progress {
                try await cluster.wait("\(name) after the faults") {
                    try await counts()[name, default: 0] > before[name, default: 0]
                }
            }
            try await forEach { $0.group.stop() }
            try await waitUntilIdle("the clients' last responses")
            try await forEach { $0.readFinalState() }
            try await waitUntilIdle("the final state at each member")
            try await forEach { try $0.judge() }
            let done = try await counts().map { "\($1) \($0)" }.sorted().joined(separator: ", ")
            print("the simulation's clients with \(cluster.members[0].program): \(done)")
        } catch {
            await host.close()
            throw error
        }
        await host.close()
    }

    /// Lets the clients work while an operator starts and stops members. Every 8 s a member is killed or paused.
    /// - Parameter goals: the counts at which the operator stops.
    func work(until goals: [String: Int], _ makeOperator: (ClientGroup, ServerMachines) -> any Workload) async throws {
        let machines = ServerMachines()
        let place = workloads.count
        add(pause: .milliseconds(500)) { makeOperator($0, machines) }
        try await work {
            let start = ContinuousClock.now
            var faults = 0
            try await cluster.wait("\(goals)", atMost: .seconds(300)) {
                try await machines.supervise(cluster, host)
                if ContinuousClock.now - start > .seconds(8) * (faults + 1) {
                    let victim = faults % cluster.members.count
                    if faults.isMultiple(of: 2) { await cluster.crash(victim) }
                    cluster.members[victim].server?.pause()
                    try await Task.sleep(for: FaultTests.electionTimeout * 3)
                    cluster.members[victim].server?.resume()
                    faults += 1
                }
                let counts = try await counts()
                return faults >= 2 && goals.allSatisfy { counts[$0, default: 0] >= $1 }
            }
            try await host.perform { [self] in workloads[place].group.stop() }
            try await cluster.wait("the operator's last response") {
                try await machines.supervise(cluster, host)
                return try await host.perform { [self] in workloads[place].isIdle }
            }
            try await machines.settle(cluster, host)
        }
    }

    private func forEach(_ body: @escaping @Sendable (any Workload) throws -> Void) async throws {
        try await host.perform { [self] in for workload in workloads { try body(workload) } }
    }

    private func waitUntilIdle(_ what: String) async throws {
        try await cluster.wait(what) {
            try await host.perform { [self] in workloads.allSatisfy(\.isIdle) }
        }
    }

    private func counts() async throws -> [String: Int] {
        try await host.perform { [self] in workloads.reduce(into: [:]) { $0.merge($1.counts, uniquingKeysWith: +) } }
    }
}
