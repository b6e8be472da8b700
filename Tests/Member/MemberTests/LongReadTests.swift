import Base
import ClusterSimulation
import Foundation
import MartletAdmission
import MartletEtcdProto
import MartletMemberCore
import MartletMemberRuntime
import Platform
import Simulation
import SwiftProtobuf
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

    @Test func moreLongReadsThanPlacesAllEnd() throws {
        let cluster = try SimulatedCluster(1) { $0.readSlice = 2 }
        #expect(try cluster.run { $0[0].isReady })
        cluster[0].post(try (0..<3).map { ClientRequest(callID: $0, body: try KV.put("k\($0)", "v")) })
        #expect(try cluster.run { $0[0].answered == 3 })
        cluster[0].post(try (100..<170).map { ClientRequest(callID: $0, body: try KV.all()) })
        #expect(try cluster.run { $0[0].answered == 73 })
        #expect(try (100..<170).allSatisfy { try KV.pairs(try #require(cluster[0].responses[$0]).get()).count == 3 })
    }

    /// A read that was put off would run behind many later keys, and cost more the longer the burst is.
    @Test func aBurstOfWaitersIsAnsweredAsItIsApplied() throws {
        let cluster = try SimulatedCluster(1) { $0.applySlice = 200 }
        #expect(try cluster.run { $0[0].isReady })
        let first = cluster[0].core.revision
        let waiters = try (0..<UInt64(500)).map { number in
            let txn = Etcdserverpb_TxnRequest.with {
                $0.success = [
                    .with {
                        $0.requestRange.key = Data("lock/".utf8)
                        $0.requestRange.rangeEnd = Data("lock0".utf8)
                        $0.requestRange.sortTarget = .create
                        $0.requestRange.sortOrder = .descend
                        $0.requestRange.limit = 1
                    },
                    .with { $0.requestPut.key = Data("lock/\(number * 7919 % 500)".utf8) },
                ]
            }
            return ClientRequest(callID: number, body: .txn(try txn.serializedBytes(), .write))
        }
        cluster[0].post(waiters)
        var mostUnanswered = 0
        let hasEnded = try cluster.run {
            mostUnanswered = max(mostUnanswered, Int($0[0].core.revision - first) - $0[0].answered)
            return $0[0].answered == waiters.count
        }
        #expect(hasEnded)
        #expect(cluster[0].core.revision == first + 500)
        #expect(mostUnanswered == 0)
    }

    @Test func aChangeIsRefusedOnlyBeforeItIsProposed() throws {
        let cluster = try SimulatedCluster(1) { ($0.readSlice, $0.applySlice, $0.maxWaitingRequests) = (20, 2, 300) }
        #expect(try cluster.run { $0[0].isReady })
        cluster[0].post(try (100..<400).map { ClientRequest(callID: $0, body: try KV.put("k\($0)", "v")) })
        #expect(try cluster.run { $0[0].answered == 300 })
        let revision = cluster[0].core.revision
        let txn = Etcdserverpb_TxnRequest.with {
            $0.success = [
                .with { $0.requestPut.key = Data("new".utf8) },
                .with { ($0.requestRange.key, $0.requestRange.rangeEnd) = (Data([0]), Data([0])) },
            ]
        }
        let change = ClientRequest.Body.txn(try txn.serializedBytes(), .write)
        cluster[0].post(try (1000..<1298).map { ClientRequest(callID: $0, body: try KV.all()) })
        cluster[0].post((4...6).map { ClientRequest(callID: $0, client: 1, body: change) })
        #expect(try cluster.run { $0[0].responses[4] != nil && $0[0].responses[5] != nil })
        #expect(cluster[0].core.revision == revision + 2)
        for callID: UInt64 in [4, 5] { _ = try #require(cluster[0].responses[callID]).get() }
        #expect(cluster[0].responses[6] == .failure(.tooManyRequests))
        #expect(cluster[0].core.statistics().refusals == [.requests: 1])
    }
}
