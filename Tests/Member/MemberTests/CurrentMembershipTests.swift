import Base
import ClusterSimulation
import MartletApply
import MartletEtcdProto
import MartletMemberCore
import MartletMemberRuntime
import MartletMembership
import Platform
import PlatformSim
import RaftCore
import Simulation
import SwiftProtobuf
import Testing

/// A membership change is judged by the membership to which it is applied, wherever and whenever it is requested.
@Suite struct CurrentMembershipTests {
    /// A cluster whose members have been connected for long enough, with its members' indexes, the leader's first.
    private struct Site {
        let cluster: SimulatedCluster
        let roles: [Int]

        var leader: Int { roles[0] }
        var voters: Int { cluster[leader].core.applier.cluster.voters.count }

        init(_ count: Int = 3, configure: (inout MemberConfiguration) -> Void = { _ in }) throws {
            cluster = try SimulatedCluster.ready(count, configure: configure)
            try cluster.pass(.milliseconds(5_100))
            let leader: Int = try #require(cluster.leader)
            roles = (0..<count).map { (leader + $0) % count }
        }

        func id(_ role: Int) -> MemberID { cluster.id(roles[role]) }

        func post(_ body: ClientRequest.Body, at role: Int, callID: UInt64 = 9) {
            cluster[roles[role]].post([ClientRequest(callID: callID, body: body)])
        }

        /// Returns the error of a call, which must end well before its timeout.
        func outcome(at role: Int, callID: UInt64 = 9) throws -> EtcdError? {
            try #require(try cluster.run(upTo: .seconds(1)) { $0[roles[role]].responses[callID] != nil })
            guard case .failure(let error)? = cluster[roles[role]].takeResponse(callID) else { return nil }
            return error
        }

        func error(_ body: ClientRequest.Body, at role: Int) throws -> EtcdError? {
            post(body, at: role)
            return try outcome(at: role)
        }

        func kill(_ i: Int) {
            cluster.kill(i)
            for case let member? in cluster.members { member.receive(.activity(of: cluster.id(i), since: nil)) }
        }

        /// Hands the leader a change as etcd forwards it, without an origin.
        func forwardAsEtcd(_ change: ConfChange) {
            let message = RaftCore.Message(type: .propose, to: id(0), from: id(1), entries: [change.entry])
            cluster[leader].receive(.messages([message]))
        }

        /// Adds and starts a learner, which becomes the cluster's last member.
        func startLearner() throws -> MemberID {
            let url = "http://joiner:2380"
            let response = try ask(.memberAdd(peerURLs: [url], isLearner: true), at: leader, cluster).get()
            let added = try Etcdserverpb_MemberAddResponse(serializedBytes: response)
            try cluster.join(MemberID(added.member.id), url: url, cluster: JoinedCluster(added.header, added.members))
            try #require(try cluster.run { $0[roles.count].isReady })
            try cluster.pass(.milliseconds(200))
            return MemberID(added.member.id)
        }
    }

    private func voter(_ n: Int) -> ClientRequest.Body {
        .memberAdd(peerURLs: ["http://x\(n):2380"], isLearner: false)
    }

    private func addition(_ n: UInt64) -> ConfChange {
        let member = ClusterMember(id: MemberID(n), peerURLs: ["http://x\(n):2380"])
        return ConfChange(id: n, type: .addNode, nodeID: member.id, context: Array(member.json.text.utf8))
    }

    // MARK: A follower that lags

    /// The follower refuses by itself, as it must under a leader that runs etcd.
    @Test func aFollowerCatchesUpBeforeItAllowsAChange() throws {
        let site = try Site()
        #expect(try site.error(voter(1), at: 0) == nil)
        try site.cluster.pass(.milliseconds(200))
        // The follower stores the second addition, but does not learn that it is committed.
        let stored: LogIndex = site.cluster[site.leader].core.committedIndex
        site.cluster.transport = { transmission in
            if transmission.to == site.roles[1], case .message(let message) = transmission.content,
                message.commit > stored
            {
                return
            }
            try transmission.arrive()
        }
        #expect(try site.error(voter(2), at: 0) == nil)
        let proposals: Int? = site.cluster.messagesSent[.propose]
        site.post(voter(3), at: 1)
        try site.cluster.pass(.milliseconds(200))
        try #require(site.cluster[site.roles[1]].core.memberCount == 4)
        site.cluster.transport = nil
        #expect(try site.outcome(at: 1) == .notEnoughStartedMembers)
        #expect(site.cluster.messagesSent[.propose] == proposals)
    }

