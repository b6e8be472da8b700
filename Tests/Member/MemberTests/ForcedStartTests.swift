import Base
import ClusterSimulation
import Foundation
import MartletApply
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import MartletMemberRuntime
import MartletMembership
import Platform
import PlatformSim
import Simulation
import SwiftProtobuf
import Testing

/// `--force-new-cluster` bumps the revision if the removed members may have committed writes without the survivor.
@Suite struct ForcedStartTests {
    private static let database: String = "data/member/snap/db"
    /// The bump of a member whose clock is before 2025, as the simulation's is.
    private static let bump: Int64 = 1_000_000_000

    /// Returns a cluster whose members are all down, and whose log still begins with its first entry. Member 0 has the
    /// keys `a` and `b`, the latter only in its log, and is set to force a new cluster.
    private func lostCluster(of count: Int = 3, seed: UInt64 = 1) throws -> SimulatedCluster {
        let cluster = try SimulatedCluster(count, seed: seed) { $0.snapshotCount = 100_000 }
        try #require(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
        try put("a", "1", at: 0, cluster)
        try cluster.pass(.seconds(1))
        cluster.busyBackends = [0]
        // This transaction fails if it is applied after the bump, or before the put.
        try put("b", "1", at: 0, cluster)
        _ = try ask(Self.txn(putting: "b", "2", ifModifiedAt: 3), at: 0, cluster).get()
        try cluster.pass(.milliseconds(100))
        for i in 0..<count { cluster.crash(i, .loseUnsynced) }
        cluster.busyBackends = []
        cluster.configure(0) { $0.forcesNewCluster = true }
        return cluster
    }

    private static func txn(putting key: String, _ value: String, ifModifiedAt revision: Int64) throws
        -> ClientRequest.Body
    {
        let request = Etcdserverpb_TxnRequest.with {
            $0.compare = [
                .with {
                    $0.key = .init(key.utf8)
                    $0.target = .mod
                    $0.modRevision = revision
                }
            ]
            $0.success = [
                .with {
                    $0.requestPut.key = .init(key.utf8)
                    $0.requestPut.value = .init(value.utf8)
                }
            ]
        }
        return .txn(try request.serializedBytes(), .write)
    }

    private func pairs(_ cluster: SimulatedCluster) throws -> [String: String] {
        try KV.pairs(try ask(try KV.all(), at: 0, cluster).get())
    }

    /// Adds a learner to the cluster of member 0, and returns its index once it is ready.
    private func join(_ cluster: SimulatedCluster) throws -> Int {
        let index: Int = cluster.members.count
        let url: String = "http://joiner\(index):2380"
        let added = try Etcdserverpb_MemberAddResponse(
            serializedBytes: try ask(.memberAdd(peerURLs: [url], isLearner: true), at: 0, cluster).get())
        try cluster.join(MemberID(added.member.id), url: url, cluster: JoinedCluster(added.header, added.members))
        try #require(try cluster.run { $0[index].isReady })
        return index
    }

    /// Expects that member 0 runs alone above the bump with all its keys, and that a new member gets the same store.
    private func expectBumped(_ cluster: SimulatedCluster, _ comment: Comment) throws {
        #expect(try pairs(cluster) == ["a": "1", "b": "2"], comment)
        let store: KeyValueStore = cluster[0].core.applier.store
        #expect(cluster[0].core.memberCount == 1, comment)
        #expect(store.compactRevision > Self.bump && store.compactRevision < 2 * Self.bump, comment)
        try put("b", "2", at: 0, cluster)
        let joined: Int = try join(cluster)
        try #require(try cluster.run { !$0[0].core.isCompacting && !$0[joined].core.isCompacting }, comment)
        let theirs: KeyValueStore = cluster[joined].core.applier.store
        #expect(theirs.currentRevision == store.currentRevision, comment)
        #expect(try theirs.hashKV(0) == store.hashKV(0), comment)
    }

    @Test(arguments: [(1, false), (2, false), (3, true), (4, true)])
    func bumpsOnlyIfTheOthersAreAQuorum(members: Int, bumps: Bool) throws {
        let cluster = try lostCluster(of: members)
        try cluster.restart(0)
        if bumps { return try expectBumped(cluster, "\(members) members") }
        #expect(try pairs(cluster) == ["a": "1", "b": "2"])
        #expect(cluster[0].core.revision == 4 && cluster[0].core.applier.store.compactRevision == -1)
    }

    @Test(arguments: [false, true]) func onlyVotersCount(survivorIsLearner: Bool) throws {
        let cluster = try SimulatedCluster(1)
        try put("a", "1", at: 0, cluster)
        let learner: Int = try join(cluster)
        for i in [0, learner] { try cluster.stop(i) }
        let survivor: Int = survivorIsLearner ? learner : 0
        cluster.configure(survivor) { $0.forcesNewCluster = true }
        try cluster.restart(survivor)
        try put("b", "1", at: survivor, cluster)
        #expect((cluster[survivor].core.revision > Self.bump) == survivorIsLearner)
    }

