import Base
import ClusterSimulation
import MartletMemberCore
import MartletMemberRuntime
import Platform
import PlatformSim
import Simulation
import Testing

/// How soon a cluster has a leader after a start, and serves clients.
@Suite struct FirstElectionTests {
    private func time(_ cluster: SimulatedCluster, until condition: (SimulatedCluster) -> Bool) throws -> Duration {
        let start = cluster.clock.now()
        #expect(try cluster.run(until: condition))
        return cluster.clock.now() - start
    }

    @Test(arguments: 1...5 as ClosedRange<UInt64>) func soonAfterEachStart(seed: UInt64) throws {
        let cluster = try SimulatedCluster(3, seed: seed) { _ in }
        let areReady = { (cluster: SimulatedCluster) in cluster.members.allSatisfy { $0?.isReady ?? false } }
        #expect(try time(cluster, until: areReady) < .milliseconds(500), "seed \(seed)")
        for i in 0..<3 { cluster.crash(i, .loseUnsynced) }
        for i in 0..<3 { try cluster.restart(i) }
        #expect(try time(cluster, until: areReady) < .milliseconds(500), "seed \(seed)")
    }

    /// Its version is not known, so the others cannot be published yet.
    @Test func anAbsentFounderDelaysNoClients() throws {
        let cluster = try SimulatedCluster(3, seed: 1) { _ in }
        cluster.crash(2, .loseUnsynced)
        let passed = try time(cluster) { $0[0].isReady && $0[1].isReady }
        #expect(passed < .seconds(1), "\(passed)")
    }

    /// A member that comes back does not depose the leader.
    @Test func aLeaderStays() throws {
        let cluster = try SimulatedCluster(3, seed: 1) { _ in }
        #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
        let leader = try #require(cluster.leader)
        let term = cluster[leader].core.term
        for i in 0..<3 where i != leader {
            cluster.crash(i, .loseUnsynced)
            try cluster.restart(i)
            _ = try cluster.run(upTo: .seconds(3)) { _ in false }
        }
        #expect(cluster.leader == leader && cluster[leader].core.term == term)
    }
}
