import Base
import ClusterSimulation
import MartletEtcdProto
import MartletMemberCore
import Platform
import RaftCore
import Simulation
import Testing

/// A member acts on its own sickness only if a quorum of the others does better.
@Suite struct SharedFaultTests {
    /// For `eachStep`: the log of each of these members finishes its work so many steps after it has got it.
    private func slowSyncs(_ steps: Int, at members: [Int], _ cluster: SimulatedCluster) -> (Int) -> Void {
        var waited = [Int: Int]()
        return { _ in
            for i in members {
                waited[i] = cluster.members[i]?.waitingLogWork ?? 0 > 0 ? waited[i, default: 0] % steps + 1 : 0
            }
            cluster.stalled = Set(members.filter { waited[$0] != steps })
        }
    }

    /// etcd reports nothing in its heartbeat responses.
    private func blankReports(_ cluster: SimulatedCluster) {
        cluster.transport = { [unowned cluster] transmission in
            guard case .message(var message) = transmission.content, message.type == .heartbeatResponse else {
                return try transmission.arrive()
            }
            (message.index, message.rejectHint) = (.zero, .zero)
            cluster[transmission.to].receive(.messages([message]))
        }
    }

    @Test(arguments: [120, 250], [2, 3]) func slowSyncsKeepTheLeader(steps: Int, slow: Int) throws {
        let cluster = try SimulatedCluster.ready { $0.snapshotCount = 100_000 }
        let leader = try #require(cluster.leader)
        let term = cluster[leader].core.term
        var load = SteadyLoad(at: (leader + 1) % 3, cluster)
        try load.run(for: .seconds(8), eachStep: slowSyncs(steps, at: (0..<slow).map { (leader + $0) % 3 }, cluster))
        #expect(load.errors.isEmpty && load.answered > 500)
        #expect(cluster.leader == leader && cluster[leader].core.term == term)
        #expect(cluster.members.allSatisfy { $0?.core.state == .serving })
        #expect(cluster.members.allSatisfy { $0?.core.statistics().isCommitStalled == false })
    }

    @Test(arguments: [110, 250], 1...4 as ClosedRange<UInt64>) func slowSyncsElectInOneTerm(steps: Int, seed: UInt64)
        throws
    {
        let cluster = try SimulatedCluster.ready(seed: seed)
        try cluster.pass(.seconds(1))
        let former = try #require(cluster.leader)
        let (term, others) = (cluster[former].core.term, [(former + 1) % 3, (former + 2) % 3])
        cluster.kill(former)
        for i in others { cluster[i].receive(.ended(cluster.id(former))) }
        let schedule = slowSyncs(steps, at: others, cluster)
        for step in 0..<steps * 8 where cluster.leader == nil {
            schedule(step)
            try cluster.step()
        }
        #expect(cluster[try #require(cluster.leader)].core.term == term.next())
    }

