import Base
import ClusterSimulation
import MartletEtcdProto
import MartletMemberCore
import MartletMemberRuntime
import Platform
import PlatformSim
import Simulation
import SwiftProtobuf
import Testing

/// Writes that are under way when the leader changes.
@Suite struct LeaderChangeTests {
    private func started(seed: UInt64) throws -> (SimulatedCluster, leader: Int) {
        let cluster = try SimulatedCluster(3, seed: seed)
        #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
        return (cluster, try #require(cluster.leader))
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>, [false, true])
    func aPlannedChangeFailsNoWriteAndRepeatsNone(seed: UInt64, stops: Bool) throws {
        let (cluster, leader) = try started(seed: seed)
        let writers = [(leader + 1) % 3, (leader + 2) % 3]
        let steps: UInt64 = 60
        for callID in 1...steps {
            if callID == 10, stops { cluster[leader].leave() }
            if callID == 10, !stops {
                cluster[leader].post([ClientRequest(callID: 1, body: .moveLeader(to: cluster.id(writers[0])))])
            }
            for i in writers { cluster[i].post([ClientRequest(callID: callID, body: try KV.put("k", "v"))]) }
            try cluster.step()
            if cluster.members[leader]?.hasLeft == true { try cluster.stop(leader) }
        }
        #expect(
            try cluster.run(upTo: .milliseconds(300)) { cluster in writers.allSatisfy { cluster[$0].answered == steps }
            })
        #expect(cluster.leader != leader && (cluster.members[leader] == nil) == stops)
        for i in writers {
            for response in cluster[i].responses.values { #expect(throws: Never.self) { try response.get() } }
        }
        _ = cluster[writers[0]].takeResponse(1)
        let found = try Etcdserverpb_RangeResponse(
            serializedBytes: try ask(try KV.get("k"), at: writers[0], cluster).get())
        #expect(found.kvs.map(\.version) == [2 * Int64(steps)])
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>) func aWriteThatACrashHasLostEndsSoonAfterTheElection(seed: UInt64)
        throws
    {
        let (cluster, leader) = try started(seed: seed)
        let follower = (leader + 1) % 3
        cluster[follower].post([ClientRequest(callID: 1, body: try KV.put("k", "v"))])
        try cluster.step()
        cluster.crash(leader, .loseUnsynced)
        #expect(try cluster.run { $0.leader != nil })
        #expect(try cluster.run(upTo: .seconds(1)) { $0[follower].responses[1] != nil })
        let error = #expect(throws: EtcdError.self) { try cluster[follower].responses[1]?.get() }
        #expect(error?.isTimeout == true)
    }
}
