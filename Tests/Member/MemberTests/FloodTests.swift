import Base
import ClusterSimulation
import MartletEtcdProto
import MartletMemberCore
import Platform
import RaftCore
import Simulation
import SwiftProtobuf
import Testing

@Suite("A flood of changes") struct FloodTests {
    private func cluster(writeBudget: Int = 32 << 10) throws -> SimulatedCluster {
        let cluster = try SimulatedCluster.ready { $0.writeBudgetBytes = writeBudget }
        for i in 0..<3 { try put("first", "v", at: i, cluster) }
        return cluster
    }

    private func flood(_ member: SimulatedMember, calls: Range<UInt64>, client: (UInt64) -> UInt32 = { _ in 1 }) throws
    {
        let body = try KV.put("flood", String(repeating: "v", count: 5000))
        member.post(calls.map { ClientRequest(callID: $0, client: client($0), body: body) })
    }

    private func revision(of call: UInt64, at member: SimulatedMember) throws -> Int64 {
        try Etcdserverpb_PutResponse(serializedBytes: try #require(member.responses[call]).get()).header.revision
    }

    @Test("delays only its sender", arguments: [true, false], [1, 100] as [UInt64])
    func quietClient(isAtLeader: Bool, connections: UInt64) throws {
        let cluster = try cluster()
        let leader = try #require(cluster.leader)
        let member = cluster[isAtLeader ? leader : (leader + 1) % 3]
        try flood(member, calls: 100..<300) { UInt32($0 % connections) }
        try cluster.step()
        member.post([ClientRequest(callID: 1, client: 1000, body: try KV.put("lease", "v"))])
        #expect(try cluster.run { _ in member.answered == 201 })
        let revisions = try (100..<300).map { try revision(of: $0, at: member) }
        let quiet = try revision(of: 1, at: member)
        #expect(revisions.count { $0 < quiet } < 40)
        if connections == 1 { #expect(revisions == revisions.sorted()) }
    }

    @Test("waits for a slow commit of the backend, before the quiet client would have to")
    func slowBackend() throws {
        let cluster = try SimulatedCluster.ready { ($0.writeBudgetBytes, $0.logBacklogBytes) = (8192, 200_000) }
        let leader = try #require(cluster.leader)
        try put("first", "v", at: leader, cluster)
        cluster.busyBackends = [0, 1, 2]
        try flood(cluster[leader], calls: 100..<400)
        try cluster.pass(.milliseconds(1500))
        cluster[leader].post([ClientRequest(callID: 1, client: 2, body: try KV.put("lease", "v"))])
        #expect(try cluster.run(upTo: .milliseconds(200)) { $0[leader].responses[1] != nil })
        cluster.busyBackends = []
        #expect(try cluster.run { $0[leader].answered == 301 })
        #expect(cluster[leader].responses.values.allSatisfy { (try? $0.get()) != nil })
    }

    @Test("shows in the time that changes wait")
    func waitsAreCounted() throws {
        let cluster = try cluster()
        let member = cluster[try #require(cluster.leader)]
        #expect(member.core.statistics().changeWaits.counts.reduce(0, +) == 0)
        try flood(member, calls: 100..<300)
        #expect(try cluster.run { _ in member.answered == 200 })
        let waits = member.core.statistics().changeWaits
        #expect((180..<200).contains(waits.counts.reduce(0, +)) && waits.sum > 0)
    }

    @Test("ends with its calls, so that it overwrites no later change")
    func cancellation() throws {
        let cluster = try cluster()
        let leader = try #require(cluster.leader)
        let member = cluster[leader]
        try flood(member, calls: 100..<300)
        try cluster.step()
        member.post((100..<300).map { ClientRequest(callID: $0, client: 1, body: .cancel) })
        try put("flood", "later", at: leader, cluster)
        try cluster.pass(.seconds(1))
        #expect(try KV.pairs(try ask(try KV.get("flood"), at: leader, cluster).get()) == ["flood": "later"])
        #expect(member.responses[299] == .failure(.canceled))
    }

    @Test("is not overtaken by its sender's revocation of a lease")
    func revocation() throws {
        let cluster = try cluster()
        let leader = try #require(cluster.leader)
        let member = cluster[leader]
        let grant = Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (7, 60) }
        _ = try ask(.leaseGrant(try grant.serializedBytes()), at: leader, cluster).get()
        try flood(member, calls: 100..<300)
        member.post([ClientRequest(callID: 300, client: 1, body: .leaseRevoke(LeaseID(7)))])
        #expect(try cluster.run { _ in member.responses[300] != nil })
        let revoked = try Etcdserverpb_LeaseRevokeResponse(serializedBytes: try #require(member.responses[300]).get())
        #expect(try revoked.header.revision >= revision(of: 299, at: member))
    }

    @Test("fails no change that has time left after a pause of the disks")
    func pause() throws {
        let cluster = try SimulatedCluster.ready()
        let leader = cluster[try #require(cluster.leader)]
        let bodies = try [1_000, 50_000].map { try KV.put("k", String(repeating: "v", count: $0)) }
        let deadline = cluster.clock.now() + .seconds(2)
        cluster.stalled = [0, 1, 2]
        leader.post(
            (0..<200).map { ClientRequest(callID: UInt64(100 + $0), body: bodies[$0 / 100], deadline: deadline) })
        try cluster.pass(.milliseconds(950))
        cluster.stalled = []
        #expect(try cluster.run { _ in leader.answered == 200 })
        #expect(leader.responses.values.count { (try? $0.get()) != nil } == 200)
    }

    @Test("of grants takes turns like any other")
    func grants() throws {
        let cluster = try cluster(writeBudget: 2 << 10)
        let member = cluster[try #require(cluster.leader)]
        let grant: [UInt8] = try Etcdserverpb_LeaseGrantRequest.with { $0.ttl = 60 }.serializedBytes()
        member.post((100..<300).map { ClientRequest(callID: $0, client: 1, body: .leaseGrant(grant)) })
        member.post([ClientRequest(callID: 1, client: 2, body: try KV.put("quiet", "v"))])
        #expect(try cluster.run { _ in member.responses[1] != nil })
        #expect(member.answered < 40)
        #expect(try cluster.run { _ in member.answered == 201 })
    }

    @Test("goes on when what was under way is lost")
    func lostProposals() throws {
        let cluster = try cluster()
        let leader = try #require(cluster.leader)
        let follower = cluster[(leader + 1) % 3]
        var loses = true
        cluster.transport = { transmission in
            if loses, case .message(let message) = transmission.content, message.type == .propose { return }
            try transmission.arrive()
        }
        try flood(follower, calls: 100..<200)
        try cluster.pass(.milliseconds(100))
        loses = false
        #expect(try cluster.run(upTo: .seconds(3)) { _ in follower.responses[199] != nil })
        #expect(try revision(of: 199, at: follower) > 50)
    }

    @Test("ends every call in time when no disk answers, and proposes few of them")
    func hangingCluster() throws {
        let cluster = try cluster()
        let leader = cluster[try #require(cluster.leader)]
        let before = leader.core.revision
        cluster.stalled = [0, 1, 2]
        try flood(leader, calls: 100..<400)
        #expect(try cluster.run(upTo: .seconds(8)) { _ in leader.answered == 300 })
        #expect(leader.responses.values.allSatisfy { (try? $0.get()) == nil })
        cluster.stalled = []
        try cluster.pass(.seconds(5))
        #expect(leader.core.revision - before < 150)
    }

    @Test("loses no waiting change to a transfer of leadership")
    func transfer() throws {
        let cluster = try cluster()
        let leader = try #require(cluster.leader)
        let follower = cluster[(leader + 1) % 3]
        try flood(follower, calls: 100..<300)
        try cluster.step()
        _ = try ask(.moveLeader(to: cluster.id((leader + 2) % 3)), at: leader, cluster).get()
        #expect(try cluster.run { _ in follower.answered == 200 })
        #expect(follower.responses.values.allSatisfy { (try? $0.get()) != nil })
    }
}