    /// The other two may have committed the addition, and then writes, without the survivor's knowledge.
    @Test func aVoterWhoseAdditionMayBeCommittedCounts() throws {
        // The strict check would wait for a read index, which a deaf leader does not get.
        let cluster = try SimulatedCluster(2) { $0.strictReconfigurationCheck = false }
        try cluster.pass(.seconds(10))
        let leader: Int = try #require(cluster.leader)
        cluster.deaf = [leader]
        cluster[leader].post([ClientRequest(callID: 1, body: .memberAdd(peerURLs: ["http://x:2380"], isLearner: false))]
        )
        try cluster.pass(.milliseconds(100))
        for i in 0..<2 { cluster.kill(i) }
        cluster.configure(leader) { $0.forcesNewCluster = true }
        try cluster.restart(leader)
        #expect(cluster[leader].core.revision > Self.bump)
    }

    @Test func theRevisionFollowsAClockThatIsSetAndARepeatedStartKeepsIt() throws {
        let cluster = try lostCluster()
        let secondDayOf2025: Int64 = 1_735_776_000_000
        cluster.memberClocks[0].setWallError(milliseconds: secondDayOf2025 - cluster.clock.unixMilliseconds())
        for _ in 0..<2 {
            try cluster.restart(0)
            #expect(try pairs(cluster).count == 2 && cluster[0].core.revision == 86_400 * 100_000)
            cluster.crash(0, .loseUnsynced)
        }
    }

    /// The seed selects a local disk or one with the rules of NFS.
    @Test(arguments: [1, 2] as [UInt64], [true, false])
    func aCrashAtAnySyncLeavesTheOldClusterOrTheBumpedOne(seed: UInt64, keepsFlag: Bool) throws {
        let cluster = try lostCluster(seed: seed)
        let before: SimDisk = cluster.disks[0]
        var finishedWithoutFlag: Int = 0
        for sync in 1... {
            let disk: SimDisk = before.crash(.keepUnsynced)
            disk.stop(atSync: disk.syncCount + sync)
            cluster.disks[0] = disk
            cluster.configure(0) { $0.forcesNewCluster = true }
            let isInterrupted: Bool = (try? cluster.restart(0)) == nil
            cluster.configure(0) { $0.forcesNewCluster = keepsFlag }
            for policy in CrashPolicy.all(seeds: [UInt64(sync)]) {
                for i in cluster.members.indices { cluster.kill(i) }
                cluster.disks[0] = disk.crash(policy)
                try cluster.restart(0)
                let comment: Comment = "sync \(sync), \(policy)"
                if !keepsFlag, cluster[0].core.revision < Self.bump {
                    // The forced start had not taken effect, so the member waits for its former peers.
                    try cluster.pass(.milliseconds(50))
                    #expect(isInterrupted && cluster[0].core.memberCount == 3, comment)
                    continue
                }
                if isInterrupted, !keepsFlag { finishedWithoutFlag += 1 }
                try expectBumped(cluster, comment)
            }
            if !isInterrupted { break }
        }
        #expect(keepsFlag || finishedWithoutFlag > 10)
    }

    /// Operators put an old copy of the database back, and the log then replays what the copy lacks.
    @Test func aDatabaseFromBeforeTheBumpIsBumpedAtTheSameEntry() throws {
        let cluster = try lostCluster()
        let older: [UInt8] = try cluster.disks[0].contents(of: Self.database)
        try cluster.restart(0)
        try put("a", "1", at: 0, cluster)
        let revision: Int64 = cluster[0].core.revision
        try cluster.stop(0)
        try cluster.disks[0].install(older, at: Self.database)
        cluster.configure(0) { $0.forcesNewCluster = false }
        try cluster.restart(0)
        #expect(try pairs(cluster).count == 2 && cluster[0].core.revision == revision)
        try expectBumped(cluster, "an older database")
    }

    @Test func aDatabaseThatHasABumpIsBumpedAgain() throws {
        let cluster = try lostCluster()
        try cluster.restart(0)
        let learner: Int = try join(cluster)
        let first: Int64 = cluster[0].core.revision
        for i in [0, learner] { try cluster.stop(i) }
        cluster.configure(learner) { $0.forcesNewCluster = true }
        try cluster.restart(learner)
        #expect(try KV.pairs(try ask(try KV.all(), at: learner, cluster).get()) == ["a": "1", "b": "2"])
        #expect(cluster[learner].core.revision >= first + Self.bump)
    }
}
