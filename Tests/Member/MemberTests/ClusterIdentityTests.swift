import Base
import ClusterSimulation
import MartletMemberCore
import MartletMemberRuntime
import Platform
import PlatformSim
import Testing

/// Members that lose their directories and bootstrap again, and the ordinary uses that must not look like that.
@Suite struct ClusterIdentityTests {
    private let file = "data/member/cluster-identity"

    private func ready(_ count: Int, seed: UInt64 = 1) throws -> SimulatedCluster {
        let cluster = try SimulatedCluster(count, seed: seed) { $0.corruptionCheckInterval = .seconds(1) }
        try awaitReady(0..<count, cluster)
        return cluster
    }

    private func awaitReady(_ members: Range<Int>, _ cluster: SimulatedCluster) throws {
        try #require(try cluster.run { cluster in members.allSatisfy { cluster[$0].isReady } })
    }

    private func wipe(_ members: Range<Int>, _ cluster: SimulatedCluster) throws {
        for i in members {
            cluster.kill(i)
            cluster.replaceDisk(i, by: SimDisk())
        }
        for i in members { try cluster.restart(i) }
    }

    private func write(_ count: Int, _ prefix: String, at i: Int, _ cluster: SimulatedCluster) throws {
        for number in 0..<count { try put("\(prefix)\(number)", "v", at: i, cluster) }
    }

    private func pass(seconds: Int, _ cluster: SimulatedCluster) throws {
        _ = try cluster.run(upTo: .seconds(seconds)) { _ in false }
    }

    private func identities(_ cluster: SimulatedCluster) -> Set<String?> {
        Set(cluster.members.compactMap(\.self).map { $0.core.clusterIdentity?.description })
    }

    @Test(arguments: [(3, 30, 5, false), (3, 5, 60, false), (3, 10, 10, true), (5, 20, 5, true)])
    func survivorsStayApartAndKeepTheirData(size: Int, old: Int, new: Int, keptRunning: Bool) throws {
        let cluster = try ready(size)
        let wiped = 0..<size / 2 + 1
        let survivors = wiped.upperBound..<size
        try write(old, "old", at: 0, cluster)
        try pass(seconds: 1, cluster)
        for i in survivors { if keptRunning { cluster.cutOff.insert(i) } else { try cluster.stop(i) } }
        try wipe(wiped, cluster)
        try awaitReady(wiped, cluster)
        try write(new, "new", at: 0, cluster)

        cluster.cutOff = []
        for i in survivors where !keptRunning { try cluster.restart(i) }
        try pass(seconds: 10, cluster)
        try write(1, "later", at: 0, cluster)
        try pass(seconds: 2, cluster)
        for i in 0..<size {
            let core = cluster[i].core
            let isWiped = wiped.contains(i)
            #expect(core.revision == Int64(isWiped ? new + 2 : old + 1))
            #expect(core.hasLeader == isWiped)
            #expect(core.quarantine == nil)
            let foreign = (isWiped ? survivors : wiped).map(cluster.id).sorted()
            #expect(core.statistics().foreignMembers.map(\.member) == foreign)
            #expect(cluster[i].lines.count { $0.message.contains("another cluster with the same ID") } == foreign.count)
        }
    }

    @Test func aSurvivorThatTheNewClusterDoesNotKnowIsReported() throws {
        let cluster = try ready(3)
        let record = IdentityRecord(cluster: cluster[0].core.clusterID, member: MemberID(9), identity: .init("a:1"))
        cluster[0].receive(.identity(of: record.member, IdentityStatus(record, stage: .history)))
        #expect(cluster[0].metrics()?.foreignMembers.map(\.member) == [record.member])
    }

    @Test func wipedMembersThatReachTheSurvivorGetItsData() throws {
        let cluster = try ready(3)
        try write(20, "old", at: 2, cluster)
        let former = identities(cluster)
        try cluster.stop(2)
        try wipe(0..<2, cluster)
        try cluster.restart(2)
        try awaitReady(0..<3, cluster)
        #expect((0..<3).map { cluster[$0].core.revision } == [21, 21, 21])
        #expect(identities(cluster) == former)
    }

