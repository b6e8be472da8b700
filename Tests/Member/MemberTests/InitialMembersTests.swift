import ClusterSimulation
import MartletEtcdProto
import MartletMemberCore
import MartletMemberRuntime
import PlatformSim
import Simulation
import SwiftProtobuf
import Testing

/// A cluster that is being founded, in virtual time.
@Suite struct InitialMembersTests {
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

    /// etcd's Go client takes the list for its endpoints, also an empty one, and then has nobody to ask again.
    @Test(arguments: [false, true]) func aMemberThatServesListsItsClientURLs(isLinearizable: Bool) throws {
        let cluster = try SimulatedCluster(3)
        cluster.crash(2, .loseUnsynced)
        for i in 0...1 {
            cluster.crash(i, .loseUnsynced)
            cluster.configure(i) { $0.clientURLs = ["http://m\(i + 1):2379"] }
            try cluster.restart(i)
        }
        func urls(at i: Int) throws -> [String: [String]] {
            let answer = try ask(.memberList(linearizable: isLinearizable), at: i, cluster).get()
            let members = try Etcdserverpb_MemberListResponse(serializedBytes: answer).members
            return Dictionary(uniqueKeysWithValues: members.map { ($0.name, $0.clientUrls) })
        }
        for i in 0...1 { #expect(try urls(at: i)["m\(i + 1)"] == ["http://m\(i + 1):2379"]) }
        // Neither waits for the absent member before it publishes itself.
        try cluster.pass(.milliseconds(500))
        #expect(try urls(at: 0) == ["m1": ["http://m1:2379"], "m2": ["http://m2:2379"], "m3": []])
    }

    /// As large as the database each, and of no use to anybody.
    @Test func databasesThatWereNotFinishedAreRemoved() throws {
        let disk = SimDisk()
        for name in ["tmp1234", "db.tmp.1234", "notes"] { try disk.install([1], at: "data/member/snap/\(name)") }
        let member = try SimulatedMember(on: disk, clock: ManualClock())
        #expect(member.run { $0.isReady })
        #expect(try disk.list("data/member/snap") == ["db", "notes"])
        try member.stop()
        // As a rename on SMB can leave the directory.
        try disk.rename("data/member/snap/db", to: "data/member/snap/db.tmp.0")
        _ = try? SimulatedMember(on: disk, clock: ManualClock())
        #expect(try disk.exists("data/member/snap/db.tmp.0"))
    }
}
