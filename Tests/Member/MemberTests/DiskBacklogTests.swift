import Base
import ClusterSimulation
import MartletApply
import MartletBackend
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import Platform
import RaftCore
import Simulation
import SwiftProtobuf
import Testing

/// A disk that is sick for longer than the member's memory lasts.
@Suite struct DiskBacklogTests {
    enum Sickness: CaseIterable { case log, backend, fullBackend }

    private static let bound = 300_000

    private func begin(_ sickness: Sickness, _ i: Int, _ cluster: SimulatedCluster) {
        switch sickness {
        case .log: cluster.stalled.insert(i)
        case .backend: cluster.busyBackends.insert(i)
        case .fullBackend: cluster.fillDisk(at: "snap/db", of: i)
        }
    }

    @Test(arguments: Sickness.allCases, [false, true]) func refusesAtOnceAndRecovers(sickness: Sickness, leads: Bool)
        throws
    {
        let cluster = try SimulatedCluster.ready { ($0.logBacklogBytes, $0.snapshotCount) = (Self.bound, 500) }
        let sick = (try #require(cluster.leader) + (leads ? 0 : 1)) % 3
        begin(sickness, sick, cluster)
        var load = SteadyLoad(at: (sick + 1) % 3, cluster, valueBytes: 2_000)
        try load.run(for: .seconds(4))
        load.reset()
        try load.run(for: .seconds(6))
        #expect(load.errors.isEmpty && load.longestWait < .milliseconds(100))
        let full = cluster[sick].core.statistics()
        #expect(full.refusesForDisk && full.diskStall > .seconds(9) && full.diskBacklogBytes < 3 * Self.bound)
        #expect(!cluster[sick].core.state.servesClients && cluster.leader != sick)
        #expect(try ask(KV.put("k", "v"), at: sick, cluster) == .failure(.retryElsewhere))
        #expect(try ask(KV.get("k"), at: sick, cluster) == .failure(.diskStalled))
        #expect(try ask(.txn([], .linearizableRead), at: sick, cluster) == .failure(.retryElsewhere))
        #expect(try ask(.probe(linearizable: false), at: sick, cluster) == .success([]))
        #expect(!full.isCommitStalled)
        try load.run(for: .seconds(2))
        #expect(cluster[sick].core.statistics().diskBacklogBytes < full.diskBacklogBytes + 10_000)
        #expect(cluster[sick].lines.count { $0.message.hasPrefix("the disk is stalled or full") } == 1)

        (cluster.stalled, cluster.busyBackends) = ([], [])
        _ = cluster.healDisk(sick)
        #expect(try cluster.run(upTo: .seconds(60)) { $0[sick].core.state == .serving })
        try put("k", "v", at: sick, cluster)
    }

    @Test(arguments: [Sickness.backend, .fullBackend]) func aLeaderThatCannotHandOverIsBounded(sickness: Sickness)
        throws
    {
        let cluster = try SimulatedCluster.ready { ($0.logBacklogBytes, $0.snapshotCount) = (Self.bound, 500) }
        let sick = try #require(cluster.leader)
        cluster.kill((sick + 2) % 3)
        try cluster.pass(.seconds(2))
        begin(sickness, sick, cluster)
        var load = SteadyLoad(at: (sick + 1) % 3, cluster, valueBytes: 2_000)
        try load.run(for: .seconds(12))
        let before = cluster[sick].core.statistics().diskBacklogBytes
        try load.run(for: .seconds(3))
        #expect(cluster.leader == sick && cluster[sick].core.statistics().diskBacklogBytes < before + 10_000)

        cluster.busyBackends = []
        _ = cluster.healDisk(sick)
        #expect(try cluster.run(upTo: .seconds(60)) { $0[sick].core.state == .serving })
        try put("k", "v", at: (sick + 1) % 3, cluster)
    }

    /// A follower whose log has hung for so long that it refuses clients, and lacks what the leader has dropped.
    private func refusing() throws -> (cluster: SimulatedCluster, leader: Int, sick: Int) {
        let cluster = try SimulatedCluster.ready { ($0.logBacklogBytes, $0.snapshotLogRetention) = (30_000, .zero) }
        let leader = try #require(cluster.leader)
        let sick = (leader + 1) % 3
        let grant = Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (7, 60) }
        _ = try ask(.leaseGrant(try grant.serializedBytes()), at: sick, cluster).get()
        cluster.stalled = [sick]
        var load = SteadyLoad(at: leader, cluster)
        try load.run(for: .seconds(3))
        try #require(cluster[sick].core.state.contains(.diskStalled))
        return (cluster, leader, sick)
    }

