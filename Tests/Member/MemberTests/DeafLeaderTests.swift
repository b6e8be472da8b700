import Base
import ClusterSimulation
import MartletEtcdProto
import MartletMemberCore
import MartletMemberRuntime
import Platform
import PlatformSim
import Simulation
import Testing

/// A leader that nobody's messages reach, or that is cut off altogether, in virtual time.
@Suite("A leader without a quorum") struct DeafLeaderTests {
    private static let electionTimeout = SimulatedMember.configuration().electionTimeout
    private static let tick = SimulatedMember.configuration().heartbeatInterval

    private func started(_ count: Int, seed: UInt64) throws -> SimulatedCluster {
        let cluster = try SimulatedCluster(count, seed: seed)
        #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } && $0.leader != nil }, "seed \(seed)")
        return cluster
    }

    @Test("It is replaced when it has heard no quorum for one and a half election timeouts", arguments: [3, 5])
    func deafLeaderIsReplaced(count: Int) throws {
        for seed in 1...5 as ClosedRange<UInt64> {
            let cluster = try started(count, seed: seed)
            let leader = try #require(cluster.leader)
            cluster.deaf = [leader]
            let replaced = try cluster.run(upTo: Self.electionTimeout * 1.5 + Self.tick * 2) { cluster in
                (0..<count).contains { $0 != leader && cluster[$0].core.isLeader }
            }
            #expect(replaced, "seed \(seed)")
            #expect(!cluster[leader].core.isLeader, "seed \(seed)")
        }
    }

    @Test("What it was asked for is served if the silence ends", arguments: 1...5 as ClosedRange<UInt64>)
    func itsCallsOutlastAPause(seed: UInt64) throws {
        let cluster = try started(3, seed: seed)
        let leader = try #require(cluster.leader)
        cluster.paused = Set(0..<3).subtracting([leader])
        cluster[leader].post([
            ClientRequest(callID: 7, body: try KV.put("key", "value")), ClientRequest(callID: 8, body: try KV.get("k")),
        ])
        try cluster.pass(Self.electionTimeout * 1.5 + Self.tick * 2)
        #expect(!cluster[leader].core.isLeader)
        cluster.paused = []
        try cluster.pass(Self.electionTimeout)
        for callID: UInt64 in [7, 8] { _ = try #require(cluster[leader].takeResponse(callID)).get() }
    }

    @Test func itStepsDownAlsoIfItsLogHangs() throws {
        let cluster = try started(3, seed: 1)
        let leader = try #require(cluster.leader)
        (cluster.cutOff, cluster.stalled) = ([leader], [leader])
        cluster[leader].post([ClientRequest(callID: 7, body: try KV.put("key", "value"))])
        #expect(try cluster.run(upTo: .seconds(9)) { $0[leader].core.state.contains(.cutOff) })
    }

    @Test("A leader that hands over answers what it was asked for before", arguments: 1...5 as ClosedRange<UInt64>)
    func handingOverRefusesNothing(seed: UInt64) throws {
        let cluster = try started(3, seed: seed)
        let leader = try #require(cluster.leader)
        cluster[leader].post([
            ClientRequest(callID: 7, body: try KV.put("key", "value"), deadline: cluster.clock.now() + .seconds(5))
        ])
        cluster[leader].leave()
        var answer: Result<[UInt8], EtcdError>?
        _ = try cluster.run(upTo: .seconds(6)) { cluster in
            answer = cluster[leader].takeResponse(7)
            return answer != nil
        }
        guard case .success = answer else {
            Issue.record("seed \(seed): \(String(describing: answer))")
            return
        }
    }
}
