import Checkers
import ClusterSimulation
import Foundation
import NIOCore
import TestSupport
import Testing

/// The simulation's clients on real servers, whose processes are killed and stopped, and whose networks and disks fail.
@Suite(.serialized) struct WorkloadFaultTests {
    enum Server {
        case martlet
        /// The control: what the clients expect of Martlet, etcd does, too.
        case etcd

        var program: ServerProgram? {
            let purpose = "the simulation's clients"
            return self == .martlet ? Programs.martlet(for: purpose) : Programs.etcd35(for: purpose)
        }
    }

    private static let servers: [Server] = FaultTests.isSoak ? [.martlet, .etcd] : [.martlet]
    private static let faults = FaultTests.isSoak ? Fault.allCases : [.leaderKilled, .leaderPaused, .leaderCutOff]

    @Test(arguments: servers) func processesAndNetworks(server: Server) async throws {
        guard let program = server.program else { return }
        try await FaultyCluster.with([program, program, program], FaultTests.arguments) { faulty in
            try await Clients.ofKeys(faulty.cluster, server).work { try await suffer(faulty) }
        }
    }

    @Test(.enabled(if: FaultTests.isSoak, "long form only"), arguments: servers)
    func permissions(server: Server) async throws {
        guard let program = server.program else { return }
        let arguments = FaultTests.arguments + ["--bcrypt-cost", "4"]
        try await FaultyCluster.with([program, program, program], arguments) { faulty in
            faulty.cluster.rootPassword = "root"
            let clients = Clients(faulty.cluster)
            clients.add("permitted puts", "refused puts") { Permissions($0, clients: 6) }
            try await clients.work { try await suffer(faulty) }
        }
    }

    /// Martlet waits for space; etcd ends, and is started again.
    @Test(.enabled(if: FaultTests.isSoak, "long form only"), arguments: servers)
    func fullDisk(server: Server) async throws {
        guard let program = server.program else { return }
        try await SmallFileSystem.with(for: "the simulation's clients on a full disk") { disk in
            try await ClusterUnderTest.with([program, program, program], arguments: FaultTests.arguments) {
                $0[0].dataDirectory = disk.directory + "/data"
            } _: { cluster in
                try await cluster.moveLeadership(to: 0)
                let victim = try #require(cluster.members[0].server)
                let clients = Clients.ofKeys(cluster, server)
                clients.add("leadership transfers", pause: .seconds(2)) { LeaderMoves($0) }
                try await clients.work {
                    try await cluster.wait("a write that finds no space") {
                        try disk.fill()
                        try? await cluster.put(
                            "large", String(repeating: "v", count: 500_000), at: 1, timeout: .seconds(1))
                        return victim.log.lowercased().contains("no space left")
                    }
                    try await Task.sleep(for: FaultTests.electionTimeout * 8)
                    try disk.free()
                    #expect(victim.isRunning || server == .etcd)
                    if !victim.isRunning { try await cluster.restart(0) }
                }
            }
        }
    }

    @Test(.enabled(if: FaultTests.isSoak, "long form only"), arguments: servers)
    func replacements(server: Server) async throws {
        guard let program = server.program else { return }
        try await ClusterUnderTest.with([program, program, program], arguments: FaultTests.arguments) { cluster in
            try await Clients.ofKeys(cluster, server).work(until: ["members removed": 4, "learners promoted": 1]) {
                Replacements($0, $1)
            }
        }
    }

    /// Without a control: etcd 3.5.1 has none of the later versions.
    @Test(.enabled(if: FaultTests.isSoak, "long form only")) func versionChanges() async throws {
        guard let program = Server.martlet.program else { return }
        try await ClusterUnderTest.with([program, program, program], arguments: FaultTests.arguments) { cluster in
            try await Clients.ofKeys(cluster, .martlet).work(until: ["downgrades to 3.5": 2, "upgrades to 3.7": 2]) {
                VersionChanges($0, $1)
            }
        }
    }

    private func suffer(_ faulty: FaultyCluster) async throws {
        for fault in Self.faults {
            try await Task.sleep(for: .seconds(1))
            guard let heal = try await faulty.inflict(fault) else { continue }
            try await Task.sleep(for: FaultTests.electionTimeout * 4)
            try await heal()
            try await faulty.waitUntilWhole()
        }
    }
}

/// The workloads of one cluster.
private final class Clients: @unchecked Sendable {
    // SAFETY: once they work, the workloads are used by `host.perform` alone.
    private let cluster: ClusterUnderTest
    private let host: ServerClients
    private var workloads: [any Workload] = []
    /// The names of counts that have to increase after the faults.
    private var progress: [String] = []

    init(_ cluster: ClusterUnderTest) {
        self.cluster = cluster
        host = ServerClients(cluster)
    }

    static func ofKeys(_ cluster: ClusterUnderTest, _ server: WorkloadFaultTests.Server) -> Clients {
        let clients = Clients(cluster)
        clients.add("register responses") { Registers($0, clients: 5) }
        clients.add("transfers") { Bank($0, clients: 3) }
        clients.add("appends") { AppendLists($0, clients: 3) }
        clients.add("locks taken") { Locks($0, clients: 4) }
        // etcd 3.5.1 sends requested progress notifications ahead of events.
        clients.add("events") { Watches($0, clients: 6, requestsProgress: server == .martlet) }
        return clients
    }

    func add(_ counts: String..., pause: Duration = .milliseconds(20), _ make: (ClientGroup) -> any Workload) {
        workloads.append(make(ClientGroup(host, seed: UInt64(workloads.count + 1), pause: pause)))
        progress += counts
    }

    /// Lets the clients work during and after the faults, and judges their responses.
    func work(during faults: () async throws -> Void) async throws {
        do {
            try await forEach { $0.start() }
            try await faults()
            let before = try await counts()
            for name in progress {
                try await cluster.wait("\(name) after the faults", atMost: .seconds(60)) {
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
        try await cluster.wait(what, atMost: .seconds(60)) {
            try await host.perform { [self] in workloads.allSatisfy(\.isIdle) }
        }
    }

    private func counts() async throws -> [String: Int] {
        try await host.perform { [self] in workloads.reduce(into: [:]) { $0.merge($1.counts, uniquingKeysWith: +) } }
    }
}
