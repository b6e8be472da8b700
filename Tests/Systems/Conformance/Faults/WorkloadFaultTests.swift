import Checkers
import ClusterSimulation
import Foundation
import NIOCore
import TestSupport
import Testing

/// The simulation's clients on real servers, whose processes are killed and stopped, and whose networks and disks fail.
@Suite(.serialized, .needsOwnProcess) struct WorkloadFaultTests {
    enum Server {
        case martlet
        /// The control: what the clients expect of Martlet, etcd does, too.
        case etcd

        var program: ServerProgram? {
            let purpose = "the simulation's clients"
            return self == .martlet ? Programs.martlet(for: purpose) : Programs.killableEtcd35(for: purpose)
        }
    }

    private static let servers: [Server] = FaultTests.isSoak ? [.martlet, .etcd] : [.martlet]
    private static let faults = FaultTests.isSoak ? Fault.allCases : [.leaderKilled, .leaderPaused, .leaderCutOff]

    @Test(arguments: servers) func processesAndNetworks(server: Server) async throws {
        guard let program = server.program else { return }
        try await FaultyCluster.with([program, program, program], FaultTests.arguments) { faulty in
            try await WorkloadClients.ofKeys(faulty.cluster, server).work { try await suffer(faulty) }
        }
    }

    @Test(.enabled(if: FaultTests.isSoak, "long form only"), arguments: servers)
    func permissions(server: Server) async throws {
        guard let program = server.program else { return }
        let arguments = FaultTests.arguments + ["--bcrypt-cost", "4"]
        try await FaultyCluster.with([program, program, program], arguments) { faulty in
            faulty.cluster.rootPassword = "root"
            let clients = WorkloadClients(faulty.cluster)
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
                let clients = WorkloadClients.ofKeys(cluster, server)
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
            try await WorkloadClients.ofKeys(cluster, server).work(until: [
                "members removed": 4, "learners promoted": 1,
            ]) {
                Replacements($0, $1)
            }
        }
    }

    /// Without a control: etcd 3.5.1 has none of the later versions.
    @Test(.enabled(if: FaultTests.isSoak, "long form only")) func versionChanges() async throws {
        guard let program = Server.martlet.program else { return }
        try await ClusterUnderTest.with([program, program, program], arguments: FaultTests.arguments) { cluster in
            try await WorkloadClients.ofKeys(cluster, .martlet).work(until: [
                "downgrades to 3.5": 2, "upgrades to 3.7": 2,
            ]) {
                VersionChanges($0, $1)
            }
        }
    }

    private func suffer(_ faulty: FaultyCluster) async throws {
        let isEtcd = faulty.cluster.members[0].program.name != "martlet"
        // A leader of etcd 3.5.1 that wakes up revokes the leases that were renewed at its successor.
        for fault in Self.faults where !(isEtcd && fault == .leaderPaused) {
            try await Task.sleep(for: .seconds(1))
            guard let heal = try await faulty.inflict(fault) else { continue }
            try await Task.sleep(for: FaultTests.electionTimeout * 4)
            try await heal()
            try await faulty.waitUntilWhole()
        }
    }
}