    @Test func aFollowerCatchesUpBeforeItRefusesAChange() throws {
        let site = try Site(5)
        site.cluster.stopReading(site.roles[1], capacity: 100)
        site.kill(site.roles[4])
        #expect(try site.error(.memberRemove(site.id(3)), at: 0) == nil)
        site.kill(site.roles[3])
        // Three of the five voters that the follower knows are too few for an addition, but three of four are enough.
        site.post(voter(1), at: 1)
        try site.cluster.pass(.milliseconds(200))
        site.cluster.resumeReading(site.roles[1])
        #expect(try site.outcome(at: 1) == nil)
    }

    /// The leader's heartbeats name the voters that are down by their positions, which a removal shifts.
    @Test(arguments: 1...2, [true, false]) func aDeadMemberIsReplacedWithoutAPause(dead: Int, atLeader: Bool) throws {
        let site = try Site()
        site.kill(site.roles[dead])
        try site.cluster.pass(.seconds(3.2))
        #expect(try site.error(.memberRemove(site.id(dead)), at: 0) == nil)
        #expect(try site.error(voter(1), at: atLeader ? 0 : 3 - dead) == nil)
    }

    // MARK: Two commands at once

    /// Only one more voter fits. The second command follows the first after `steps` steps of 10 ms.
    @Test(arguments: [[1, 2], [0, 1], [1, 0], [1, 1], [0, 0]])
    func oneOfTwoAdditionsIsRefusedAtOnce(roles: [Int]) throws {
        let site = try Site()
        #expect(try site.error(voter(0), at: 0) == nil)
        for steps in 0..<12 {
            site.post(voter(2 * steps + 1), at: roles[0], callID: 1)
            for _ in 0..<steps { try site.cluster.step() }
            site.post(voter(2 * steps + 2), at: roles[1], callID: 2)
            let errors = try [site.outcome(at: roles[0], callID: 1), site.outcome(at: roles[1], callID: 2)]
            #expect(errors.compactMap(\.self) == [.notEnoughStartedMembers], "after \(steps) steps")
            try #require(site.voters == 5, "after \(steps) steps")
            let extra = try #require(site.cluster[site.leader].core.applier.cluster.voters.first { !$0.isStarted })
            #expect(try site.error(.memberRemove(extra.id), at: 0) == nil)
        }
    }

    /// With two of six voters down, only one of the others may leave.
    @Test func oneOfTwoRemovalsIsRefusedAtOnce() throws {
        let site = try Site(6)
        for role in 4...5 { site.kill(site.roles[role]) }
        site.post(.memberRemove(site.id(1)), at: 1)
        site.post(.memberRemove(site.id(2)), at: 2)
        #expect(try [site.outcome(at: 1), site.outcome(at: 2)].compactMap(\.self) == [.unhealthy])
        #expect(site.voters == 5)
        try put("k", "v", at: site.leader, site.cluster)
    }

    @Test func twoHarmlessChangesAreBothMade() throws {
        let site = try Site()
        site.post(voter(1), at: 1)
        site.post(voter(2), at: 2)
        #expect(try [site.outcome(at: 1), site.outcome(at: 2)] == [nil, nil])
        #expect(site.voters == 5)
    }

    @Test func theLastVoterStaysEvenWithoutTheStrictCheck() throws {
        let site = try Site(2) { $0.strictReconfigurationCheck = false }
        site.post(.memberRemove(site.id(1)), at: 0, callID: 1)
        site.post(.memberRemove(site.id(0)), at: 0, callID: 2)
        #expect(try site.outcome(at: 0, callID: 1) == nil)
        #expect(try site.outcome(at: 0, callID: 2) == .notEnoughStartedMembers)
        try put("k", "v", at: site.leader, site.cluster)
    }

    // MARK: The leader's check