    @Test func nobodyRefusesClientsWhileAllLogsHang() throws {
        let cluster = try SimulatedCluster.ready { $0.logBacklogBytes = 30_000 }
        cluster.stalled = [0, 1, 2]
        var load = SteadyLoad(at: try #require(cluster.leader), cluster, valueBytes: 200)
        try load.run(for: .seconds(12))
        for i in 0..<3 { _ = try ask(KV.get("k", serializable: true), at: i, cluster).get() }
    }

    @Test func acknowledgementsOfEtcdProveThatItsLogDoesBetter() throws {
        let cluster = try SimulatedCluster.ready()
        let leader = try #require(cluster.leader)
        blankReports(cluster)
        cluster.stalled = [leader]
        var load = SteadyLoad(at: (leader + 1) % 3, cluster)
        try load.run(for: .milliseconds(1_500))
        #expect(cluster.leader != nil && cluster.leader != leader)
    }

    @Test func theSilenceOfEtcdProvesNothingOfItsProcessor() throws {
        let cluster = try SimulatedCluster.ready()
        let term = cluster[0].core.term
        blankReports(cluster)
        for step in 0..<1_000 {
            cluster.paused = step % 45 < 40 ? [0, 1, 2] : []
            try cluster.step()
        }
        #expect(cluster[0].core.term == term)
    }

    /// etcd neither answers heartbeats nor counts time while it waits for its disk.
    @Test func aLeaderOfEtcdOutlastsAPauseOfAllDisks() throws {
        let cluster = try SimulatedCluster.ready()
        let leader = try #require(cluster.leader)
        let term = cluster[leader].core.term
        (cluster.stalled, cluster.paused) = ([leader], Set(0..<3).subtracting([leader]))
        var load = SteadyLoad(at: leader, cluster)
        try load.run(for: .seconds(3))
        (cluster.stalled, cluster.paused) = ([], [])
        try load.run(for: .seconds(1))
        #expect(load.errors.isEmpty && cluster.leader == leader && cluster[leader].core.term == term)
    }

    @Test func aDeafLeaderWithAHangingLogIsReplaced() throws {
        let cluster = try SimulatedCluster.ready()
        let leader = try #require(cluster.leader)
        (cluster.stalled, cluster.deaf) = ([leader], [leader])
        cluster[leader].post([ClientRequest(callID: 2, body: try KV.put("k", "v"))])
        #expect(
            try cluster.run(upTo: .seconds(3)) {
                $0[(leader + 1) % 3].core.isLeader || $0[(leader + 2) % 3].core.isLeader
            })
    }

    @Test func aHangingLeaderHandsOverAlsoToMembersThatHaveHadTheirTurn() throws {
        let cluster = try SimulatedCluster.ready()
        for _ in 0..<3 {
            let leader = try #require(cluster.leader)
            cluster.stalled = [leader]
            var load = SteadyLoad(at: (leader + 1) % 3, cluster)
            try load.run(for: .seconds(2))
            #expect(cluster.leader != leader)
            cluster.stalled = []
            try cluster.pass(.seconds(3))
        }
    }

    @Test(arguments: 1...3 as ClosedRange<UInt64>) func aRoundTripAboveTheElectionTimeoutLeavesALeader(seed: UInt64)
        throws
    {
        let cluster = try SimulatedCluster.ready(seed: seed)
        var travelling: [(due: Instant, transmission: Transmission)] = []
        cluster.transport = { [clock = cluster.clock] in travelling.append((clock.now() + .milliseconds(550), $0)) }
        defer { (cluster.transport, travelling) = (nil, []) }
        var terms: [Term] = []
        for round in 0..<2 {
            for i in 0..<3 where round == 1 { cluster[i].post([ClientRequest(callID: 2, body: try KV.get("k"))]) }
            for _ in 0..<2_000 {
                while let first = travelling.first, first.due <= cluster.clock.now() {
                    try travelling.removeFirst().transmission.arrive()
                }
                try cluster.step()
            }
            terms.append(cluster[0].core.term)
        }
        #expect(cluster.leader != nil && terms[0] == terms[1])
        for i in 0..<3 { _ = try #require(cluster[i].takeResponse(2)).get() }
    }

    @Test(arguments: [true, false]) func aLeaderThatCannotMakeTheSnapshotForItsQuorumHandsOver(logHangs: Bool) throws {
        let cluster = try SimulatedCluster.ready()
        let leader = try #require(cluster.leader)
        let (behind, third) = ((leader + 1) % 3, (leader + 2) % 3)
        cluster.cutOff = [behind]
        for number in 0..<100 { try put("k\(number)", "v", at: leader, cluster) }
        (cluster.stalled, cluster.busyBackends, cluster.cutOff) = ([leader], logHangs ? [] : [leader], [])
        var load = SteadyLoad(at: third, cluster)
        try load.run(for: .seconds(4))
        #expect(cluster.leader == third)
        try put("k", "v", at: third, cluster)
    }
}
