import Base
import ClusterSimulation
import MartletApply
import MartletBackend
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import Platform
import Simulation
import SwiftProtobuf
import Testing

/// Work that another member, a client or other work could hold back without end.
@Suite struct HeldBackTests {
    private func physical(_ revision: Int64) throws -> ClientRequest.Body {
        .compaction(
            try Etcdserverpb_CompactionRequest.with { ($0.revision, $0.physical) = (revision, true) }.serializedBytes())
    }

    /// A pass over its store takes about a second.
    private func slowlyCompacting(
        _ count: Int = 1, _ configure: (inout MemberConfiguration) -> Void = { _ in }
    ) throws -> SimulatedCluster {
        let cluster = try SimulatedCluster.ready(count) {
            $0.compactionSlice = 1
            configure(&$0)
        }
        cluster[0].post(try (100..<200).map { ClientRequest(callID: $0, body: try KV.put("k\($0)", "v")) })
        try #require(try cluster.run { $0[0].answered == 100 })
        return cluster
    }

    private func compact(_ cluster: SimulatedCluster) throws {
        try put("x", "v", at: 0, cluster)
        _ = try ask(KV.compact(at: cluster[0].core.revision), at: 0, cluster).get()
    }

    @Test func aPhysicalCompactionWaitsForItsOwnHistory() throws {
        let cluster = try slowlyCompacting()
        try compact(cluster)
        try put("x", "newer", at: 0, cluster)
        _ = try ask(physical(cluster[0].core.revision), at: 0, cluster).get()
        #expect(cluster[0].lines.count { $0.message == "finished scheduled compaction" } == 2)
    }

    @Test func defragmentationBeginsWhileCompactionsOverlap() throws {
        let cluster = try slowlyCompacting()
        try compact(cluster)
        cluster[0].post([ClientRequest(callID: 2, body: .defragment)])
        for _ in 0..<100 where cluster[0].responses[2] == nil {
            try compact(cluster)
            #expect(cluster[0].isCompacting)
        }
        #expect(cluster[0].responses[2] == .success([]))
    }

    @Test func rowsAreComparedWhileCompactionsOverlap() throws {
        let cluster = try slowlyCompacting(3) { $0.corruptionCheckInterval = .seconds(1) }
        let leader = try #require(cluster.leader)
        try compact(cluster)
        _ = cluster[leader].takeLines()
        for _ in 0..<10 {
            try compact(cluster)
            try cluster.pass(.milliseconds(300))
        }
        #expect(cluster[leader].lines.contains { $0.message == "finished peer corruption check" })
        #expect(cluster.members.allSatisfy { $0?.core.quarantine == nil })
    }

    @Test func theHashOfAStoreWithoutKeysDoesNotDependOnTheRemovalOfHistory() throws {
        let cluster = try slowlyCompacting()
        _ = try ask(KV.delete(from: "a", to: "z"), at: 0, cluster).get()
        _ = try ask(KV.compact(at: cluster[0].core.revision - 1), at: 0, cluster).get()
        _ = try ask(KV.compact(at: cluster[0].core.revision), at: 0, cluster).get()
        let store = cluster[0].core.applier.store
        var hashes: Set<UInt32> = []
        while cluster[0].isCompacting {
            hashes.insert(try store.hashKV(0).hash)
            try cluster.step()
        }
        #expect(hashes == [try store.hashKV(0).hash])
    }

    /// The client has the beginning of its list, and neither it nor its sink takes the rest.
    @Test(arguments: [false, true]) func aSlowListDelaysOnlyCompactionsThatCanWait(isPhysical: Bool) throws {
        let cluster = try SimulatedCluster.ready(1)
        for number in 0..<19 { try put("k\(number)", String(repeating: "v", count: 1_000_000), at: 0, cluster) }
        cluster[0].post([ClientRequest(callID: 2, body: try KV.all())])
        try #require(try cluster.run { $0[0].cursors[2] != nil })
        _ = try ask(KV.delete(from: "k", to: "l"), at: 0, cluster).get()
        let revision = cluster[0].core.revision
        cluster[0].post([ClientRequest(callID: 3, body: try isPhysical ? physical(revision) : KV.compact(at: revision))]
        )
        try cluster.pass(MemberLimits.awaitedPinDuration + .seconds(2))
        #expect(cluster[0].isCompacting == !isPhysical && cluster[0].responses[3] != nil)
        let rest = try ask(.rangePart(try #require(cluster[0].cursors[2])), at: 0, cluster)
        #expect((rest == .failure(.compacted)) == isPhysical)
    }

    @Test func aPausedReceiverOfASnapshotKeepsABoundedLog() throws {
        let cluster = try SimulatedCluster.ready { $0.snapshotLogBytes = 100_000 }
        let leader = try #require(cluster.leader)
        let paused = (leader + 1) % 3
        cluster.cutOff = [paused]
        for _ in 0..<100 { try put("k", "v", at: leader, cluster) }
        cluster.stopReading(paused, capacity: 0)
        cluster.cutOff = []
        try #require(try cluster.run { $0.snapshotsSent == 1 })
        for number in 0..<200 {
            try put("k", String(repeating: "v", count: 10_000), at: leader, cluster)
            if number % 4 == 3 { _ = try ask(KV.compact(at: cluster[leader].core.revision), at: leader, cluster) }
        }
        #expect(cluster[leader].core.committedIndex - cluster[leader].core.firstIndex < 60)
        cluster.resumeReading(paused)
        #expect(try cluster.run { $0[paused].core.revision == $0[leader].core.revision })
    }

    @Test func aKilledLoneMemberShowsItsLastPut() throws {
        let cluster = try SimulatedCluster.ready(1)
        for number in 0..<5 {
            try put("k", "\(number)", at: 0, cluster)
            cluster.kill(0)
            try cluster.restart(0)
            #expect(try KV.pairs(try ask(KV.get("k", serializable: true), at: 0, cluster).get()) == ["k": "\(number)"])
        }
    }
}
