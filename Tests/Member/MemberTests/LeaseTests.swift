import Base
import ClusterSimulation
import Foundation
import MartletAdmission
import MartletEtcdProto
import MartletMemberCore
import MartletMemberRuntime
import Platform
import PlatformSim
import RaftCore
import Simulation
import SwiftProtobuf
import Testing

/// Leases in whole clusters, in virtual time: they end when nobody renews them, whoever leads, and not before.
@Suite struct LeaseTests {
    private func started(
        _ count: Int = 3, seed: UInt64 = 1, configure: (inout MemberConfiguration) -> Void = { _ in }
    ) throws -> SimulatedCluster {
        let cluster = try SimulatedCluster(count, seed: seed, configure: configure)
        #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } }, "seed \(seed)")
        return cluster
    }

    private func ask<Response: SwiftProtobuf.Message>(
        _ body: ClientRequest.Body, at i: Int, _ cluster: SimulatedCluster, callID: UInt64 = 7
    ) throws -> Response {
        cluster[i].post([ClientRequest(callID: callID, body: body)])
        #expect(try cluster.run { $0[i].responses[callID] != nil })
        return try Response(serializedBytes: try #require(try cluster[i].takeResponse(callID)?.get()))
    }

    private func grant(_ id: Int64, _ seconds: Int64, at i: Int, _ cluster: SimulatedCluster) throws -> Int64 {
        let request = Etcdserverpb_LeaseGrantRequest.with {
            $0.id = id
            $0.ttl = seconds
        }
        let granted: Etcdserverpb_LeaseGrantResponse = try ask(
            .leaseGrant(try request.serializedBytes()), at: i, cluster)
        #expect(granted.ttl == max(seconds, 2))
        return granted.id
    }

    private func put(_ key: String, lease: Int64, at i: Int, _ cluster: SimulatedCluster) throws {
        let request = Etcdserverpb_PutRequest.with {
            $0.key = .init(key.utf8)
            $0.lease = lease
        }
        let _: Etcdserverpb_PutResponse = try ask(.put(try request.serializedBytes()), at: i, cluster)
    }

    /// Seconds that the lease lasts from now; 0 when there is none.
    private func renew(_ id: Int64, at i: Int, _ cluster: SimulatedCluster) throws -> Int64 {
        let answer: Etcdserverpb_LeaseKeepAliveResponse = try ask(
            .lease(LeaseRequest(.keepAlive, of: LeaseID(id))), at: i, cluster)
        #expect(answer.id == id && answer.header.memberID == cluster.id(i).rawValue)
        return answer.ttl
    }

    private func timeToLive(
        _ id: Int64, at i: Int, _ cluster: SimulatedCluster
    ) throws -> Etcdserverpb_LeaseTimeToLiveResponse {
        try ask(.lease(LeaseRequest(.timeToLive(keys: true), of: LeaseID(id))), at: i, cluster)
    }

    private func keys(at i: Int, _ cluster: SimulatedCluster) throws -> [String] {
        let answer: Etcdserverpb_RangeResponse = try ask(try KV.all(), at: i, cluster)
        return answer.kvs.map { String(decoding: $0.key, as: UTF8.self) }
    }

    private func pass(_ duration: Duration, _ cluster: SimulatedCluster) throws {
        let end = cluster.clock.now() + duration
        #expect(try cluster.run { $0.clock.now() >= end })
    }

    /// Waits until no member has the key any more.
    /// - Returns: how long that took.
    private func waitForEnd(of key: String, _ cluster: SimulatedCluster) throws -> Duration {
        let start = cluster.clock.now()
        for _ in 0..<2000 {
            let running = cluster.members.indices.filter { cluster.members[$0] != nil }
            if try running.allSatisfy({ try !keys(at: $0, cluster).contains(key) }) {
                #expect(Set(running.map { cluster[$0].core.revision }).count == 1)
                return cluster.clock.now() - start
            }
            try pass(.milliseconds(20), cluster)
        }
        throw MemberError(.corruption, "\(key) is still there")
    }

    @Test func aRenewalHasARevisionAtWhichItsLeaseLived() throws {
        let cluster = try started()
        let follower = (try #require(cluster.leader) + 1) % 3
        let id = try grant(0, 60, at: follower, cluster)
        try put("k", lease: id, at: follower, cluster)
        cluster[follower].post([ClientRequest(callID: 9, body: .lease(LeaseRequest(.keepAlive, of: LeaseID(id))))])
        cluster[follower].iterate()
        let sent = try #require(exchange(&cluster[follower].outgoing, with: []).flatMap(\.leaseRequests).first)
        let revoked: Etcdserverpb_LeaseRevokeResponse = try ask(.leaseRevoke(LeaseID(id)), at: follower, cluster)
        cluster[follower].receive(.leasesAnswered([(sent.number, .alive(60))]))
        #expect(try cluster.run { $0[follower].responses[9] != nil })
        let bytes = try #require(try cluster[follower].takeResponse(9)?.get())
        let renewed = try Etcdserverpb_LeaseKeepAliveResponse(serializedBytes: bytes)
        #expect(renewed.ttl == 60 && renewed.header.revision == revoked.header.revision - 1)
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>) func aLeaseEndsWithItsKeys(seed: UInt64) throws {
        let cluster = try started(seed: seed)
        let leader = try #require(cluster.leader)
        for i in 0..<3 {
            let id = try grant(0, 3, at: i, cluster)
            #expect(id > 0)
            for key in ["b", "a", "c"] { try put(key, lease: id, at: (i + 1) % 3, cluster) }
            let before = cluster[leader].core.revision
            let lasted = try waitForEnd(of: "a", cluster)
            #expect(lasted > .milliseconds(2500) && lasted < .milliseconds(4000), "seed \(seed): \(lasted)")
            // All keys in one revision.
            #expect(cluster[leader].core.revision == before + 1)
            #expect(try keys(at: i, cluster) == [])
            #expect(try renew(id, at: i, cluster) == 0)
            #expect(try timeToLive(id, at: i, cluster).ttl == -1)
        }
    }

    @Test(arguments: [false, true], [false, true])
    func aRenewalCountsFromItsArrival(isForwarded: Bool, hasCheckpoints: Bool) throws {
        let cluster = try started {
            ($0.checkpointsLeases, $0.leaseCheckpointInterval) = (hasCheckpoints, .seconds(1))
            $0.electionTimeout = .seconds(3)
        }
        let leader = try #require(cluster.leader)
        let term = cluster[leader].core.term
        for (id, key): (Int64, String) in [(1, "renewed"), (2, "left")] {
            try put(key, lease: try grant(id, 5, at: leader, cluster), at: leader, cluster)
        }
        try pass(.milliseconds(1_400), cluster)
        cluster.paused = Set(0..<3).subtracting([leader])
        try pass(.milliseconds(3_050), cluster)
        let renewal = LeaseRequest(.keepAlive, of: LeaseID(1), isForwarded: isForwarded)
        cluster[leader].post([ClientRequest(callID: 9, body: .lease(renewal))])
        try pass(.milliseconds(1_200), cluster)
        #expect(cluster[leader].responses[9] == nil, "only a quorum confirms it")
        cluster.paused = []
        try pass(.seconds(1), cluster)
        #expect(try cluster[leader].responses[9].map { try LeaseResponse($0.get(), to: renewal) } == .alive(5))
        #expect(try keys(at: leader, cluster) == ["renewed"])
        #expect(cluster[leader].core.term == term)
    }

    /// Whether the member answers a renewal in the iteration in which it arrives.
    private func renewsAtOnce(_ id: Int64, at i: Int, _ cluster: SimulatedCluster, callID: UInt64) -> Bool {
        cluster[i].post([ClientRequest(callID: callID, body: .lease(LeaseRequest(.keepAlive, of: LeaseID(id))))])
        cluster[i].iterate()
        return cluster[i].responses[callID] != nil
    }

    /// Makes the first member the leader, with these election timeouts in milliseconds.
    private func started(timeouts: [Int]) throws -> SimulatedCluster {
        var rest = timeouts[...]
        let cluster = try started { $0.electionTimeout = .milliseconds(rest.popFirst() ?? 0) }
        let leader = try #require(cluster.leader)
        if leader != 0 { cluster[leader].post([ClientRequest(callID: 8, body: .moveLeader(to: cluster.id(0)))]) }
        try #require(try cluster.run { $0.leader == 0 })
        try pass(.milliseconds(300), cluster)
        return cluster
    }

    /// A member with a shorter timeout gives a shorter grace, but never less than a second.
    @Test(arguments: [
        ([1_000, 1_000, 1_000], 1_000), ([5_000, 5_000, 5_000], 5_000), ([5_000, 5_000, 2_000], 2_000),
        ([5_000, 500, 500], 1_000), ([500, 5_000, 5_000], 500),
    ]) func aConfirmedLeaderRenewsAtOnce(timeouts: [Int], window: Int) throws {
        let cluster = try started(timeouts: timeouts)
        let id = try grant(5, 60, at: 0, cluster)
        cluster.paused = [1, 2]
        #expect(!renewsAtOnce(6, at: 0, cluster, callID: 20), "the grant of an unknown lease may be committed")
        try pass(.milliseconds(window - 150), cluster)
        #expect(renewsAtOnce(id, at: 0, cluster, callID: 21))
        try pass(.milliseconds(150), cluster)
        #expect(cluster[0].core.isLeader && !renewsAtOnce(id, at: 0, cluster, callID: 22))
    }

    @Test(arguments: [(1, true), (2, false)]) func membersThatWereNeverHeard(count: Int, keepsLeaderLease: Bool) throws
    {
        let cluster = try started { ($0.electionTimeout, $0.learnerLimit) = (.seconds(3), 2) }
        let leader = try #require(cluster.leader)
        try pass(.seconds(6), cluster)
        for n in 0..<count {
            let _: Etcdserverpb_MemberAddResponse = try ask(
                .memberAdd(peerURLs: ["http://new\(n):2380"], isLearner: true), at: leader, cluster)
        }
        let id = try grant(5, 60, at: leader, cluster)
        try pass(.milliseconds(300), cluster)
        cluster.paused = Set(0..<3).subtracting([leader])
        try pass(.seconds(2), cluster)
        #expect(renewsAtOnce(id, at: leader, cluster, callID: 20) == keepsLeaderLease)
        cluster[leader].post([
            ClientRequest(callID: 21, body: .lease(LeaseRequest(.timeToLive(keys: true), of: LeaseID(id))))
        ])
        cluster[leader].iterate()
        #expect((cluster[leader].responses[21] != nil) == keepsLeaderLease)
    }

    /// Operators give a far member a long timeout, so that it does not lead.
    @Test func aLongTimeoutOfAnotherMemberDelaysNoExpiry() throws {
        let cluster = try started(timeouts: [1_000, 1_000, 6_000])
        let id = try grant(5, 10, at: 0, cluster)
        cluster.crash(0, .loseUnsynced)
        try #require(try cluster.run { $0.leader == 1 })
        #expect((9...11).contains(try timeToLive(id, at: 1, cluster).ttl))
    }

    @Test func aConfirmationCountsFromItsHeartbeat() throws {
        let cluster = try started(timeouts: [2_000, 2_000, 2_000])
        let id = try grant(5, 60, at: 0, cluster)
        var delayed: [Transmission] = []
        cluster.transport = { if $0.to == 0 { delayed.append($0) } else { try $0.arrive() } }
        try pass(.milliseconds(200), cluster)
        cluster.transport = { _ in }
        try pass(.milliseconds(2_050), cluster)
        try #require(!delayed.isEmpty)
        for transmission in delayed { try transmission.arrive() }
        cluster[0].iterate()
        #expect(cluster[0].core.isLeader && !renewsAtOnce(id, at: 0, cluster, callID: 20))
    }

    /// The successor is elected at once, and the former leader does not learn of it.
    @Test func aSuccessorCoversWhatItsPredecessorAcknowledges() throws {
        let cluster = try started(timeouts: [3_000, 3_000, 3_000])
        try put("k", lease: try grant(5, 5, at: 0, cluster), at: 0, cluster)
        try pass(.milliseconds(200), cluster)
        cluster.transport = { if $0.to != 0 { try $0.arrive() } }
        cluster[0].post([ClientRequest(callID: 19, body: .moveLeader(to: cluster.id(1)))])
        try #require(try cluster.run { $0[1].core.isLeader })
        #expect(try renew(5, at: 1, cluster) == 5)
        try pass(.milliseconds(2_500), cluster)
        try #require(renewsAtOnce(5, at: 0, cluster, callID: 20))
        try pass(.milliseconds(4_950), cluster)
        #expect(try keys(at: 1, cluster) == ["k"])
    }

    @Test func aRenewalWaitsForACheckpointThatIsNotCommittedYet() throws {
        let cluster = try started { ($0.checkpointsLeases, $0.leaseCheckpointInterval) = (true, .seconds(14)) }
        let leader = try #require(cluster.leader)
        let id = try grant(5, 20, at: leader, cluster)
        try pass(.milliseconds(13_900), cluster)
        cluster.stalled = Set(0..<3).subtracting([leader])
        try pass(.milliseconds(700), cluster)
        #expect(!renewsAtOnce(id, at: leader, cluster, callID: 20))
        cluster.stalled = []
        try #require(try cluster.run { $0[leader].responses[20] != nil })
        _ = try #require(cluster[leader].responses[20]).get()
        cluster.crash(leader, .loseUnsynced)
        try #require(try cluster.run { $0.leader != nil })
        #expect(try timeToLive(id, at: try #require(cluster.leader), cluster).ttl >= 19)
    }

    /// Beyond their limit the event loops read no renewals, and the member refuses other requests.
    @Test func aBacklogCostsNoLease() throws {
        let cluster = try started {
            ($0.maxWaitingRequests, $0.electionTimeout) = (ClientLimits.renewalsPerLoop, .seconds(3))
        }
        let leader = try #require(cluster.leader)
        for (id, key): (Int64, String) in [(1, "early"), (2, "unread"), (3, "left")] {
            try put(key, lease: try grant(id, 5, at: leader, cluster), at: leader, cluster)
        }
        try pass(.milliseconds(1_400), cluster)
        cluster.paused = Set(0..<3).subtracting([leader])
        try pass(.milliseconds(3_050), cluster)
        let body: ClientRequest.Body = .lease(LeaseRequest(.keepAlive, of: LeaseID(1)))
        let calls = (0...ClientLimits.renewalsPerLoop).map { ClientRequest(callID: 100 + UInt64($0), body: body) }
        cluster[leader].post(calls)
        try pass(.milliseconds(1_200), cluster)
        #expect(cluster[leader].responses.isEmpty, "none is refused")
        cluster.paused = []
        #expect(try cluster.run { $0[leader].responses.count == calls.count })
        #expect(try renew(2, at: leader, cluster) == 5)
        try pass(.seconds(4), cluster)
        #expect(try keys(at: leader, cluster) == ["early", "unread"])
    }

    /// No renewal is answered until a quorum has stored the new leader's first entry.
    @Test func noTimeRunsBeforeANewLeaderServes() throws {
        let cluster = try started()
        let former = try #require(cluster.leader)
        let next = (former + 1) % 3
        try put("k", lease: try grant(1, 2, at: former, cluster), at: former, cluster)
        cluster[former].post([ClientRequest(callID: 9, body: .moveLeader(to: cluster.id(next)))])
        try #require(try cluster.run { $0[next].core.isLeader })
        let term = cluster[next].core.term
        cluster.stalled = [0, 1, 2]
        try pass(.seconds(4), cluster)
        cluster.stalled = []
        try pass(.seconds(1), cluster)
        #expect(try renew(1, at: next, cluster) == 2)
        #expect(cluster[next].core.term == term)
    }

    @Test func whoeverIsAskedRenews() throws {
        let cluster = try started()
        let id = try grant(77, 2, at: 0, cluster)
        try put("k", lease: id, at: 1, cluster)
        for round in 0..<12 {
            try pass(.milliseconds(900), cluster)
            #expect(try renew(id, at: round % 3, cluster) == 2)
        }
        for i in 0..<3 {
            let left = try timeToLive(id, at: i, cluster)
            #expect(left.grantedTtl == 2 && (0...2).contains(left.ttl) && left.keys == [.init("k".utf8)])
            let all: Etcdserverpb_LeaseLeasesResponse = try ask(.leases, at: i, cluster)
            #expect(all.leases.map(\.id) == [77])
        }
        #expect(try waitForEnd(of: "k", cluster) < .seconds(3))
    }

    @Test func otherMembersAreTold() throws {
        let cluster = try started()
        let leader = try #require(cluster.leader)
        let follower = (leader + 1) % 3
        _ = try grant(77, 100, at: 0, cluster)
        func answer(_ question: LeaseRequest, at i: Int) throws -> Result<[UInt8], EtcdError> {
            cluster[i].post([ClientRequest(callID: 1, body: .lease(question), isFromPeer: true)])
            #expect(try cluster.run { $0[i].responses[1] != nil })
            return try #require(cluster[i].takeResponse(1))
        }
        let keepAlive = LeaseRequest(.keepAlive, of: LeaseID(77), isForwarded: true)
        #expect(try answer(keepAlive, at: leader) == .success([0x10, 77, 0x18, 100]))
        #expect(try answer(keepAlive, at: follower) == .failure(.notPrimaryLessor))
        let timeToLive = LeaseRequest(.timeToLive(keys: false), of: LeaseID(77), isForwarded: true)
        #expect(try answer(timeToLive, at: leader) == .success([0x0a, 0, 0x10, 77, 0x18, 99, 0x20, 100]))
        #expect(try answer(timeToLive, at: follower) == .failure(.notPrimaryLessor))
        for kind in [LeaseRequest.Kind.keepAlive, .timeToLive(keys: true)] {
            let unknown = LeaseRequest(kind, of: LeaseID(78), isForwarded: true)
            #expect(try answer(unknown, at: leader) == .failure(.leaseNotFound))
        }
    }

    /// Nobody could renew a lease while there was no leader.
    @Test(arguments: 1...4 as ClosedRange<UInt64>) func aNewLeaderGivesTime(seed: UInt64) throws {
        let cluster = try started(seed: seed)
        let leader = try #require(cluster.leader)
        let id = try grant(5, 4, at: leader, cluster)
        try put("k", lease: id, at: leader, cluster)
        try pass(.seconds(3), cluster)
        cluster.crash(leader, .loseUnsynced)
        let other = (leader + 1) % 3
        // A question that comes while nobody leads waits for the next leader.
        #expect(try renew(id, at: other, cluster) == 4, "seed \(seed)")
        try pass(.seconds(2), cluster)
        #expect(try timeToLive(id, at: other, cluster).ttl >= 1)
        try cluster.restart(leader)
        #expect(try cluster.run { $0[leader].isReady })
        #expect(try renew(id, at: leader, cluster) == 4, "seed \(seed)")
        #expect(try waitForEnd(of: "k", cluster) < .seconds(5))
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>) func aRenewalLeavesALeaderThatHangs(seed: UInt64) throws {
        let cluster = try started(seed: seed)
        let former = try #require(cluster.leader)
        let id = try grant(5, 3, at: former, cluster)
        cluster.transport = { if $0.from != former, $0.to != former { try $0.arrive() } }
        #expect(try renew(id, at: (former + 1) % 3, cluster) == 3, "seed \(seed)")
    }

    /// A leader that nobody hears may think that a lease has ended; the others know better.
    @Test(arguments: 1...4 as ClosedRange<UInt64>) func aDeposedLeaderRevokesNothing(seed: UInt64) throws {
        let cluster = try started(seed: seed)
        let former = try #require(cluster.leader)
        let id = try grant(5, 2, at: former, cluster)
        try put("k", lease: id, at: former, cluster)
        try pass(.milliseconds(1500), cluster)
        cluster.cutOff = [former]
        let other = (former + 1) % 3
        for _ in 0..<8 {
            #expect(try renew(id, at: other, cluster) == 2, "seed \(seed)")
            try pass(.milliseconds(500), cluster)
        }
        cluster.cutOff = []
        #expect(try renew(id, at: other, cluster) == 2, "seed \(seed)")
        #expect(try cluster.run { $0[former].core.revision == $0[other].core.revision })
        #expect(try renew(id, at: former, cluster) == 2, "seed \(seed)")
        #expect(try keys(at: former, cluster) == ["k"])
        #expect(try waitForEnd(of: "k", cluster) < .seconds(4))
    }

    /// What comes when the time is over is answered when the lease is gone, not before.
    @Test func aRenewalThatComesTooLateIsTold() throws {
        let cluster = try started(1)
        let id = try grant(5, 2, at: 0, cluster)
        try pass(.milliseconds(1990), cluster)
        var answers: [Int64] = []
        for _ in 0..<10 where try timeToLive(id, at: 0, cluster).ttl >= 0 {
            answers.append(try renew(id, at: 0, cluster))
            if answers.last == 2 { try pass(.milliseconds(2010), cluster) }
        }
        #expect(answers.last == 0)
        #expect(try timeToLive(id, at: 0, cluster).ttl == -1)
    }

    @Test func leasesOutliveTheirMembers() throws {
        let cluster = try started()
        _ = try grant(5, 10, at: 0, cluster)
        try put("k", lease: 5, at: 0, cluster)
        for i in 0..<3 { cluster.crash(i, .loseUnsynced) }
        for i in 0..<3 { try cluster.restart(i) }
        #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
        let left = try timeToLive(5, at: 0, cluster)
        #expect(left.grantedTtl == 10 && left.ttl >= 8 && left.keys == [.init("k".utf8)])
        #expect(try waitForEnd(of: "k", cluster) < .seconds(13))
    }

    /// With checkpoints a lease that nobody renews ends although the leader changes all the time.
    @Test(arguments: [true, false]) func checkpointsCarryTimeToTheNextLeader(enabled: Bool) throws {
        let cluster = try started(
            configure: {
                $0.checkpointsLeases = enabled
                $0.leaseCheckpointInterval = .seconds(4)
            })
        let id = try grant(5, 20, at: 0, cluster)
        try put("k", lease: id, at: 0, cluster)
        for _ in 0..<2 {
            try pass(.seconds(6), cluster)
            let leader = try #require(cluster.leader)
            cluster.crash(leader, .loseUnsynced)
            #expect(try cluster.run { $0.leader != nil && $0.leader != leader })
            try cluster.restart(leader)
            #expect(try cluster.run { $0[leader].isReady })
        }
        let left = try timeToLive(id, at: 0, cluster).ttl
        #expect(enabled ? left < 14 : left > 15, "\(left)")
        // A renewal begins at the whole time, for the next leader, too.
        #expect(try renew(id, at: 1, cluster) == 20)
        let leader = try #require(cluster.leader)
        cluster.crash(leader, .loseUnsynced)
        #expect(try cluster.run { $0.leader != nil && $0.leader != leader })
        #expect(try timeToLive(id, at: try #require(cluster.leader), cluster).ttl >= 19)
    }

    /// The leader ends before the followers know that the renewal's entry is committed.
    @Test func aRenewalThatResetsACheckpointOutlastsItsLeader() throws {
        let cluster = try started(
            configure: {
                $0.checkpointsLeases = true
                $0.leaseCheckpointInterval = .seconds(14)
            })
        let id = try grant(5, 20, at: 0, cluster)
        try pass(.seconds(16), cluster)
        let leader = try #require(cluster.leader)
        cluster[leader].post([ClientRequest(callID: 9, body: .lease(LeaseRequest(.keepAlive, of: LeaseID(id))))])
        let committed = cluster[leader].core.committedIndex
        while cluster[leader].responses[9] == nil {
            try cluster.step()
            cluster[leader].iterate()
        }
        _ = try #require(cluster[leader].responses[9]).get()
        cluster.crash(leader, .loseUnsynced)
        #expect(cluster.members.allSatisfy { $0 == nil || $0?.core.committedIndex == committed })
        #expect(try cluster.run { $0.leader != nil })
        #expect(try timeToLive(id, at: try #require(cluster.leader), cluster).ttl >= 19)
    }

    @Test func aBacklogOfEntriesEndsNoLeaseThatIsRenewed() throws {
        let cluster = try started(1, configure: { $0.applySlice = 2 })
        for n in 0..<50 { try put("k\(n)", lease: 0, at: 0, cluster) }
        let id = try grant(5, 2, at: 0, cluster)
        let slow = Etcdserverpb_TxnRequest.with {
            $0.compare = [.with { ($0.key, $0.rangeEnd, $0.result, $0.version) = (Data([0]), Data([0]), .greater, 0) }]
            $0.success = [.with { $0.requestPut.key = Data("k0".utf8) }]
        }
        cluster[0].post(
            try (100..<1100).map { ClientRequest(callID: $0, body: .txn(try slow.serializedBytes(), .write)) })
        let revision = cluster[0].core.revision
        for _ in 0..<5 {
            try pass(.seconds(1), cluster)
            #expect(try renew(id, at: 0, cluster) == 2)
        }
        #expect(cluster[0].core.revision < revision + 1000, "there was no backlog")
    }

    /// Grants the leases 1 to 1200, for 3 seconds each.
    private func grantMany(_ cluster: SimulatedCluster) throws {
        for first in stride(from: 1, to: 1201, by: 100) {
            for id in first..<first + 100 {
                let request = Etcdserverpb_LeaseGrantRequest.with {
                    $0.id = Int64(id)
                    $0.ttl = 3
                }
                cluster[0].post([
                    ClientRequest(callID: UInt64(10_000 + id), body: .leaseGrant(try request.serializedBytes()))
                ])
            }
            #expect(try cluster.run { $0[0].responses[UInt64(10_099 + first)] != nil })
        }
    }

    /// A lease that has ended and waits for its revocation behind many others has nothing left, and not less.
    @Test func nothingIsTheLeastThatIsLeft() throws {
        let cluster = try started(1, configure: { $0.revocationsAtOnce = 5 })
        try grantMany(cluster)
        try pass(.milliseconds(3000), cluster)
        var left: [Int64] = []
        while left.last != -1, left.count < 200 {
            let answer = try timeToLive(1200, at: 0, cluster)
            #expect(answer.grantedTtl == 0 ? answer.ttl == -1 : (0...3).contains(answer.ttl), "\(answer.ttl)")
            left.append(answer.ttl)
            try pass(.milliseconds(50), cluster)
        }
        // The control: it waited for more than a second.
        #expect(left.count { $0 == 0 } > 20 && left.last == -1)
    }

    /// More leases than are revoked at once: all go, each batch as soon as the one before it is applied.
    @Test func manyLeasesEnd() throws {
        let cluster = try started(1)
        try grantMany(cluster)
        let start = cluster.clock.now()
        var counts: [Int] = []
        #expect(
            try cluster.run(upTo: .seconds(10)) { cluster in
                counts.append(cluster[0].core.statistics().leases.revoked.asInt)
                return counts.last == 1200
            }, "\(counts.last ?? 0)")
        let lasted = cluster.clock.now() - start
        // The leases last 3 s and the next pass comes within 0.5 s. A pause between the batches would add a second.
        #expect(lasted > .milliseconds(2900) && lasted < .milliseconds(3700), "\(lasted)")
        for (earlier, later) in zip(counts, counts.dropFirst()) { #expect(later - earlier <= 500) }
    }

    /// etcd commits its backend for each revocation, and refuses clients when it falls behind.
    @Test(arguments: [false, true]) func leasesEndAtARateThatEtcdCanApply(isMartlet: Bool) throws {
        let cluster = try started(timeouts: [1_000, 1_000, 1_000])
        cluster[0].receive(.program(of: cluster.id(1), isMartlet: isMartlet))
        try grantMany(cluster)
        func revoked() -> Int { cluster[0].core.statistics().leases.revoked.asInt }
        #expect(try cluster.run { _ in revoked() > 0 })
        try pass(.seconds(2), cluster)
        #expect(isMartlet ? revoked() == 1200 : revoked() <= 500, "\(revoked())")
        #expect(try cluster.run { _ in revoked() == 1200 })
    }
}

extension UInt64 {
    fileprivate var asInt: Int { Int(self) }
}
