import Base
import ClusterSimulation
import MartletEtcdProto
import MartletMemberCore
import Platform
import PlatformSim
import RaftCore
import Simulation
import Testing

/// `--leader-priority`. The election timeout is half a second, so the first wait is five.
@Suite struct LeaderPriorityTests {
    /// The first member leads, and has just begun to.
    private func started(_ priorities: [Int16]) throws -> SimulatedCluster {
        let cluster = try SimulatedCluster.ready(priorities.count) {
            $0.leaderPriority = priorities[(Int($0.name.dropFirst()) ?? 1) - 1]
            ($0.electionTimeout, $0.heartbeatInterval) = (.milliseconds(500), .milliseconds(50))
            $0.snapshotCount = 100_000
        }
        try move(to: 0, cluster)
        return cluster
    }

    private func move(to target: Int, _ cluster: SimulatedCluster) throws {
        _ = try ask(.moveLeader(to: cluster.id(target)), at: try #require(cluster.leader), cluster).get()
    }

    /// The whole seconds until a member leads; nil if it does not within the limit.
    private func wait(for member: Int, _ cluster: SimulatedCluster, upTo limit: Int = 7) throws -> Int? {
        let start = cluster.clock.now()
        guard try cluster.run(upTo: .seconds(limit), until: { $0.leader == member }) else { return nil }
        return Int((cluster.clock.now() - start).inSeconds.rounded())
    }

    private func transfers(_ cluster: SimulatedCluster) -> UInt64 {
        cluster.members.reduce(0) { $0 + ($1?.core.statistics().priorityTransfers ?? 0) }
    }

    private func restart(_ member: Int, _ cluster: SimulatedCluster) throws {
        try cluster.restart(member)
        for peer in cluster.members.indices where peer != member {
            cluster[peer].receive(.activity(of: cluster.id(member), since: cluster.clock.now()))
        }
    }

    @Test(arguments: [[0, 1, 2], [.min, -2, -1], [-1, .min, .max], [-1, -1, 0]] as [[Int16]])
    func theHighestTakesOverInOneTransferAfterTenTimeouts(priorities: [Int16]) throws {
        let cluster = try started(priorities)
        #expect(try wait(for: 2, cluster) == 5 && transfers(cluster) == 1)
    }

    @Test(arguments: [[0, 0, 0], [1, 1, 0], [0, -1, -1]] as [[Int16]])
    func anEqualOrLowerOneDoesNot(priorities: [Int16]) throws {
        let cluster = try started(priorities)
        try cluster.pass(.seconds(7))
        #expect(cluster.leader == 0 && transfers(cluster) == 0)
    }

    /// etcd reports nothing in its heartbeat responses.
    @Test(arguments: [(-1, false), (0, false), (-1, true)] as [(Int16, Bool)])
    func etcdCountsAsZero(own: Int16, isCutFromAPeer: Bool) throws {
        let cluster = try started([own, -1, 9])
        if isCutFromAPeer { cluster[1].receive(.activity(of: cluster.id(2), since: nil)) }
        cluster.transport = { [unowned cluster] transmission in
            guard case .message(var message) = transmission.content, message.type == .heartbeatResponse,
                transmission.from == 2
            else { return try transmission.arrive() }
            message.rejectHint = .zero
            cluster[transmission.to].receive(.messages([message]))
        }
        #expect(try wait(for: 2, cluster) == (own < 0 && !isCutFromAPeer ? 5 : nil))
    }

    @Test func theTransferFailsNoWrite() throws {
        let cluster = try started([0, 0, 1])
        try cluster.pass(.milliseconds(4_700))
        for step in 1...70 as ClosedRange<UInt64> {
            for i in 0..<3 { cluster[i].post([ClientRequest(callID: step, body: try KV.put("k", "v"))]) }
            try cluster.step()
        }
        #expect(cluster.leader == 2)
        try cluster.pass(.milliseconds(200))
        for i in 0..<3 { #expect(cluster[i].responses.values.count { (try? $0.get()) != nil } == 70) }
        #expect(cluster[2].core.revision == 211)
    }

    /// As over a narrow link between the sites, the former leader takes most of a second to pass a write on.
    @Test func aWriteThatIsPassedOnSlowlyStillSucceeds() throws {
        let cluster = try started([-1, -1, 0])
        try cluster.pass(.milliseconds(4_500))
        var delayed: [Message] = []
        cluster.transport = { transmission in
            guard case .message(let message) = transmission.content, message.type == .propose, transmission.from == 1
            else { return try transmission.arrive() }
            delayed.append(message)
        }
        cluster[1].post([ClientRequest(callID: 7, body: try KV.put("k", "v"))])
        try #require(try wait(for: 2, cluster) != nil && delayed.count == 1)
        try cluster.pass(.milliseconds(800))
        cluster[0].receive(.messages(delayed))
        try #require(try cluster.run { $0[1].responses[7] != nil })
        _ = try cluster[1].responses[7]?.get()
    }

    /// Twice in each five seconds its appends arrive late.
    @Test func aLossyLinkOnlyDelaysTheTransfer() throws {
        let cluster = try started([0, 0, 1])
        for round in 1...4 as ClosedRange<UInt64> where cluster.leader == 0 {
            cluster.stopReading(2, capacity: 10_000)
            cluster[0].post([ClientRequest(callID: round, body: try KV.put("k", "v"))])
            try cluster.pass(.milliseconds(350))
            cluster.resumeReading(2)
            try cluster.pass(.milliseconds(2_150))
        }
        #expect(cluster.leader == 2)
    }

    @Test func eachTransferDoublesTheWaitForThatMember() throws {
        let cluster = try started([0, 1, 1])
        let first = try cluster.run(upTo: .seconds(6)) { $0.leader == 1 || $0.leader == 2 }
        let (preferred, other) = cluster.leader == 1 ? (1, 2) : (2, 1)
        try move(to: 0, cluster)
        #expect(try first && wait(for: other, cluster) == 5)
        try move(to: 0, cluster)
        cluster.kill(other)
        #expect(try wait(for: preferred, cluster, upTo: 12) == 10)
        try move(to: 0, cluster)
        #expect(try wait(for: preferred, cluster, upTo: 22) == 20)
    }

    /// It is up for seven seconds at a time, which suffices for the first transfer of each other member only.
    @Test func aCrashLoopEndsTheTransfers() throws {
        let cluster = try started([0, 0, 1])
        for _ in 0..<5 {
            try cluster.pass(.seconds(7))
            cluster.kill(2)
            try #require(try cluster.run { $0.leader != nil })
            try restart(2, cluster)
        }
        #expect((1...2).contains(transfers(cluster)))
    }

    @Test func aRestartBetweenTwoHeartbeatsBeginsTheWaitAgain() throws {
        let cluster = try started([0, 0, 1])
        try cluster.pass(.seconds(3))
        cluster.kill(2)
        try restart(2, cluster)
        #expect(try wait(for: 2, cluster) == 5)
    }

    enum Trouble: CaseIterable { case silent, hangingLog, slowLog, lagging, cutFromAPeer }

    @Test(arguments: Trouble.allCases) func healthWinsOverPriority(trouble: Trouble) throws {
        let cluster = try started([0, 0, 1])
        switch trouble {
        case .silent: cluster.cutOff = [2]
        case .hangingLog: cluster.stalled = [2]
        case .slowLog: cluster[2].syncTime = .milliseconds(150)
        case .lagging: cluster.stopReading(2, capacity: 10_000)
        case .cutFromAPeer: cluster[2].receive(.activity(of: cluster.id(1), since: nil))
        }
        for step in 1...650 as ClosedRange<UInt64> {
            if step % 10 == 0 { cluster[0].post([ClientRequest(callID: step, body: try KV.put("k", "v"))]) }
            // It is slow, but moves.
            if step % 45 == 0 { cluster.readAppends(2) }
            try cluster.step()
        }
        #expect(cluster.leader == 0 && transfers(cluster) == 0)
        (cluster.cutOff, cluster.stalled, cluster[2].syncTime) = ([], [], .zero)
        cluster.resumeReading(2)
        cluster[2].receive(.activity(of: cluster.id(1), since: cluster.clock.now()))
        #expect(try wait(for: 2, cluster, upTo: 12) != nil)
    }

    @Test(arguments: [1, 2], [false, true]) func aSuccessorIsChosenByHealthThenPriority(high: Int, lags: Bool) throws {
        let cluster = try started([5, high == 1 ? 0 : -1, high == 2 ? 0 : -1])
        if lags { cluster.stopReading(high, capacity: 100) }
        try put("k", "v", at: 0, cluster)
        try cluster.pass(.seconds(1))
        cluster[0].leave()
        #expect(try cluster.run { $0[0].hasLeft })
        #expect(cluster.leader == (lags ? 3 - high : high))
    }
}
