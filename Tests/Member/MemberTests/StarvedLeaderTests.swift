import Base
import ClusterSimulation
import MartletMemberCore
import Platform
import Simulation
import Testing

/// Members that run for 50 ms and stand for 400, as under a limit on processor time.
@Suite struct StarvedLeaderTests {
    private func starve(_ members: Set<Int>, _ cluster: SimulatedCluster) -> (Int) -> Void {
        { cluster.paused = $0 % 45 < 40 ? members : [] }
    }

    @Test(arguments: [3, 5]) func handsOver(count: Int) throws {
        let cluster = try SimulatedCluster.ready(count)
        let leader = try #require(cluster.leader)
        var load = SteadyLoad(at: (leader + 1) % count, cluster)
        try load.run(for: .milliseconds(2_250), eachStep: starve([leader], cluster))
        load.reset()
        try load.run(for: .seconds(2), eachStep: starve([leader], cluster))
        #expect(load.errors.isEmpty && load.longestWait < .milliseconds(100))
    }

    /// A turn of 280 ms holds two or three punctual ticks, depending on their phase.
    @Test(arguments: 0..<10) func handsOverDespiteLongTurns(phase: Int) throws {
        let cluster = try SimulatedCluster.ready()
        let leader = try #require(cluster.leader)
        for step in 0..<400 {
            cluster.paused = step >= phase && (step - phase) % 70 < 42 ? [leader] : []
            try cluster.step()
        }
        #expect(try #require(cluster.leader) != leader)
    }

    @Test func pausesWithLongerTurnsMoveNothing() throws {
        let cluster = try SimulatedCluster.ready()
        let leader = try #require(cluster.leader)
        for step in 0..<2_000 {
            cluster.paused = step % 83 < 42 ? [leader] : []
            try cluster.step()
        }
        #expect(cluster.leader == leader && cluster[leader].core.statistics().leaderChanges == 1)
    }

    @Test(arguments: [2, 3]) func staysIfNoQuorumIsFaster(starved: Int) throws {
        let cluster = try SimulatedCluster.ready()
        let leader = try #require(cluster.leader)
        let term = cluster[leader].core.term
        let schedule = starve(Set((0..<starved).map { (leader + $0) % 3 }), cluster)
        for step in 0..<3_000 {
            schedule(step)
            try cluster.step()
        }
        #expect(cluster[leader].core.term == term && cluster.leader == leader)
    }

    /// Such followers get three ticks in 900 ms. etcd's first of two campaigns after 13 ticks on average.
    @Test(arguments: [0, 13, 31]) func starvedFollowersReplaceASilentLeaderAsSoonAsEtcd(phase: Int) throws {
        let cluster = try SimulatedCluster.ready()
        let leader = try #require(cluster.leader)
        let followers = Set([0, 1, 2]).subtracting([leader])
        // A turn that began exactly at a tick would merge it with the late one, and leave only two ticks in 900 ms.
        while cluster.clock.now().nanoseconds % 100_000_000 != 20_000_000 { try cluster.step() }
        for step in 0..<450 + phase {
            starve([0, 1, 2], cluster)(step)
            try cluster.step()
        }
        var step = phase
        let silentSince = cluster.clock.now()
        while !followers.contains(where: { cluster[$0].core.isLeader }), step < 1_000 {
            starve(followers, cluster)(step)
            cluster.paused.insert(leader)
            try cluster.step()
            step += 1
        }
        #expect((.milliseconds(1_500) ... .milliseconds(4_300)).contains(cluster.clock.now() - silentSince))
    }

    /// A load that slows whichever member leads.
    @Test func leadershipDoesNotGoRound() throws {
        let cluster = try SimulatedCluster.ready()
        let term = cluster[0].core.term.rawValue
        for step in 0..<5_000 {
            starve(Set([cluster.leader].compactMap { $0 }), cluster)(step)
            try cluster.step()
        }
        #expect(cluster[0].core.term.rawValue == term + 2, "each member has led once")
    }

    /// The followers' copies commit an entry, so another leader would gain nothing.
    @Test func slowSyncsOfTheLeaderDelayNoClient() throws {
        let cluster = try SimulatedCluster.ready()
        let leader = try #require(cluster.leader)
        cluster[leader].syncTime = .milliseconds(300)
        var load = SteadyLoad(at: leader, cluster)
        try load.run(for: .seconds(6)) { cluster.stalled = $0 % 30 == 29 ? [] : [leader] }
        #expect(load.errors.isEmpty && load.longestWait < .milliseconds(100))
        #expect(cluster[leader].core.statistics().leaderChanges == 1)
    }

    @Test func onePauseMovesNothing() throws {
        let cluster = try SimulatedCluster.ready()
        let leader = try #require(cluster.leader)
        for step in 0..<1_000 {
            cluster.paused = step % 200 < 70 ? [leader] : []
            try cluster.step()
        }
        #expect(cluster.leader == leader && cluster[leader].core.statistics().leaderChanges == 1)
    }
}
