import Base
import ClusterSimulation
import MartletApply
import MartletBackend
import MartletEtcdProto
import MartletMemberCore
import Platform
import PlatformSim
import RaftCore
import Simulation
import Testing

/// A member serves what the others have committed, whatever its own disk does.
@Suite struct HangingDiskTests {
    /// Longer than the leader's window of unacknowledged appends lasts.
    @Test(arguments: [false, true]) func itsClientsDoNotNotice(isLeader: Bool) throws {
        let cluster = try SimulatedCluster.ready()
        let sick = (try #require(cluster.leader) + (isLeader ? 0 : 1)) % 3
        (cluster.stalled, cluster.busyBackends) = ([sick], [sick])
        var load = SteadyLoad(at: sick, cluster)
        if isLeader { try load.run(for: .seconds(2)) }
        load.reset()
        try load.run(for: .seconds(8))
        #expect(load.errors.isEmpty && load.longestWait < .milliseconds(100) && load.answered > 800)
        #expect(cluster.leader != sick)
        (cluster.stalled, cluster.busyBackends) = ([], [])
        try cluster.pass(.seconds(1))
        #expect(cluster[sick].core.applier.backend.committedIndex == cluster[(sick + 1) % 3].core.committedIndex)
        #expect(cluster.snapshotsSent == 0)
    }

    @Test(arguments: 1...4) func aLeaderThatStopsHandsOverToAHealthyMember(offset: Int) throws {
        let cluster = try SimulatedCluster.ready(5)
        let leader = try #require(cluster.leader)
        cluster.stalled = [(leader + offset) % 5]
        var load = SteadyLoad(at: leader, cluster)
        try load.run(for: .seconds(1))
        cluster[leader].leave()
        #expect(try cluster.run(upTo: .milliseconds(500)) { $0.leader != nil && $0.leader != leader })
    }

    @Test func lostAppendsAreSentAgain() throws {
        let cluster = try SimulatedCluster.ready()
        let sick = (try #require(cluster.leader) + 1) % 3
        cluster.stalled = [sick]
        var load = SteadyLoad(at: sick, cluster)
        try load.run(for: .seconds(2))
        // Lost without a word to the leader, then with one.
        cluster.transport = {
            if case .message(let sent) = $0.content, sent.type == .append, $0.to == sick {} else { try $0.arrive() }
        }
        try load.run(for: .milliseconds(50))
        cluster.transport = nil
        try load.run(for: .seconds(1))
        cluster.deaf = [sick]
        try load.run(for: .milliseconds(50))
        cluster.deaf = []
        try load.run(for: .seconds(1))
        load.reset()
        try load.run(for: .seconds(1))
        #expect(load.errors.isEmpty && load.longestWait < .milliseconds(100) && cluster.snapshotsSent == 0)
    }

    @Test func itsCopyCountsForNoQuorumAndItsBackendStaysBehindItsLog() throws {
        let cluster = try SimulatedCluster.ready()
        let leader = try #require(cluster.leader)
        let (sick, third) = ((leader + 1) % 3, (leader + 2) % 3)
        try cluster.pass(.seconds(1))
        let durable = cluster[sick].core.committedIndex
        cluster.stalled = [sick]
        for number in 0..<50 { try put("k\(number)", "v", at: sick, cluster) }
        #expect(cluster[sick].core.applier.backend.committedIndex == durable)
        cluster.cutOff = [third]
        cluster[leader].post([ClientRequest(callID: 2, body: try KV.put("alone", "v"))])
        try cluster.pass(.seconds(3))
        #expect(cluster[leader].responses[2] == nil)
        cluster.crash(sick, .loseUnsynced)
        (cluster.stalled, cluster.cutOff) = ([], [])
        try cluster.restart(sick)
        #expect(cluster[sick].openingLines.allSatisfy { $0.level == .info })
        #expect(try KV.pairs(try ask(KV.get("k49"), at: sick, cluster).get()) == ["k49": "v"])
    }

    @Test(arguments: [false, true]) func aFullDiskRaisesNoAlarm(isAway: Bool) throws {
        let cluster = try SimulatedCluster.ready { ($0.quotaBytes, $0.snapshotCount) = (1 << 20, 10_000) }
        let leader = try #require(cluster.leader)
        let sick = (leader + 1) % 3
        if isAway {
            // It catches up faster than it removes history.
            try cluster.stop(sick)
            cluster.configure(sick) { $0.compactionPause = .milliseconds(300) }
        } else {
            cluster.fillDisk(at: "snap/db", of: sick)
        }
        func write(_ numbers: Range<Int>) throws {
            for number in numbers {
                try put("k", String(repeating: "v", count: 30_000), at: leader, cluster)
                if number % 5 == 4 { _ = try ask(KV.compact(at: cluster[leader].core.revision), at: leader, cluster) }
            }
        }
        try write(0..<80)
        if isAway { try cluster.restart(sick) } else { _ = cluster.healDisk(sick) }
        try write(80..<120)
        #expect(cluster[sick].core.revision > 100)
        #expect(!cluster[sick].lines.contains { $0.message == "raising the NOSPACE alarm" })
    }

    @Test func aFullDiskRefusesPutsOnlyIfNoQuorumHasSpace() throws {
        let cluster = try SimulatedCluster.ready()
        let first = try #require(cluster.leader)
        cluster.fillDisk(at: "snap/db", of: first)
        var load = SteadyLoad(at: first, cluster)
        try load.run(for: .seconds(3))
        #expect(cluster[first].core.state.contains(.diskFull) && !load.errors.contains(.noSpace))
        cluster.fillDisk(at: "snap/db", of: (first + 1) % 3)
        try load.run(for: .seconds(1))
        #expect(try ask(KV.put("k", "v"), at: first, cluster) == .failure(.noSpace))
    }
}