    @Test func aHiccupOfAnotherMemberDoesNotEndTheRefusal() throws {
        let (cluster, leader, sick) = try refusing()
        cluster.stalled.insert((leader + 2) % 3)
        var load = SteadyLoad(at: leader, cluster)
        try load.run(for: .milliseconds(800))
        cluster.stalled = [sick]
        #expect(try !cluster.run(upTo: .seconds(3)) { $0[sick].core.state.servesClients })
    }

    @Test func itStillRenewsLeasesAndGetsNoSnapshot() throws {
        let (cluster, _, sick) = try refusing()
        _ = try ask(.lease(LeaseRequest(.keepAlive, of: LeaseID(7))), at: sick, cluster).get()
        try cluster.pass(.seconds(5))
        #expect(cluster.snapshotsSent == 0)
        cluster.stalled = []
        #expect(try cluster.run { $0[sick].core.state == .serving })
        #expect(cluster.snapshotsSent == 1)
    }

    @Test func readsAddNothingToTheBacklog() throws {
        let cluster = try SimulatedCluster.ready()
        let leader = try #require(cluster.leader)
        let sick = (leader + 1) % 3
        cluster.stalled = [sick]
        try put("k", "v", at: leader, cluster)
        try cluster.pass(.seconds(1))
        let before = cluster[sick].core.statistics().diskBacklogBytes
        for _ in 0..<50 { _ = try ask(KV.get("k"), at: leader, cluster).get() }
        #expect(cluster[sick].core.statistics().diskBacklogBytes == before)
    }

    /// etcd's raft ignores what a follower has in memory.
    @Test func behindALeaderThatSendsNoMoreItRefuses() throws {
        let cluster = try SimulatedCluster.ready { $0.snapshotCount = 100_000 }
        let leader = try #require(cluster.leader)
        let sick = (leader + 1) % 3
        cluster.transport = { transmission in
            guard case .message(var message) = transmission.content, message.type == .heartbeatResponse else {
                return try transmission.arrive()
            }
            message.index = .zero
            cluster[transmission.to].receive(.messages([message]))
        }
        defer { cluster.transport = nil }
        cluster.stalled = [sick]
        var load = SteadyLoad(at: leader, cluster)
        try load.run(for: .seconds(7))
        #expect(try ask(KV.get("k"), at: sick, cluster) == .failure(.diskStalled))
        cluster.stalled = []
        try load.run(for: .seconds(2))
        #expect(cluster[sick].core.state == .serving)
    }

    @Test(arguments: [1, 3]) func ifAllAreBehindNoneRefusesReads(count: Int) throws {
        let cluster = try SimulatedCluster.ready(count) { $0.logBacklogBytes = Self.bound }
        cluster.busyBackends = Set(0..<count)
        let leader = try #require(cluster.leader)
        var load = SteadyLoad(at: leader, cluster, valueBytes: 2_000)
        try load.run(for: .seconds(6))
        #expect(Set(load.errors.map(\.message)) == [EtcdError.tooManyRequests.message])
        for i in 0..<count {
            #expect(cluster[i].core.state == .serving && cluster[i].core.statistics().diskBacklogBytes < 3 * Self.bound)
        }
        cluster.busyBackends = []
        try cluster.pass(.seconds(1))
        try put("k", "v", at: leader, cluster)
    }

    @Test(arguments: [1, 3]) func commitsThatStallShow(count: Int) throws {
        let cluster = try SimulatedCluster.ready(count)
        let leader = try #require(cluster.leader)
        cluster.stalled = count == 1 ? [0] : Set(0..<count).subtracting([leader])
        var load = SteadyLoad(at: leader, cluster)
        try load.run(for: .seconds(4))
        #expect(cluster.members.allSatisfy { $0?.core.statistics().isCommitStalled == true })
        cluster.stalled = []
        try load.run(for: .seconds(1))
        #expect(cluster.members.allSatisfy { $0?.core.statistics().isCommitStalled == false })
    }
}
