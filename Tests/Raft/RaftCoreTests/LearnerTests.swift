import Base
import RaftCore
import Testing

/// What a learner needs in order to serve clients: read indexes that a quorum of voters confirms, and a way to notice
/// that it is cut off.
@Suite struct LearnerTests {
    private static let electionTicks: Int = 10

    /// Node 1 leads, and the nodes after the voters are learners.
    private func elected(voters: Int, learners: Int = 1, forgets: Bool = true) throws -> MiniCluster {
        var cluster = try MiniCluster(voters + learners, learners: Array(voters + 1...voters + learners)) {
            $0.electionTicks = Self.electionTicks
            $0.countsReaderForQuorum = true
            $0.learnerForgetsSilentLeader = forgets
        }
        try cluster.elect(1)
        return cluster
    }

    @Test(arguments: [(2, 1), (3, 1), (3, 2), (5, 4)])
    func learnersConfirmNoRead(voters: Int, learners: Int) throws {
        var cluster = try elected(voters: voters, learners: learners)
        let reader: Int = voters + 1
        cluster.loses = { (2...UInt64(voters)).contains($0.to.rawValue) }
        cluster[reader].readIndex(context: [7])
        cluster[1].readIndex(context: [8])
        try cluster.settle()
        #expect(cluster.reads[reader - 1].isEmpty && cluster.reads[0].isEmpty)

        cluster.loses = { _ in false }
        cluster[1].tick()
        try cluster.settle()
        #expect(cluster.reads[reader - 1].map(\.index) == [cluster[1].committed])
    }

    @Test func theOnlyVoterConfirmsALearnersReadAlone() throws {
        var cluster = try elected(voters: 1)
        cluster.loses = { $0.type == .heartbeat }
        cluster[2].readIndex(context: [7])
        try cluster.settle()
        #expect(cluster.reads[1].map(\.index) == [cluster[1].committed])
    }

    @Test(arguments: [true, false]) func aSilentLeaderIsForgottenWithoutACampaign(forgets: Bool) throws {
        var cluster = try elected(voters: 3, forgets: forgets)
        let term: Term = cluster[4].term
        for _ in 1..<Self.electionTicks { cluster[4].tick() }
        #expect(cluster[4].leader == MemberID(1))
        for _ in 0..<Self.electionTicks { cluster[4].tick() }
        #expect(cluster[4].leader == (forgets ? MemberID.none : MemberID(1)))
        while cluster[4].hasReady { try cluster.work(4) }
        #expect(cluster.network.isEmpty && cluster[4].term == term)

        cluster[1].tick()
        try cluster.settle()
        #expect(cluster[4].leader == MemberID(1))
    }

    @Test func aLeaderThatSendsHeartbeatsIsKept() throws {
        var cluster = try elected(voters: 1)
        for _ in 0..<5 * Self.electionTicks {
            cluster[2].tick()
            #expect(cluster[2].leader == MemberID(1))
            cluster[1].tick()
            try cluster.settle()
        }
    }
}
