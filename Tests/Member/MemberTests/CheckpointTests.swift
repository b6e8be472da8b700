import Base
import ClusterSimulation
import MartletApply
import MartletBackend
import MartletEtcdProto
import MartletMemberCore
import Platform
import PlatformSim
import Simulation
import Testing

/// The backend file is committed by what has gathered.
@Suite struct CheckpointTests {
    private func started(members: Int = 3, _ configure: (inout MemberConfiguration) -> Void = { _ in }) throws
        -> SimulatedCluster
    {
        let cluster = try SimulatedCluster(members) {
            // A long interval shows what else causes a commit.
            ($0.snapshotCount, $0.checkpointAge) = (100_000, .seconds(30))
            configure(&$0)
        }
        #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
        #expect(try waitForCommit(cluster) < .seconds(1), "a new member's name is needed in the file")
        _ = try cluster.run(upTo: .seconds(35)) { _ in false }
        return cluster
    }

    private func waitForCommit(_ cluster: SimulatedCluster) throws -> Duration {
        let (start, backend) = (cluster.clock.now(), cluster[0].core.applier.backend)
        #expect(try cluster.run(upTo: .seconds(60)) { _ in !backend.hasChanges && !backend.isCommitting })
        return cluster.clock.now() - start
    }

    private func value(_ bytes: Int) -> String { String(repeating: "v", count: bytes) }

    @Test func aFewChangesWaitForTheInterval() throws {
        let cluster = try started()
        try put("a", "1", at: 0, cluster)
        _ = try cluster.run(upTo: .seconds(20)) { _ in false }
        try put("b", "1", at: 0, cluster)
        #expect((.seconds(9)...Duration.seconds(11)).contains(try waitForCommit(cluster)))
    }

    /// A copy of the file serves as a backup.
    @Test(arguments: [1, 3]) func byDefaultAChangeIsInTheFileWithinASecond(members: Int) throws {
        let cluster = try started(members: members) { $0.checkpointAge = MemberConfiguration().checkpointAge }
        try put("a", "1", at: 0, cluster)
        #expect((.milliseconds(500)...Duration.milliseconds(950)).contains(try waitForCommit(cluster)))
    }

    @Test func theFlagBoundsTheWait() throws {
        let cluster = try started { $0.checkpointAge = .zero }
        try put("a", "1", at: 0, cluster)
        #expect(try waitForCommit(cluster) < .milliseconds(150))
    }

    @Test(arguments: [(nil, 5), (Int64(32 << 20), 1)] as [(Int64?, Int)])
    func manyBytesDoNotWait(quota: Int64?, megabytes: Int) throws {
        let cluster = try started { $0.quotaBytes = quota }
        for number in 0..<megabytes { try put("k\(number)", value(1_000_000), at: 0, cluster) }
        let commits = cluster[0].core.applier.backend.commits
        #expect(try cluster.run(upTo: .milliseconds(150)) { $0[0].core.applier.backend.commits > commits })
    }

    @Test func entriesThatTookLongDoNotWait() throws {
        let cluster = try started()
        try put("a", "1", at: 0, cluster)
        cluster[0].core.applied(in: CheckpointSchedule.replayLimit)
        #expect(try waitForCommit(cluster) < .milliseconds(150))
    }

    @Test func aCompactionDoesNotWaitAndItsRowsAreNeverWritten() throws {
        let cluster = try started()
        for _ in 0..<20 { try put("a", value(100_000), at: 0, cluster) }
        _ = try ask(KV.compact(at: cluster[0].core.revision), at: 0, cluster).get()
        var largest = 0
        #expect(
            try cluster.run(upTo: .seconds(1)) {
                largest = max(largest, $0[0].core.applier.backend.size)
                return !$0[0].core.applier.backend.hasChanges && !$0[0].core.applier.backend.isCommitting
            })
        #expect(largest < 500_000)
    }

    @Test func sizesIncludeWhatWaits() throws {
        let cluster = try started()
        let before = cluster[0].core.statistics()
        try put("a", value(500_000), at: 0, cluster)
        let waiting = cluster[0].core.statistics()
        #expect(waiting.databaseSizeInUse - before.databaseSizeInUse > 490_000)
        #expect(waiting.databaseSize >= waiting.databaseSizeInUse)
        #expect(try waitForCommit(cluster) > .seconds(29))
        #expect(abs(cluster[0].core.statistics().databaseSizeInUse - waiting.databaseSizeInUse) < 30_000)
    }

    /// A member without a quorum applies what its log calls committed, and no more.
    @Test func theLastPutSurvivesTheLossOfPowerAndQuorum() throws {
        let cluster = try SimulatedCluster(3) { ($0.snapshotCount, $0.checkpointAge) = (100_000, .seconds(30)) }
        #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
        _ = try cluster.run(upTo: .seconds(2)) { _ in false }
        try put("last", "1", at: 0, cluster)
        _ = try cluster.run(upTo: .seconds(1)) { _ in false }
        #expect(cluster[1].core.applier.backend.hasChanges)
        for member in 0..<3 { cluster.crash(member, .loseUnsynced) }
        try cluster.restart(1)
        _ = try cluster.run(upTo: .seconds(1)) { _ in false }
        #expect(cluster[1].core.revision == 2)
    }
}
