import Base
import ClusterSimulation
import MartletEtcdProto
import MartletMemberCore
import MartletMemberRuntime
import Platform
import PlatformSim
import RaftCore
import Testing

/// Leaders' snapshots that meet a member in the middle of something.
@Suite("Arrival of snapshots") struct SnapshotArrivalTests {
    private func started(_ configure: (inout MemberConfiguration) -> Void = { _ in }) throws -> SimulatedCluster {
        let cluster = try SimulatedCluster(3, configure: configure)
        #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
        return cluster
    }

    private func put(_ count: Int, at i: Int, _ cluster: SimulatedCluster) throws {
        for n in 0..<count { try MemberTests.put("k", "\(n)", at: i, cluster) }
    }

    // MARK: An own snapshot that is under way

    /// How many puts come first, and how many steps lie between the last appends and the snapshot. The member has just
    /// begun a snapshot of its own then, and its backend's commit is under way.
    struct Moment: Sendable {
        var puts: Int
        var steps: Int
    }

    /// A follower reads slowly: first the appends that have waited for it, then a snapshot. It is stopped in an orderly
    /// way afterwards, and started again.
    private func restart(after moment: Moment, _ configure: (inout MemberConfiguration) -> Void) throws {
        let cluster = try started(configure)
        let leader = try #require(cluster.leader)
        let follower = (leader + 1) % 3
        try put(moment.puts, at: leader, cluster)
        for _ in 0..<5 { try cluster.step() }
        cluster.stopReading(follower, capacity: 6)
        try put(76, at: leader, cluster)
        #expect(try cluster.run { $0.unread[follower]?.snapshots.isEmpty == false })
        cluster.readAppends(follower)
        for _ in 0..<moment.steps { try cluster.step() }
        cluster.readSnapshot(follower)
        cluster.resumeReading(follower)
        #expect(try cluster.run { $0[follower].lines.contains { $0.message == "applied snapshot" } })
        for _ in 0..<20 { try cluster.step() }
        try put(3, at: leader, cluster)
        for _ in 0..<20 { try cluster.step() }
        try cluster.stop(follower)
        try cluster.restart(follower)
        #expect(try cluster.run { $0[follower].isReady && $0[follower].core.revision == $0[leader].core.revision })
    }

    private static let moments = (29...32).flatMap { puts in (1...3).map { Moment(puts: puts, steps: $0) } }

    @Test("A member starts again after a snapshot that met one of its own", arguments: moments)
    func theOwnOneIsDropped(moment: Moment) throws { try restart(after: moment) { _ in } }

    // MARK: A second one during an installation

    /// A member's backend is busy when a leader's snapshot arrives, and until further ones have come.
    /// - Parameter count: the further ones. The first is that of another leader.
    private func install(_ count: Int, _ configure: (inout MemberConfiguration) -> Void = { _ in }) throws {
        let cluster = try started {
            $0.maxSnapshots = 1
            configure(&$0)
        }
        var leader = try #require(cluster.leader)
        let (away, other) = ((leader + 1) % 3, (leader + 2) % 3)
        cluster.cutOff = [away]
        try put(100, at: leader, cluster)
        cluster.cutOff = []
        #expect(try cluster.run { $0.snapshotsSent == 1 })
        cluster.busyBackends = [away]
        for _ in 0..<10 { try cluster.step() }
        _ = try ask(.moveLeader(to: cluster.id(other)), at: leader, cluster).get()
        leader = other
        for number in 1...count {
            // A leader keeps its log for a while for whom it has sent a snapshot.
            if number > 1 { for _ in 0..<3_100 { try cluster.step() } }
            try put(100, at: leader, cluster)
            #expect(try cluster.run { $0.snapshotsSent == 1 + number })
            for _ in 0..<10 { try cluster.step() }
        }
        cluster.busyBackends = []
        #expect(try cluster.run { $0[away].core.revision == $0[leader].core.revision })
        let installed = cluster[away].lines.filter { $0.message == "applied snapshot" }
        #expect(installed.count == 2, "what is overtaken before its turn is skipped")
        try MemberTests.put("k", "after", at: away, cluster)
        for i in 0..<3 { #expect(try KV.pairs(ask(KV.get("k"), at: i, cluster).get()) == ["k": "after"]) }
        // All of that is in the log in such an order that it opens again.
        cluster.crash(away, .loseUnsynced)
        try cluster.restart(away)
        #expect(try cluster.run { $0[away].isReady && $0[away].core.revision == $0[leader].core.revision })
    }

    @Test("Snapshots that come while another is being installed: the newest is installed next", arguments: [1, 2])
    func theNewestIsNext(count: Int) throws { try install(count) }

    #if DEBUG
        /// The control: with the mistakes that these tests are for, they fail.
        @Test func mistakesAreSeen() {
            #expect(throws: MemberError.self) {
                for moment in Self.moments { try restart(after: moment) { $0.fault = .recordOlderSnapshotLast } }
            }
            #expect(throws: MemberError.self) { try install(1) { $0.fault = .installOneSnapshotOnly } }
        }
    #endif

    // MARK: A snapshot without its database

    /// Raft alone would take it, and the member could neither go on nor start again.
    @Test func aSnapshotWithoutItsDatabaseIsRefused() throws {
        let cluster = try started()
        let leader = try #require(cluster.leader)
        let follower = (leader + 1) % 3
        try put(3, at: leader, cluster)
        var message = Message(type: .snapshot, to: cluster.id(follower), from: cluster.id(leader))
        message.term = cluster[leader].core.term
        message.snapshot = Snapshot(
            metadata: SnapshotMetadata(
                confState: ConfState(voters: (0..<3).map(cluster.id).sorted()), index: LogIndex(1_000),
                term: cluster[leader].core.term))
        cluster[follower].receive(.messages([message]))
        for _ in 0..<20 { try cluster.step() }
        #expect(cluster[follower].failure == nil)
        #expect(cluster[follower].lines.contains { $0.message == "refused a snapshot that came without its database" })
        try put(3, at: follower, cluster)
        try cluster.stop(follower)
        try cluster.restart(follower)
        #expect(try cluster.run { $0[follower].isReady && $0[follower].core.revision == $0[leader].core.revision })
    }
}