    @Test func theLeaderChecksWhatEtcdForwards() throws {
        let site = try Site()
        for n: UInt64 in 1...3 {
            site.forwardAsEtcd(addition(n))
            try site.cluster.pass(.milliseconds(200))
        }
        #expect(site.voters == 5)
        #expect(site.cluster[site.leader].lines.count { $0.message.hasPrefix("dropped a forwarded membership") } == 1)
        try put("k", "v", at: site.leader, site.cluster)
    }

    /// etcd could not pass the refusal on, so its client would wait in vain instead of retrying.
    @Test func theLeaderAsksForNoAgeOfItsConnections() throws {
        let site = try Site()
        site.cluster[site.leader].receive(.activity(of: site.id(2), since: site.cluster.clock.now()))
        site.forwardAsEtcd(addition(1))
        #expect(try site.cluster.run(upTo: .seconds(1)) { _ in site.voters == 4 })
    }

    /// The follower takes the member for dead, but the quorum needs it.
    @Test func aMemberThatOnlyTheFollowerCannotReachIsNotRemoved() throws {
        let site = try Site(5)
        for role in 3...4 { site.kill(site.roles[role]) }
        site.cluster[site.roles[1]].receive(.activity(of: site.id(2), since: nil))
        #expect(try site.error(.memberRemove(site.id(2)), at: 1) == .unhealthy)
        #expect(try site.error(.memberRemove(site.id(3)), at: 1) == nil)
    }

    /// An operator who has to override the check restarts only one member with the flag.
    @Test func theReceiversFlagDecides() throws {
        let site = try Site()
        site.cluster.configure(site.roles[1]) { $0.strictReconfigurationCheck = false }
        try site.cluster.stop(site.roles[1])
        try site.cluster.restart(site.roles[1])
        try #require(try site.cluster.run { $0[site.roles[1]].isReady })
        for n in 1...3 { #expect(try site.error(voter(n), at: 1) == nil) }
    }

    @Test(arguments: [true, false]) func aLearnerThatIsDownIsNotPromotedAtTheCostOfTheQuorum(hangs: Bool) throws {
        let site = try Site(1)
        let learner: MemberID = try site.startLearner()
        if hangs { site.cluster.paused = [1] } else { site.kill(1) }
        try site.cluster.pass(hangs ? .milliseconds(1_200) : .milliseconds(10))
        #expect(try site.error(.memberPromote(learner, forwarded: false), at: 0) == .learnerNotReady)
        try put("k", "v", at: site.leader, site.cluster)
        guard hangs else { return }
        site.cluster.paused = []
        try site.cluster.pass(.milliseconds(300))
        #expect(try site.error(.memberPromote(learner, forwarded: false), at: 0) == nil)
    }

    /// A pod has no name in DNS until it is ready, but it can connect to the leader.
    @Test func aLearnerThatTheLeaderCannotDialIsPromoted() throws {
        let site = try Site(1)
        let learner: MemberID = try site.startLearner()
        site.cluster[site.leader].receive(.activity(of: learner, since: nil))
        #expect(try site.error(.memberPromote(learner, forwarded: false), at: 0) == nil)
    }

    // MARK: The formats

    @Test func originsAndRefusalsSurviveTheirEncoding() {
        #expect(ChangeOrigin(member: MemberID(0x37), isStrict: true).encoded == [1, 0, 0, 0, 0, 0, 0, 0, 0x37])
        #expect(ChangeRefusal(id: 9, error: .notEnoughStartedMembers).encoded == [1, 0, 0, 0, 0, 0, 0, 0, 9])
        var random = SeededGenerator(seed: 1)
        for _ in 0..<500 {
            let origin = ChangeOrigin(member: MemberID(random.next()), isStrict: random.chance(1, in: 2))
            #expect(ChangeOrigin(origin.encoded) == origin)
            let error: EtcdError = ChangeRefusal.errors[random.next(below: ChangeRefusal.errors.count)]
            let refusal = ChangeRefusal(id: random.next(), error: error)
            #expect(ChangeRefusal(refusal.encoded) == refusal)
            let bytes: [UInt8] = (0..<random.next(below: 12)).map { _ in UInt8(random.next(below: 5)) }
            #expect(ChangeOrigin(bytes).map { $0.encoded == bytes } ?? true)
            #expect((ChangeRefusal(bytes) != nil) == (bytes.count == 9))
        }
    }
}
