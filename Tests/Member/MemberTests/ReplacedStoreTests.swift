import ClusterSimulation
import Foundation
import MartletApply
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import Platform
import Simulation
import SwiftProtobuf
import Testing

/// Reads at a follower that receives a snapshot without their history.
@Suite struct ReplacedStoreTests {
    private let cluster: SimulatedCluster
    private let leader: Int
    private let follower: Int
    private let old: String = String(repeating: "o", count: 1000)

    /// A range of its 20 keys is sent in parts.
    init() throws {
        cluster = try SimulatedCluster.ready {
            ($0.clientMemoryBytes, $0.readSlice, $0.plannedRangeRows, $0.checkpointAge) = (32 << 12, 2, 5, .zero)
            $0.snapshotLogRetention = .zero
        }
        leader = try #require(cluster.leader)
        follower = (leader + 1) % 3
        for number in 0..<20 { try put("k\(number)", old, at: leader, cluster) }
        try cluster.pass(.seconds(1))
    }

    /// The filter keeps a plan from answering it at once.
    private func unplannedRange() throws -> ClientRequest.Body {
        let range = Etcdserverpb_RangeRequest.with {
            ($0.key, $0.rangeEnd, $0.minModRevision) = (Data([0]), Data([0]), 1)
        }
        return .range(try range.serializedBytes())
    }

    private func replaceStore() throws {
        let former = cluster[follower].core.applier
        cluster.cutOff = [follower]
        for number in 0..<100 { try put("k\(number % 20)", "new", at: leader, cluster) }
        _ = try ask(KV.compact(at: cluster[leader].core.revision), at: leader, cluster).get()
        try cluster.pass(.seconds(1))
        cluster.cutOff = []
        try #require(try cluster.run { $0[follower].core.applier !== former })
    }

    private func finish(_ beginning: [UInt8], from cursor: RangeCursor?) throws -> [String: String] {
        var (response, next): ([UInt8], RangeCursor?) = (beginning, cursor)
        while let cursor = next {
            response += try ask(.rangePart(cursor), at: follower, cluster).get()
            next = cluster[follower].cursors[1]
        }
        return try KV.pairs(response)
    }

    @Test func aLongRangeIsFinishedAndThenFreesTheStore() throws {
        weak let former: KeyValueStore? = cluster[follower].core.applier.store
        let beginning = try ask(unplannedRange(), at: follower, cluster).get()
        try #require(cluster[follower].cursors[1] != nil)
        try replaceStore()
        let pairs = try finish(beginning, from: cluster[follower].cursors[1])
        #expect(pairs.count == 20 && pairs.values.allSatisfy { $0 == old })
        #expect(try cluster.run(upTo: .seconds(1)) { _ in former == nil })
    }

    /// The sink finds the range too long for its window.
    @Test func aPlannedRangeIsFinished() throws {
        cluster[follower].holdsPlans = true
        cluster[follower].post([ClientRequest(callID: 2, body: try KV.all())])
        try #require(try cluster.run { $0[follower].plans.count == 1 })
        try replaceStore()
        cluster[follower].readPlans(limit: 10)
        cluster[follower].holdsPlans = false
        try #require(try cluster.run { $0[follower].responses[2] != nil })
        let pairs = try finish(try #require(cluster[follower].responses[2]).get(), from: cluster[follower].cursors[2])
        #expect(pairs.count == 20 && pairs.values.allSatisfy { $0 == old })
    }

    @Test(arguments: [false, true]) func aStalledClientKeepsTheStoreForALimitedTime(isReplacedAgain: Bool) throws {
        weak let former: KeyValueStore? = cluster[follower].core.applier.store
        _ = try ask(unplannedRange(), at: follower, cluster).get()
        let rest = try #require(cluster[follower].cursors[1])
        try replaceStore()
        try cluster.pass(.seconds(1))
        #expect(former != nil)
        if isReplacedAgain { try replaceStore() } else { cluster.clock.advance(MemberLimits.pinDuration) }
        #expect(try cluster.run(upTo: .seconds(1)) { _ in former == nil })
        #expect(cluster[follower].revokedPinRevision == rest.pin?.revision)
        #expect(try ask(.rangePart(rest), at: follower, cluster) == .failure(.compacted))
    }
}
