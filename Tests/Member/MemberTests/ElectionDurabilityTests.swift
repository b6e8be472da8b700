import Base
import ClusterSimulation
import MartletEtcdProto
import MartletMemberCore
import MartletMemberRuntime
import Platform
import PlatformSim
import RaftCore
import Simulation
import Testing

/// A member that is elected while its own disk hangs, and is killed before its term and vote are written, must not lead
/// that term again: the entries of its first time would be taken for those of its second.
@Suite("Elections and durability") struct ElectionDurabilityTests {
    /// Three members; the leader has begun to hand over to another one, whose disk hangs.
    private struct Handover {
        let cluster: SimulatedCluster
        let former: Int
        let heir: Int
        let third: Int
        /// Whether the heir was elected while its disk hung.
        let isElected: Bool

        init(seed: UInt64, _ configure: (inout MemberConfiguration) -> Void) throws {
            cluster = try SimulatedCluster(3, seed: seed, configure: configure)
            #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } }, "seed \(seed)")
            let leader = try #require(cluster.leader)
            former = leader
            (third, heir) = ((leader + 1) % 3, (leader + 2) % 3)
            try put("k", "0", at: former, cluster)
            for _ in 0..<30 { try cluster.step() }
            let term = cluster[former].core.term
            cluster.stalled = [heir]
            let move = ClientRequest.Body.moveLeader(to: cluster.id(heir))
            cluster[former].post([ClientRequest(callID: 1, body: move)])
            for _ in 0..<60 where !cluster[heir].core.isLeader {
                try cluster.step()
                // It has been asked for its vote; of what the heir does next it hears nothing.
                if cluster[former].core.term > term { cluster.deaf = [former] }
            }
            isElected = cluster[heir].core.isLeader
        }
    }

    @Test("Nobody is elected before its term and vote are durable", arguments: 1...8 as ClosedRange<UInt64>)
    func waitsForTheDisk(seed: UInt64) throws {
        let handover = try Handover(seed: seed) { _ in }
        let cluster = handover.cluster
        #expect(!handover.isElected, "seed \(seed)")
        // One sync later its requests leave, and a round of messages later it leads.
        cluster.deaf = []
        cluster.stalled = []
        let start = cluster.clock.now()
        #expect(try cluster.run { $0.leader != nil && $0.leader != handover.former }, "seed \(seed)")
        if cluster.leader == handover.heir {
            #expect(cluster.clock.now() - start <= .milliseconds(50), "seed \(seed)")
        }
        try put("k", "1", at: handover.former, cluster)
    }

    #if DEBUG
        /// The control: a member that asks for votes too early loses an acknowledged write in this way.
        @Test func aTermThatIsLedTwiceLosesWrites() throws {
            for seed in 1...40 as ClosedRange<UInt64> {
                if let values = try valuesAfterTwoTerms(seed: seed) {
                    print("member: a term led twice, seed \(seed): the members read \(values) after 2 was acknowledged")
                    #expect(values != ["2", "2", "2"])
                    return
                }
            }
            Issue.record("no seed lets a member lead a term twice")
        }

        /// - Returns: what a linearizable read at each member gives in the end; nil if another member was elected.
        private func valuesAfterTwoTerms(seed: UInt64) throws -> [String?]? {
            let handover = try Handover(seed: seed) {
                $0.raftFault = .requestVotesBeforeDurable
                // The heir must have a chance to be elected once more.
                $0.advancesInitialElectionTicks = false
            }
            let (cluster, heir) = (handover.cluster, handover.heir)
            guard handover.isElected else { return nil }
            let term = cluster[heir].core.term
            // A value that reaches the third member only.
            for _ in 0..<3 { try cluster.step() }
            // Several entries, since the members' publications come before the next value.
            cluster[heir].post(try (1...4).map { ClientRequest(callID: $0, body: try KV.put("k", "1")) })
            for _ in 0..<4 { try cluster.step() }
            // All processes are killed; what was written stays.
            for i in 0..<3 { cluster.crash(i, .keepUnsynced) }
            cluster.seed = seed &+ 7777
            (cluster.stalled, cluster.deaf) = ([], [])
            for i in 0..<3 { try cluster.restart(i) }
            cluster.cutOff = [handover.third]
            guard try cluster.run(until: { $0.leader != nil }), cluster.leader == heir, cluster[heir].core.term == term
            else { return nil }
            try put("k", "2", at: heir, cluster)
            cluster.cutOff = []
            for _ in 0..<300 { try cluster.step() }
            return try (0..<3).map { i in try KV.pairs(ask(try KV.get("k"), at: i, cluster).get())["k"] }
        }
    #endif
}