    /// The survivor's contact comes at every moment of the others' bootstrap.
    @Test(arguments: 0..<8) func noMomentMixesTheTwoHistories(steps: Int) throws {
        let cluster = try ready(3, seed: UInt64(steps))
        try write(5, "old", at: 2, cluster)
        try cluster.stop(2)
        try wipe(0..<2, cluster)
        for _ in 0..<steps { try cluster.step() }
        try cluster.restart(2)
        try #require(try cluster.run { $0[0].isReady || $0[1].isReady })
        try pass(seconds: 3, cluster)
        for i in 0..<3 {
            let hasOldIdentity = cluster[i].core.clusterIdentity == cluster[2].core.clusterIdentity
            #expect(cluster[i].core.revision == (hasOldIdentity ? 6 : 1))
        }
    }

    @Test(arguments: 1...12 as ClosedRange<UInt64>) func aBootstrapWithFaultsEndsWithOneIdentity(seed: UInt64) throws {
        let size = seed.isMultiple(of: 2) ? 3 : 5
        let cluster = try SimulatedCluster(size, seed: seed)
        var random = SeededGenerator(seed: seed)
        var seen: Set<String?> = [nil]
        for _ in 0..<60 {
            let i = random.next(below: size)
            switch random.next(below: 8) {
            case 0:
                cluster.crash(i, random.chance(1, in: 2) ? .loseUnsynced : .keepUnsynced)
                try cluster.restart(i)
            case 1: cluster.cutLinks.formSymmetricDifference([[i, random.next(below: size)]])
            case 2: cluster.busyBackends.formSymmetricDifference([i])
            default: break
            }
            try cluster.step()
            seen.formUnion(identities(cluster))
            if let leader = cluster.leader { #expect(cluster[leader].core.clusterIdentity != nil) }
        }
        cluster.cutLinks = []
        cluster.busyBackends = []
        try awaitReady(0..<size, cluster)
        #expect(!identities(cluster).contains(nil))
        #expect(seen.union(identities(cluster)).count == 2)
    }

    @Test func aClusterGetsItsIdentityWithTheLastUpgrade() throws {
        let cluster = try ready(3)
        for i in 0..<3 {
            try cluster.stop(i)
            try cluster.removeIdentity(i)
            cluster.setUnawareOfIdentities(i, true)
        }
        for i in 0..<3 { try cluster.restart(i) }
        for i in 0..<3 {
            try pass(seconds: 5, cluster)
            #expect(identities(cluster) == [nil])
            try cluster.stop(i)
            cluster.setUnawareOfIdentities(i, false)
            try cluster.restart(i)
            try awaitReady(0..<3, cluster)
            try write(1, "k", at: i, cluster)
        }
        #expect(try cluster.run { !identities($0).contains(nil) })
        #expect(identities(cluster).count == 1)
    }

    @Test(arguments: ["", "{\"cluster\":", #"{"cluster":"1","member":"2","identity":"abc"}"#])
    func aMemberWithAnUnusableFileGetsTheIdentityAgain(content: String) throws {
        let cluster = try ready(3)
        let former = identities(cluster)
        try cluster.stop(0)
        let bytes = Array(content.utf8)
        try cluster.disks[0].open(file, .truncate).write(bytes.span.bytes, at: 0)
        try cluster.restart(0)
        #expect(cluster[0].core.clusterIdentity == nil)
        #expect(try cluster.run { identities($0) == former })
    }

    @Test func anIdentityOfAnotherOriginIsLeftOver() throws {
        let cluster = try SimulatedCluster(3)
        cluster.kill(0)
        let stale = IdentityRecord(
            cluster: cluster[1].core.clusterID, member: cluster.id(0),
            identity: ClusterIdentity(unixMilliseconds: 0, random: 0, origin: 7))
        let bytes = Array(stale.text.utf8)
        try cluster.disks[0].open(file, .truncate).write(bytes.span.bytes, at: 0)
        try cluster.restart(0)
        try awaitReady(0..<3, cluster)
        #expect(identities(cluster).count == 1)
        #expect(cluster[0].core.clusterIdentity != stale.identity)
    }

    @Test func aNewLogDoesNotInheritTheIdentityOfTheFormerOne() throws {
        let cluster = try ready(1)
        let former = identities(cluster)
        try cluster.stop(0)
        for directory in ["data/member/wal", "data/member/snap"] {
            for name in try cluster.disks[0].list(directory) { try cluster.disks[0].remove("\(directory)/\(name)") }
        }
        try cluster.restart(0)
        #expect(try cluster.run { !identities($0).contains(nil) })
        #expect(identities(cluster) != former)
    }

    @Test func aFullDiskOnlyDelaysTheIdentity() throws {
        let cluster = try SimulatedCluster(1)
        cluster.fillDisk(at: file, of: 0)
        try awaitReady(0..<1, cluster)
        try pass(seconds: 3, cluster)
        #expect(identities(cluster) == [nil])
        #expect(cluster[0].lines.count { $0.message == "cannot store the cluster's identity" } == 1)
        _ = cluster.healDisk(0)
        #expect(try cluster.run { !identities($0).contains(nil) })
    }

    // MARK: A member that has bootstrapped alone

    private func call(from cluster: ClusterID = ClusterID(0xc), expectsNewMember: Bool = false) -> PeerReport {
        .calledByOtherCluster(ForeignCall(member: MemberID(0xb), cluster: cluster, expectsNewMember: expectsNewMember))
    }

    @Test(arguments: [false, true]) func aLoneMemberThatAnotherClusterCallsStaysDown(hasRestarted: Bool) throws {
        let cluster = try ready(1)
        try write(1, "k", at: 0, cluster)
        if hasRestarted {
            try cluster.stop(0)
            try cluster.restart(0)
        }
        let caller = hasRestarted ? cluster[0].core.clusterID : ClusterID(0xc)
        let call = call(from: caller)
        cluster[0].receive(call)
        cluster[0].iterate()
        #expect(cluster[0].failure?.description.contains("member b of cluster \(caller) calls this member") == true)
        cluster.crash(0, .loseUnsynced)
        let marker = "data/member/claimed-by-another-cluster"
        for _ in 0..<2 {
            let error = #expect(throws: MemberError.self) { try cluster.restart(0) }
            #expect(error?.description.hasSuffix("rm -- \(marker)") == true)
        }

        // The operator keeps the new cluster, which further calls do not stop.
        try cluster.disks[0].remove(marker)
        try cluster.restart(0)
        cluster[0].receive(call)
        try awaitReady(0..<1, cluster)
        try write(1, "k", at: 0, cluster)
    }

    @Test(arguments: [1, 3]) func aClusterOfSeveralMembersIsNotStopped(size: Int) throws {
        let cluster = try ready(size)
        if size == 1 { _ = try ask(.memberAdd(peerURLs: ["http://new:2380"], isLearner: true), at: 0, cluster).get() }
        cluster[0].receive(call())
        try write(1, "k", at: 0, cluster)
    }

    @Test func aRestartedMemberIsNotStoppedByAClusterWithAnotherID() throws {
        let cluster = try ready(1)
        try cluster.stop(0)
        try cluster.restart(0)
        cluster[0].receive(call())
        try write(1, "k", at: 0, cluster)
    }

    @Test(arguments: [0, 1]) func aMistakenAdditionStopsOnlyAMemberWithoutData(keys: Int) throws {
        let cluster = try ready(1)
        try write(keys, "k", at: 0, cluster)
        cluster[0].receive(call(expectsNewMember: true))
        cluster[0].iterate()
        #expect((cluster[0].failure == nil) == (keys > 0))
    }
}
