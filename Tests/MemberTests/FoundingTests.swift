import ClusterSimulation
import MartletMemberCore
import MartletMemberRuntime
import PlatformSim
import Simulation
import Testing

/// A cluster that is being founded, in virtual time.
@Suite struct FoundingTests {
    /// As long as a member has not said its version the cluster's is 3.0.0, which says nothing of the directories' age.
    @Test func membersRestartBeforeTheLastOneHasCome() throws {
        let cluster = try SimulatedCluster(3)
        cluster.crash(2, .loseUnsynced)
        let version = { (i: Int) in cluster[i].core.statistics().clusterVersion }
        #expect(try cluster.run { _ in version(0) == "3.0.0" && version(1) == "3.0.0" })
        for i in 0...1 {
            try cluster.stop(i)
            try cluster.restart(i)
        }
        for i in 0...1 { cluster.crash(i, .loseUnsynced) }
        for i in 0...1 { try cluster.restart(i) }
        #expect(try cluster.run { $0[0].isReady && $0[1].isReady })
        #expect(version(0) == "3.0.0")
        try cluster.restart(2)
        #expect(try cluster.run { _ in (0...2).allSatisfy { version($0) == "3.7.0" } })
    }

    /// As large as the database each, and of no use to anybody.
    @Test func databasesThatWereNotFinishedAreRemoved() throws {
        let disk = SimDisk()
        for name in ["tmp1234", "db.tmp.1234", "notes"] { try disk.install([1], at: "data/member/snap/\(name)") }
        let member = try SimulatedMember(on: disk, clock: ManualClock())
        #expect(member.run { $0.isReady })
        #expect(try disk.list("data/member/snap") == ["db", "notes"])
    }
}
