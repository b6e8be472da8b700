import Base
import ClusterSimulation
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import MartletMemberRuntime
import MartletMembership
import MartletWatch
import Platform
import PlatformSim
import RaftCore
import Simulation
import SwiftProtobuf
import Testing

/// A learner that has caught up serves what a follower serves, with the same guarantees.
@Suite struct LearnerServiceTests {
    private struct Site {
        let cluster: SimulatedCluster
        let leader: Int
        let learner: Int

        init(voters: Int = 3) throws {
            let cluster = try SimulatedCluster.ready(voters) { $0.strictReconfigurationCheck = false }
            let leader = try #require(cluster.leader)
            let url: String = "http://standby:2380"
            let added = try Etcdserverpb_MemberAddResponse(
                serializedBytes: ask(.memberAdd(peerURLs: [url], isLearner: true), at: leader, cluster).get())
            try cluster.join(MemberID(added.member.id), url: url, cluster: JoinedCluster(added.header, added.members))
            try #require(try cluster.run { $0[voters].isReady && $0[voters].core.state == .serving })
            self.cluster = cluster
            self.leader = leader
            learner = voters
        }

        func lag(at i: Int) throws -> Duration {
            let lags = cluster[i].core.statistics().learnerLags
            #expect(lags.map(\.learner) == [cluster.id(learner)])
            return try #require(lags.first).lag
        }

        /// Sends a read that allows a state of this age to the learner.
        func read(within limit: Duration) throws -> Result<[UInt8], EtcdError> {
            cluster[learner].post([ClientRequest(callID: 2, body: try KV.get("k"), maxStaleness: limit)])
            try #require(try cluster.run { $0[learner].responses[2] != nil })
            return try #require(cluster[learner].takeResponse(2))
        }
    }

    @Test(arguments: [1, 3]) func writesAndReadsAreLinearizable(voters: Int) throws {
        let site = try Site(voters: voters)
        for (writer, reader) in [(site.learner, site.leader), (site.leader, site.learner)] {
            try put("k", "from \(writer)", at: writer, site.cluster)
            #expect(try KV.pairs(ask(KV.get("k"), at: reader, site.cluster).get()) == ["k": "from \(writer)"])
        }
        #expect(try KV.pairs(site.read(within: .seconds(1)).get()) == ["k": "from \(site.leader)"])
    }

    @Test func renewalsAtALearnerKeepALease() throws {
        let site = try Site()
        let grant = Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (7, 3) }
        _ = try ask(.leaseGrant(grant.serializedBytes()), at: site.learner, site.cluster).get()
        func renew() throws -> Int64 {
            let answer = try ask(.lease(LeaseRequest(.keepAlive, of: LeaseID(7))), at: site.learner, site.cluster)
            return try Etcdserverpb_LeaseKeepAliveResponse(serializedBytes: answer.get()).ttl
        }
        for _ in 0..<3 {
            try site.cluster.pass(.seconds(2))
            #expect(try renew() == 3)
        }
        try site.cluster.pass(.seconds(5))
        #expect(try renew() == 0)
    }

    @Test func aLeaderAndALearnerAloneServeNoRead() throws {
        let site = try Site()
        let others: [Int] = (0..<3).filter { $0 != site.leader }
        try put("k", "old", at: site.leader, site.cluster)
        try site.cluster.pass(.milliseconds(100))
        // The leader stands still while the others replace it, so it takes itself for the leader when it continues.
        site.cluster.paused = [site.leader, site.learner]
        site.cluster.cutOff = [site.leader, site.learner]
        try #require(try site.cluster.run { $0.leader != nil })
        try put("k", "new", at: others[0], site.cluster)
        site.cluster.cutLinks = Set(
            others.flatMap { other in [site.leader, site.learner].flatMap { [[$0, other], [other, $0]] } })
        site.cluster.cutOff = []
        site.cluster.paused = []
        site.cluster[site.learner].post([ClientRequest(callID: 2, body: try KV.get("k"))])
        try site.cluster.pass(.milliseconds(200))
        #expect(site.cluster[site.leader].core.isLeader && site.cluster[site.learner].core.hasLeader)
        #expect(site.cluster[site.learner].responses[2] == nil)

        site.cluster.cutLinks = []
        try #require(try site.cluster.run { $0[site.learner].responses[2] != nil })
        let response = try #require(site.cluster[site.learner].takeResponse(2))
        #expect(try KV.pairs(response.get()) == ["k": "new"])
    }

    @Test func aLearnerNoticesThatItIsCutOff() throws {
        let site = try Site()
        let learner: SimulatedMember = site.cluster[site.learner]
        let term: Term = learner.core.term
        // An event loop sends this request when it opens a stream that requires a leader.
        learner.post([ClientRequest(callID: 5, body: .probe(linearizable: false), requiresLeader: true)])
        site.cluster.cutOff = [site.learner]
        #expect(try site.cluster.run(upTo: .seconds(3.5)) { _ in learner.core.state.contains(.cutOff) })
        learner.post([ClientRequest(callID: 3, body: try KV.put("k", "v"), requiresLeader: true)])
        try site.cluster.step()
        #expect(throws: EtcdError.noLeader) { try learner.takeResponse(3)?.get() }
        #expect(throws: EtcdError.self) { try site.read(within: .milliseconds(500)).get() }
        #expect(
            try site.cluster.run(upTo: .seconds(3)) { _ in
                learner.takeWatchMessages().contains { if case .leaderLost = $0 { true } else { false } }
            })

        // A write without `hasleader` waits for the leader.
        learner.post([ClientRequest(callID: 4, body: try KV.put("k", "v"))])
        try site.cluster.pass(.seconds(1))
        site.cluster.cutOff = []
        try #require(try site.cluster.run { _ in learner.responses[4] != nil })
        _ = try learner.takeResponse(4)?.get()
        #expect(learner.core.term == term && learner.core.state == .serving)
    }

    @Test func aLearnersFullDiskRefusesNoWriteThatTheOnlyVoterCanStore() throws {
        let site = try Site(voters: 1)
        let disk = try #require(site.cluster[site.learner].disk as? SimDisk)
        disk.inject(Fault(.write, path: "member/wal", times: .max, .fail(.noSpace)))
        try put("k", "v", at: site.leader, site.cluster)
        try #require(try site.cluster.run { $0[site.learner].core.state.contains(.diskFull) })
        try put("k", "w", at: site.learner, site.cluster)
    }

    @Test func theLeaderMeasuresHowLongALearnerLacksCommittedEntries() throws {
        let site = try Site()
        try site.cluster.pass(.seconds(1))
        site.cluster.cutOff = [site.learner]
        try site.cluster.pass(.seconds(2))
        #expect(try site.lag(at: site.leader) == .zero, "the learner lacks nothing")
        try put("k", "v", at: site.leader, site.cluster)
        try site.cluster.pass(.seconds(5))
        let lag: Duration = try site.lag(at: site.leader)
        #expect(lag > .seconds(4.7) && lag < .seconds(5.3))
        #expect(site.cluster[(site.leader + 1) % 3].core.statistics().learnerLags.isEmpty)

        site.cluster.cutOff = []
        try site.cluster.pass(.seconds(1))
        #expect(try site.lag(at: site.leader) == .zero)
        #expect(try site.lag(at: site.learner) == .zero)
        _ = try ask(.memberPromote(site.cluster.id(site.learner), forwarded: false), at: site.leader, site.cluster)
            .get()
        try site.cluster.pass(.seconds(1))
        #expect([site.leader, site.learner].allSatisfy { site.cluster[$0].core.statistics().learnerLags.isEmpty })
    }
}
