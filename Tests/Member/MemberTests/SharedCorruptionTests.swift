import Base
import ClusterSimulation
import MartletApply
import MartletBackend
import MartletEtcdProto
import MartletIntegrity
import MartletMemberCore
import Platform
import PlatformSim
import Simulation
import Testing

/// Quarantine and resynchronisation when several members have wrong data. etcd, without its checks, serves on all.
@Suite struct SharedCorruptionTests {
    private static let right: String = "the right value"

    private func started(_ count: Int = 3, resyncs: Bool = false) throws -> SimulatedCluster {
        let cluster = try SimulatedCluster.ready(count) { $0.resyncsCorruptMember = resyncs }
        try put("key", Self.right, at: 0, cluster)
        try cluster.pass(.seconds(1))
        return cluster
    }

    private func restart(_ i: Int, _ cluster: SimulatedCluster, after change: () throws -> Void) throws {
        try cluster.stop(i)
        try change()
        try cluster.restart(i)
        try cluster.pass(.seconds(3))
    }

    /// The last letter of the member's value becomes `letter`.
    private func damage(_ i: Int, to letter: Unicode.Scalar, _ cluster: SimulatedCluster) throws {
        try restart(i, cluster) {
            try cluster.alterRow(of: "key", at: i) { $0.dropLast() + [UInt8(ascii: letter)] }
        }
    }

    /// Every member compares itself with the others, as after a new connection.
    private func compare(_ cluster: SimulatedCluster, thenWait time: Duration = .seconds(5)) throws {
        for i in cluster.members.indices { cluster[i].receive(.corruption(.divergenceReported(number: .max))) }
        try cluster.pass(time)
    }

    private func quarantined(_ cluster: SimulatedCluster) -> [Int] {
        cluster.members.indices.filter { cluster.members[$0]?.core.quarantine != nil }
    }

    private func value(at i: Int, _ cluster: SimulatedCluster) throws -> String? {
        try KV.pairs(try ask(try KV.get("key"), at: i, cluster).get())["key"]
    }

    /// Puts at a member until it has finished another window of entries.
    private func finishNextInterval(at i: Int, _ cluster: SimulatedCluster) throws {
        let last: LogIndex? = cluster[i].core.statistics().applyChecksums.last?.index
        let calls: [UInt64] = Array(100..<200)
        for _ in 0..<12 where cluster[i].core.statistics().applyChecksums.last?.index == last {
            cluster[i].post(try calls.map { ClientRequest(callID: $0, body: try KV.put("k\($0 % 9)", "v")) })
            try #require(try cluster.run { cluster in calls.allSatisfy { cluster[i].responses[$0] != nil } })
            for call in calls { _ = cluster[i].takeResponse(call) }
        }
        try #require(cluster[i].core.statistics().applyChecksums.last?.index != last)
    }

    // MARK: Quarantine

    @Test func ifAllDifferAllServe() throws {
        let cluster = try started(resyncs: true)
        try damage(0, to: "X", cluster)
        try damage(1, to: "Y", cluster)
        try compare(cluster, thenWait: .seconds(30))
        #expect((0..<3).allSatisfy { cluster[$0].core.statistics().corruptionChecks > 0 })
        #expect(cluster.databasesFetched == 0)
        for i in 0..<3 { try put("other", "v", at: i, cluster) }
    }

    /// In each window two members agree, so each has a majority against it once.
    @Test func checksumsThatDifferInTurnLeaveAQuorumServing() throws {
        let cluster = try started()
        for i in 0..<3 {
            try restart(i, cluster) {
                // The checksum of the current window: its index, the checksum, a version.
                try cluster.alterRow(of: "martlet", at: i) { row in
                    row.count == 13 && row[0] == 0 ? Array(row[..<11]) + [row[11] ^ 1, row[12]] : nil
                }
            }
            try finishNextInterval(at: 2, cluster)
            try cluster.pass(.seconds(9))
            #expect(quarantined(cluster) == [0], "after member \(i) has differed")
        }
        #expect(cluster[1].core.divergences.contains { $0.member == cluster.id(2) }, "the difference is reported")
        for i in 1..<3 { try put("other", "v", at: i, cluster) }
    }

    @Test func aMemberInQuarantineCondemnsNoOther() throws {
        let cluster = try started()
        cluster.configure(2) { $0.resyncsCorruptMember = true }
        try restart(2, cluster) {}
        try damage(0, to: "X", cluster)
        try compare(cluster)
        try #require(quarantined(cluster) == [0])
        try damage(1, to: "X", cluster)
        for _ in 0..<2 { try compare(cluster, thenWait: .seconds(15)) }
        #expect(quarantined(cluster) == [0])
        #expect(try value(at: 2, cluster) == Self.right)
    }

    /// As after a restore from the file of a member in quarantine.
    @Test func ifAllAreMarkedAndEqualAllServe() throws {
        let cluster = try started()
        for i in 0..<3 {
            Quarantine(reason: "copied", evidence: .rows).store(in: cluster[i].core.applier.backend)
            try cluster.stop(i)
        }
        for i in 0..<3 { try cluster.restart(i) }
        #expect(quarantined(cluster) == [0, 1, 2])
        #expect(try cluster.run { quarantined($0).isEmpty })
    }

