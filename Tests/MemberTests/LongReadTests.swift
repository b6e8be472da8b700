import ClusterSimulation
import MartletEtcdProto
import MartletMemberCore
import MartletMemberRuntime
import Platform
import Simulation
import Testing

@Suite struct LongReadTests {
    @Test func aReadHasTheTimeThatItsClientAllows() throws {
        let cluster = try SimulatedCluster(1) { $0.readSlice = 2 }
        #expect(try cluster.run { $0[0].isReady })
        cluster[0].post(try (100..<150).map { ClientRequest(callID: $0, body: try KV.put("k\($0)", "v")) })
        #expect(try cluster.run { $0[0].answered == 50 })
        let now = cluster.clock.now()
        cluster[0].post([
            ClientRequest(callID: 1, body: try KV.all(), deadline: now + .seconds(60)),
            ClientRequest(callID: 2, body: try KV.all(), deadline: now + .seconds(9)),
        ])
        for _ in 0..<3 { try cluster.step() }
        #expect(cluster[0].answered == 50, "the reads are under way")
        cluster.clock.advance(.seconds(10))
        #expect(try cluster.run { $0[0].answered == 52 })
        #expect(try KV.pairs(try #require(cluster[0].responses[1]).get()).count == 50)
        #expect(cluster[0].responses[2] == .failure(.timeout))
    }
}
