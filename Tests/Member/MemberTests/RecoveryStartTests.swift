import Base
import ClusterSimulation
import Foundation
import MartletMemberCore
import MartletMemberRuntime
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

    /// As in a copy of a running member's directory that has taken the log first.
    @Test(arguments: [1, 3]) func aLogThatIsOlderThanTheBackendIsContinuedBesideOtherVoters(members: Int) throws {
        let cluster = try SimulatedCluster(members)
        #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
        let copied = (try #require(cluster.leader) + 1) % members
        let disk = try #require(cluster[copied].disk as? SimDisk)
        let log = "data/member/wal/" + (try #require(try disk.list("data/member/wal").first { $0.hasSuffix(".wal") }))
        let older = try disk.contents(of: log)
        for n in 1...5 { try put("k\(n)", "v", at: copied, cluster) }
        for i in 0..<members { try cluster.stop(i) }
        try disk.install(older, at: log)
        guard members > 1 else {
            #expect(throws: MemberError.self) { try cluster.restart(copied) }
            return
        }
        for round in 0..<2 {
            for i in 0..<members { try cluster.restart(i) }
            #expect(cluster[copied].openingLines.contains { $0.message.hasPrefix("the log is older") } == (round == 0))
            #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
            try put("later \(round)", "v", at: copied, cluster)
            #expect(try KV.pairs(try ask(try KV.all(), at: copied, cluster).get()).count == 6 + round)
            for i in 0..<members { cluster.crash(i, .loseUnsynced) }
        }
    }

    @Test(arguments: [true, false]) func membersCompareTheirDataOnContact(areMartlets: Bool) throws {
        let cluster = try SimulatedCluster(3)
        #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
        let odd = (try #require(cluster.leader) + 1) % 3
        try put("k", "v", at: odd, cluster)
        try cluster.stop(odd)
        try cluster.alter(odd)
        try cluster.restart(odd)
        for i in 0..<3 {
            for peer in 0..<3 where peer != i {
                cluster[i].receive(.activity(of: cluster.id(peer), since: cluster.clock.now()))
                cluster[i].receive(.program(of: cluster.id(peer), isMartlet: areMartlets))
            }
        }
        _ = try cluster.run(upTo: .seconds(5)) { _ in false }
        #expect((0..<3).filter { cluster[$0].core.quarantine != nil } == (areMartlets ? [odd] : []))
    }
}
