import Base
import ClusterSimulation
import MartletMemberCore
import MartletMemberRuntime
import Platform
import PlatformSim
import RaftCore
import Testing

/// A disk has lost a block of entries that the member had acknowledged.
@Suite struct LostEntriesTests {
    /// Of the two members with the last puts, the leader is down and the follower has zeros among them.
    private func damaged(stopsCleanly: Bool) throws -> (cluster: SimulatedCluster, leader: Int, follower: Int) {
        let cluster = try SimulatedCluster(3) { ($0.snapshotCount, $0.logSegmentBytes) = (100_000, 1 << 20) }
        #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
        _ = try cluster.run(upTo: .seconds(35)) { _ in false }
        let leader = try #require(cluster.leader)
        let (follower, lagging) = ((leader + 1) % 3, (leader + 2) % 3)
        cluster.kill(lagging)
        for number in 0..<20 { try put("k\(number)", String(repeating: "v", count: 1000), at: leader, cluster) }
        #expect(try cluster.run { $0[follower].core.revision == 21 })
        cluster.kill(leader)
        if stopsCleanly { try cluster.stop(follower) } else { cluster.kill(follower) }
        try zeroBlockOfLog(on: cluster.disks[follower])
        try cluster.restart(lagging)
        return (cluster, leader, follower)
    }

    private func zeroBlockOfLog(on disk: SimDisk) throws {
        let path = "data/member/wal/0000000000000000-0000000000000000.wal"
        let end = try #require(disk.contents(of: path).lastIndex { $0 != 0 })
        let zeros = [UInt8](repeating: 0, count: 4096)
        try disk.open(path, .readWrite).write(zeros.span.bytes, at: Int64(end / 4096 - 3) * 4096)
    }

    @Test func theMemberDoesNotElectOneThatLacksThem() throws {
        let (cluster, leader, follower) = try damaged(stopsCleanly: false)
        // The first refusal has erased nothing.
        for _ in 0..<2 {
            let error = #expect(throws: MemberError.self) { try cluster.restart(follower) }
            #expect("\(error as Any)".contains("records are missing"))
        }
        cluster.disks[follower].releaseLocks()
        #expect(DirectoryCheck("data", on: cluster.disks[follower]).hasProblems)
        try cluster.restart(leader)
        #expect(try cluster.run { $0[(leader + 2) % 3].core.revision == 21 })
    }

    @Test func aBackendThatHasThemIsEnough() throws {
        let (cluster, leader, follower) = try damaged(stopsCleanly: true)
        try cluster.restart(follower)
        #expect(try cluster.run { $0[(leader + 2) % 3].core.revision == 21 })
    }

    @Test func aNewClusterCanBeForcedFromWhatIsLeft() throws {
        let (cluster, _, follower) = try damaged(stopsCleanly: false)
        cluster.configure(follower) { $0.forcesNewCluster = true }
        try cluster.restart(follower)
        #expect(try cluster.run { $0[follower].isReady })
        #expect((1..<20).contains(try KV.pairs(try ask(try KV.all(), at: follower, cluster).get()).count))
        #expect(cluster[follower].core.revision > 21)
    }

    /// No other member has the entries, so the member starts. Its clients have seen their revisions.
    @Test(arguments: [false, true]) func aLoneMemberDoesNotUseTheirRevisionsAgain(isForced: Bool) throws {
        let cluster = try SimulatedCluster(1) { ($0.snapshotCount, $0.logSegmentBytes) = (100_000, 1 << 20) }
        #expect(try cluster.run { $0[0].isReady })
        _ = try cluster.run(upTo: .seconds(35)) { _ in false }
        for number in 0..<20 { try put("k\(number)", String(repeating: "v", count: 1000), at: 0, cluster) }
        cluster.kill(0)
        try zeroBlockOfLog(on: cluster.disks[0])
        cluster.configure(0) { $0.forcesNewCluster = isForced }
        try cluster.restart(0)
        #expect((1..<20).contains(try KV.pairs(try ask(try KV.all(), at: 0, cluster).get()).count))
        #expect(cluster[0].core.revision > 21)
    }

    @Test func aLeaderThatLacksCommittedEntriesIsReported() throws {
        let cluster = try SimulatedCluster(3)
        #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
        let leader = try #require(cluster.leader)
        let follower = cluster[(leader + 1) % 3]
        try put("a", "1", at: (leader + 1) % 3, cluster)
        func reports() -> Int { follower.lines.count { $0.message.contains("the cluster has lost writes") } }
        #expect(reports() == 0)
        let term = follower.core.term.next()
        var append = Message(type: .append, to: follower.core.localID, from: cluster.id(leader), term: term)
        (append.index, append.logTerm) = (follower.core.committedIndex, term)
        follower.receive(.messages([append, append]))
        follower.iterate()
        #expect(reports() == 1)
    }
}
