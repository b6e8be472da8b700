import Base
import ClusterSimulation
import Foundation
import MemberCore
import MemberRuntime
import Platform
import PlatformSim
import Simulation
import Testing

/// Starts on directories and with flags as operators leave them.
@Suite struct RecoveryStartTests {
    @Test(arguments: ["wal", "wal/", "wal//"], [false, true])
    func theLogsDirectoryIsTakenAsItIs(path: String, isMountPoint: Bool) throws {
        let disk = SimDisk()
        if isMountPoint { for directory in ["wal", "wal/lost+found"] { try disk.createDirectory(directory) } }
        var configuration = SimulatedMember.configuration()
        configuration.walDirectory = path
        for _ in 0..<2 {
            let member = try SimulatedMember(on: disk, clock: ManualClock(), configuration: configuration)
            #expect(member.run { $0.isReady })
            try member.stop()
        }
        #expect(try disk.exists("wal/lost+found") == isMountPoint)
        #expect(try disk.list("wal").count { $0.hasSuffix(".wal") } == 1)
    }

    /// The commit index in the log is older than the last acknowledged put.
    @Test(arguments: [1, 3]) func aForcedClusterKeepsWhatWasAcknowledged(members: Int) throws {
        let cluster = try SimulatedCluster(members)
        #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
        let leader = try #require(cluster.leader)
        cluster.configure(leader) { $0.forcesNewCluster = true }
        for n in 1...5 {
            try put("k\(n)", "v", at: leader, cluster)
            for i in 0..<members { cluster.crash(i, .loseUnsynced) }
            try cluster.restart(leader)
            #expect(try KV.pairs(try ask(try KV.all(), at: leader, cluster).get()).count == n)
        }
    }
}
