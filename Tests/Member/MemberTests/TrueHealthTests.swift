import Base
import ClusterSimulation
import MartletEtcdProto
import MartletMemberCore
import Platform
import PlatformSim
import Simulation
import SwiftProtobuf
import Testing

/// A member is called healthy only if the next one may be stopped.
@Suite struct TrueHealthTests {
    /// A cluster that has been connected for long enough to change its members, and a follower whose log hangs.
    private func withHangingLog(_ count: Int = 3) throws -> (SimulatedCluster, leader: Int, sick: Int) {
        let cluster = try SimulatedCluster.ready(count)
        try cluster.pass(.seconds(6))
        let leader = try #require(cluster.leader)
        cluster.stalled = [(leader + 1) % count]
        try put("k", "v", at: leader, cluster)
        try cluster.pass(.milliseconds(3_500))
        return (cluster, leader, (leader + 1) % count)
    }

    @Test func aHangingLogFailsReadinessWhileCallsAreServed() throws {
        let (cluster, leader, sick) = try withHangingLog()
        let checks: [ClientRequest.Body] = [.probe(linearizable: true), .alarm([])]
        for check in checks {
            let error = #expect(throws: EtcdError.self) { try ask(check, at: sick, cluster).get() }
            #expect(error?.code == .unavailable)
            _ = try ask(check, at: leader, cluster).get()
        }
        _ = try ask(.probe(linearizable: false), at: sick, cluster).get()
        try put("k", "w", at: sick, cluster)
        #expect(try KV.pairs(ask(KV.get("k"), at: sick, cluster).get()) == ["k": "w"])
        cluster.stalled = []
        try cluster.pass(.milliseconds(500))
        for check in checks { _ = try ask(check, at: sick, cluster).get() }
    }

    @Test(arguments: 0..<3) func theStrictCheckCountsItAsDownAtEveryMember(offset: Int) throws {
        let (cluster, leader, sick) = try withHangingLog()
        let asked = (leader + offset) % 3
        for healthy in [leader, (leader + 2) % 3] {
            #expect(try ask(.memberRemove(cluster.id(healthy)), at: asked, cluster) == .failure(.unhealthy))
        }
        let addition = ClientRequest.Body.memberAdd(peerURLs: ["http://m9:2380"], isLearner: false)
        #expect(try ask(addition, at: asked, cluster) == .failure(.unhealthy))
        _ = try ask(.memberAdd(peerURLs: ["http://m9:2380"], isLearner: true), at: asked, cluster).get()
        _ = try ask(.memberRemove(cluster.id(sick)), at: asked == sick ? leader : asked, cluster).get()
    }

    @Test func itIsNotRemovedIfTheRestAreNoQuorum() throws {
        let (cluster, leader, sick) = try withHangingLog()
        cluster.kill((leader + 2) % 3)
        cluster[leader].receive(.activity(of: cluster.id((leader + 2) % 3), since: nil))
        #expect(try ask(.memberRemove(cluster.id(sick)), at: leader, cluster) == .failure(.unhealthy))
    }

    @Test func theListOfAlarmsNeedsTheLogInAClusterWithoutChanges() throws {
        let cluster = try SimulatedCluster.ready()
        try cluster.pass(.seconds(2))
        let sick = (try #require(cluster.leader) + 1) % 3
        cluster.stalled = [sick]
        #expect(try ask(.alarm([]), at: sick, cluster) == .failure(.logStalled))
        #expect(try ask(.probe(linearizable: true), at: sick, cluster) == .failure(.logStalled))
    }

    @Test func theListOfAlarmsFailsIfNoQuorumStoresEntries() throws {
        let cluster = try SimulatedCluster.ready()
        let leader = try #require(cluster.leader)
        cluster.stalled = Set(0..<3).subtracting([leader])
        var load = SteadyLoad(at: leader, cluster)
        try load.run(for: .milliseconds(3_500))
        #expect(try ask(.alarm([]), at: leader, cluster) == .failure(.timeout))
    }

    @Test func fiveMembersCanSpareAnotherOne() throws {
        let (cluster, leader, _) = try withHangingLog(5)
        _ = try ask(.memberRemove(cluster.id((leader + 2) % 5)), at: leader, cluster).get()
    }

    /// So does etcd with a hanging disk.
    @Test func aConnectedMemberThatAnswersNoHeartbeatIsDown() throws {
        let cluster = try SimulatedCluster.ready()
        let leader = try #require(cluster.leader)
        cluster.paused = [(leader + 1) % 3]
        try cluster.pass(.seconds(6))
        #expect(try ask(.memberRemove(cluster.id((leader + 2) % 3)), at: leader, cluster) == .failure(.unhealthy))
    }

    /// - Parameter hangs: whether the put has not even reached the member's log.
    @Test(arguments: [false, true]) func aKilledFollowerShowsWhatItHasAnswered(hangs: Bool) throws {
        let cluster = try SimulatedCluster.ready()
        try cluster.pass(.seconds(1))
        let follower = (try #require(cluster.leader) + 1) % 3
        cluster.stalled = hangs ? [follower] : []
        try put("k", "v", at: follower, cluster)
        cluster.kill(follower)
        (cluster.stalled, cluster.cutOff) = ([], [follower])
        try cluster.restart(follower)
        cluster[follower].post([ClientRequest(callID: 2, body: try KV.get("k", serializable: true))])
        try cluster.pass(.seconds(1))
        cluster.cutOff = []
        #expect(try cluster.run { $0[follower].responses[2] != nil })
        #expect(try KV.pairs(#require(cluster[follower].takeResponse(2)).get()) == ["k": "v"])
    }
}
