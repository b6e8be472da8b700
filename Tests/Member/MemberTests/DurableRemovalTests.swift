import Base
import ClusterSimulation
import MartletApply
import MartletEtcdProto
import MartletMemberCore
import MartletMembership
import Platform
import PlatformSim
import RaftCore
import Simulation
import SwiftProtobuf
import Testing

/// One of two members is removed. The other one must never be left waiting for it.
@Suite struct DurableRemovalTests {
    private func started(_ count: Int) throws -> (SimulatedCluster, leader: Int) {
        let cluster = try SimulatedCluster(count) { $0.strictReconfigurationCheck = false }
        #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
        return (cluster, try #require(cluster.leader))
    }

    /// The removed member's process ends as soon as the member asks for that.
    private func run(_ cluster: SimulatedCluster, removing gone: Int, until condition: () -> Bool) throws -> Bool {
        try cluster.run { cluster in
            if cluster.members[gone]?.isRemoved == true { cluster.kill(gone) }
            return condition()
        }
    }

    /// The survivor loses its power after each number of steps, from before the proposal until after the answer.
    @Test(arguments: [true, false], [true, false])
    func theSurvivorServesAfterALossOfPower(removesLeader: Bool, asksSurvivor: Bool) throws {
        var answers = 0
        for steps in 0..<10 {
            let (cluster, leader) = try started(2)
            let (gone, survivor) = removesLeader ? (leader, 1 - leader) : (1 - leader, leader)
            let asked = cluster[asksSurvivor ? survivor : gone]
            asked.post([ClientRequest(callID: 9, body: .memberRemove(cluster.id(gone)))])
            for _ in 0..<steps { try cluster.step() }
            let isAnswered = (try? asked.responses[9]?.get()) != nil
            cluster.crash(survivor, .loseUnsynced)
            if isAnswered {
                answers += 1
                // The operator may now destroy the removed machine.
                cluster.kill(gone)
            }
            // A removed leader has the time to step down.
            let restart = cluster.clock.now() + .seconds(4)
            #expect(try run(cluster, removing: gone) { cluster.clock.now() >= restart })
            try cluster.restart(survivor)
            #expect(try run(cluster, removing: gone) { cluster[survivor].isReady }, "after \(steps) steps")
            #expect(!isAnswered || cluster[survivor].core.memberCount == 1, "after \(steps) steps")
        }
        #expect(answers > 0)
    }

    /// The leader has appended entries that the survivor lacks, so only the removed member can be elected.
    @Test func aRemovedLeaderWithTheLongerLogLeadsAgain() throws {
        let (cluster, gone) = try started(2)
        let (survivor, before) = (1 - gone, cluster[gone].core.committedIndex)
        cluster[gone].post([ClientRequest(callID: 9, body: .memberRemove(cluster.id(gone)))])
        // The survivor stores the change and acknowledges it. It hears nothing more.
        for _ in 0..<2 { try cluster.step() }
        cluster.deaf = [survivor]
        cluster[gone].post([ClientRequest(callID: 10, body: try KV.put("late", "v"))])
        #expect(try cluster.run { $0[gone].core.committedIndex > before })
        cluster.crash(survivor, .loseUnsynced)
        #expect(try cluster.run { !$0[gone].core.isLeader })
        #expect(!cluster[gone].isRemoved && cluster[gone].core.state.contains(.removed))
        cluster.deaf = []
        try cluster.restart(survivor)
        #expect(try run(cluster, removing: gone) { cluster[survivor].isReady && cluster.members[gone] == nil })
    }

    /// Agents read from a learner as soon as its promotion has been answered.
    @Test func aLearnerWaitsForNoSyncToBePromoted() throws {
        let (cluster, _) = try started(1)
        let url = "http://joiner:2380"
        let added = try Etcdserverpb_MemberAddResponse(
            serializedBytes: try ask(.memberAdd(peerURLs: [url], isLearner: true), at: 0, cluster).get())
        let members = added.members.map { ClusterMember(id: MemberID($0.id), peerURLs: $0.peerUrls) }
        let id = MemberID(added.member.id)
        try cluster.join(id, url: url, cluster: JoinedCluster(id: cluster[0].core.clusterID, members: members))
        try #require(try cluster.run { $0[1].isReady })
        try cluster.pass(.seconds(1))
        cluster.stalled = [1]
        _ = try ask(.memberPromote(id, forwarded: false), at: 0, cluster).get()
        #expect(try cluster.run(upTo: .milliseconds(200)) { !$0[1].core.statistics().isLearner })
    }

    /// With three members the others are a quorum, and need nothing of the one whose disk hangs.
    @Test func aMemberWhoseLogHangsStillAppliesChanges() throws {
        let (cluster, leader) = try started(3)
        let hanging = (leader + 1) % 3
        cluster.stalled = [hanging]
        _ = try ask(.memberAdd(peerURLs: ["http://x:2380"], isLearner: true), at: leader, cluster).get()
        #expect(try cluster.run { $0[hanging].core.memberCount == 4 })
    }
}