    // MARK: Leadership

    @Test func twoInQuarantineDoNotHandLeadershipToEachOther() throws {
        let cluster = try started(5)
        let wrong: [Int] = Array((0..<5).sorted { cluster.id($0) < cluster.id($1) }.prefix(2))
        for i in wrong { try damage(i, to: "X", cluster) }
        try compare(cluster, thenWait: .seconds(9))
        try #require(quarantined(cluster) == wrong.sorted())
        let leader: Int = try #require(cluster.leader)
        try #require(!wrong.contains(leader))
        let term: UInt64 = cluster[leader].core.term.rawValue
        cluster[leader].post([ClientRequest(callID: 2, body: .moveLeader(to: cluster.id(wrong[0])))])
        try cluster.pass(.seconds(10))
        #expect(cluster[leader].core.term.rawValue == term + 2, "there, and away again")
        #expect(cluster.leader.map(wrong.contains) == false)
    }

    /// A cluster whose leader is about to go into quarantine, while a follower needs a snapshot.
    private func withOutvotedLeader(
        behind offset: Int
    ) throws -> (cluster: SimulatedCluster, leader: Int, behind: Int, current: Int) {
        let cluster = try started()
        let leader: Int = try #require(cluster.leader)
        let (behind, current): (Int, Int) = ((leader + offset) % 3, (leader + 3 - offset) % 3)
        cluster.cutOff = [behind]
        try finishNextInterval(at: leader, cluster)
        let interval: ApplyChecksum.Interval = try #require(cluster[leader].core.statistics().applyChecksums.last)
        let other = PeerChecksums(intervals: [ApplyChecksum.Interval(index: interval.index, hash: interval.hash ^ 1)])
        for i in [behind, current] { cluster[leader].receive(.applyChecksums(of: cluster.id(i), other)) }
        cluster.cutOff = []
        return (cluster, leader, behind, current)
    }

    /// A leader takes no change while it hands over.
    @Test(arguments: [1, 2]) func leadershipGoesToAMemberThatCanTakeIt(offset: Int) throws {
        let (cluster, leader, _, current) = try withOutvotedLeader(behind: offset)
        #expect(try cluster.run(upTo: .milliseconds(500)) { $0.leader == current })
        #expect(quarantined(cluster) == [leader])
        try put("other", "v", at: current, cluster)
    }

    /// etcd would copy the wrong data, and go on.
    @Test func aLeaderInQuarantineSendsNoSnapshotEvenForAQuorum() throws {
        let (cluster, _, behind, current) = try withOutvotedLeader(behind: 1)
        cluster.crash(current, .keepUnsynced)
        try cluster.pass(.seconds(10))
        #expect(cluster.snapshotsSent == 0)
        try cluster.restart(current)
        #expect(try cluster.run { $0.leader == current && $0[behind].core.revision == $0[current].core.revision })
        #expect(cluster.snapshotsSent > 0)
    }

    // MARK: Resynchronisation

    @Test(arguments: ["X", "Y"] as [Unicode.Scalar]) func twoOfFiveHealFromTheOthers(second: Unicode.Scalar) throws {
        let cluster = try started(5, resyncs: true)
        try damage(0, to: "X", cluster)
        try damage(1, to: second, cluster)
        try compare(cluster, thenWait: .seconds(15))
        #expect(cluster.databasesFetched == 2)
        for i in 0..<5 { #expect(try value(at: i, cluster) == Self.right, "member \(i)") }
    }

    /// The source goes wrong between the comparison and the copy, and then has a twin.
    @Test func aCopyOfWrongDataOutvotesNobody() throws {
        let cluster = try started(resyncs: true)
        cluster.holdsFetchedDatabases = true
        try damage(0, to: "X", cluster)
        try compare(cluster)
        try #require(cluster.databasesFetched == 1)
        try damage(1, to: "Y", cluster)
        try cluster.storeDatabase(of: 1, at: 0)
        cluster.tellFetchedDatabase(0)
        cluster.holdsFetchedDatabases = false
        for _ in 0..<2 { try compare(cluster, thenWait: .seconds(15)) }
        #expect(cluster[0].lines.contains { $0.message.hasPrefix("took another member's database") })
        #expect(quarantined(cluster) == [0])
        #expect(try value(at: 2, cluster) == Self.right)
        #expect(cluster.databasesFetched == 1, "nothing proves a source right")
    }

    /// The limit of a vote, and the reason why resynchronisation is off by default.
    @Test(arguments: [false, true]) func theSameDamageOnAMajorityWins(resyncs: Bool) throws {
        let cluster = try started(resyncs: resyncs)
        for i in 0..<2 { try damage(i, to: "X", cluster) }
        try compare(cluster, thenWait: .seconds(15))
        #expect(quarantined(cluster) == (resyncs ? [] : [2]))
        for i in 0..<(resyncs ? 3 : 2) { #expect(try value(at: i, cluster) == "the right valuX") }
    }
}
