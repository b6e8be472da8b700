import Base
import ClusterSimulation
import Foundation
import MartletAdmission
import MartletAuth
import MartletEtcdProto
import MartletMVCC
import MartletMemberCore
import MartletMemberRuntime
import MartletWatch
import Platform
import PlatformSim
import Simulation
import SwiftProtobuf
import Testing

/// What each kind of request gets in each state of a member, while authentication is on.
@Suite struct AdmissionTests {
    private static let root = ClientCredentials.certificate(commonName: "root")

    private enum Outcome: Equatable {
        case served
        case waits
        case refused(EtcdError)
    }

    /// A request of each kind. The kind `data` has three, because a degraded member refuses them with different errors.
    private enum Sample: CaseIterable {
        case housekeeping, readiness, status, range, txn, leases, watch, backup, administration
    }

    private func request(_ sample: Sample) throws -> ClientRequest.Body {
        switch sample {
        case .housekeeping: .probe(linearizable: false)
        case .readiness: .probe(linearizable: true)
        case .status: .status
        case .range: try KV.get("k", serializable: true)
        case .txn: .txn([], .serializableRead)
        case .leases: .leases
        case .watch:
            .watch(.revision(.init(number: 1, stream: 0), range: .init(key: [0], rangeEnd: [0]), hasPrevious: false))
        case .backup: .snapshot
        case .administration: .memberList(linearizable: false)
        }
    }

    @Test func everyKindHasASample() throws {
        let kinds: [RequestKind] = try Sample.allCases.map {
            RequestKind(ClientRequest(callID: 1, body: try request($0)))
        }
        #expect(kinds == [.housekeeping, .readiness, .status, .data, .data, .data, .watch, .backup, .administration])
        #expect(Set(kinds) == Set(RequestKind.allCases))
    }

    private func outcome(_ kind: Sample, callID: UInt64, _ member: SimulatedMember) -> Outcome {
        guard kind == .watch else {
            switch member.takeResponse(callID) {
            case nil: return .waits
            case .success: return .served
            case .failure(let error): return .refused(error)
            }
        }
        for case .answer(let response, _, _) in member.takeWatchMessages() {
            switch response {
            case .revision: return .served
            case .refused: return .refused(.userEmpty)
            case .unavailable(let error): return .refused(error)
            }
        }
        return .waits
    }

    /// Sends every kind as root and as a stranger, who must be refused where root is served.
    private func expect(
        _ condition: MemberState.Condition, at i: Int, _ cluster: SimulatedCluster, _ forRoot: (Sample) -> Outcome
    ) throws {
        #expect(cluster[i].core.state.contains(condition), "\(cluster[i].core.state.conditions)")
        var callID: UInt64 = 100
        for credentials in [Self.root, .none] {
            for kind in Sample.allCases {
                callID += 1
                let request = ClientRequest(callID: callID, body: try request(kind), credentials: credentials)
                cluster[i].post([request])
                for _ in 0..<5 { try cluster.step() }
                var wanted = forRoot(kind)
                let isPublic = kind == .housekeeping || kind == .readiness
                let isAuthorized = wanted == .served || condition == .diskFull
                if isAuthorized, credentials == .none, !isPublic { wanted = .refused(.userEmpty) }
                #expect(outcome(kind, callID: callID, cluster[i]) == wanted, "\(condition), \(kind), \(credentials)")
            }
        }
    }

    private func ask(_ body: ClientRequest.Body, at i: Int, _ cluster: SimulatedCluster) throws {
        cluster[i].post([ClientRequest(callID: 1, body: body, credentials: Self.root)])
        #expect(try cluster.run { $0[i].responses[1] != nil })
        _ = try #require(cluster[i].takeResponse(1)).get()
    }

    private func started() throws -> (SimulatedCluster, leader: Int, follower: Int) {
        let cluster = try SimulatedCluster(3) { $0.corruptionCheckInterval = .seconds(1) }
        #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
        let leader = try #require(cluster.leader)
        let user = Etcdserverpb_AuthUserAddRequest.with { ($0.name, $0.options.noPassword) = ("root", true) }
        let role = Etcdserverpb_AuthUserGrantRoleRequest.with { ($0.user, $0.role) = ("root", "root") }
        for n in 0..<10 { try ask(try KV.put("k\(n)", "v"), at: leader, cluster) }
        try ask(.auth(.change(.authUserAdd, try user.serializedBytes())), at: leader, cluster)
        try ask(.auth(.change(.authUserGrantRole, try role.serializedBytes())), at: leader, cluster)
        try ask(.auth(.change(.authEnable, [])), at: leader, cluster)
        for _ in 0..<30 { try cluster.step() }
        return (cluster, leader, (leader + 1) % 3)
    }

    @Test func returning() throws {
        let (cluster, _, follower) = try started()
        try cluster.stop(follower)
        cluster.cutOff = [follower]
        try cluster.restart(follower)
        try cluster.step()
        try expect(.returning, at: follower, cluster) {
            [.housekeeping, .status].contains($0) ? .served : .waits
        }
    }

    /// Its log holds entries, but not those that were committed before it first ran.
    @Test func aFounderThatRestartsBeforeItHasHadTheState() throws {
        let cluster = try SimulatedCluster(3)
        cluster.cutOff = [0]
        for _ in 0..<2 {
            #expect(try cluster.run { !$0[0].core.state.contains(.replaying) })
            try expect(.founding, at: 0, cluster) { $0 == .housekeeping ? .served : .waits }
            try cluster.stop(0)
            try cluster.restart(0)
        }
    }

    @Test func installingASnapshot() throws {
        let (cluster, leader, follower) = try started()
        cluster.cutOff = [follower]
        for n in 0..<100 { try ask(try KV.put("k\(n)", "w"), at: leader, cluster) }
        cluster.cutOff = []
        cluster.busyBackends = [follower]
        #expect(try cluster.run { $0[follower].core.state.contains(.installingSnapshot) })
        try expect(.installingSnapshot, at: follower, cluster) {
            [.readiness, .watch, .backup, .administration].contains($0) ? .waits : .served
        }
    }

    @Test func quarantined() throws {
        let (cluster, _, follower) = try started()
        try cluster.stop(follower)
        try cluster.alter(follower)
        try cluster.restart(follower)
        #expect(try cluster.run { $0[follower].core.quarantine != nil })
        try expect(.quarantined, at: follower, cluster) {
            if [.housekeeping, .status, .administration].contains($0) { return .served }
            return .refused([.txn, .leases].contains($0) ? .retryElsewhere : .quarantined)
        }
    }

    @Test func diskFull() throws {
        let (cluster, leader, follower) = try started()
        let disk = try #require(cluster[follower].disk as? SimDisk)
        disk.inject(Fault(.write, path: "snap/db", times: .max, .fail(.noSpace)))
        try ask(try KV.put("k", "w"), at: leader, cluster)
        #expect(try cluster.run { $0[follower].core.state.contains(.diskFull) })
        // A backup waits for the commit that lacks space.
        try expect(.diskFull, at: follower, cluster) { $0 == .backup ? .waits : .served }
    }

    @Test(arguments: [MemberState.Condition.removed, .stopping]) func leaving(how: MemberState.Condition) throws {
        let (cluster, _, follower) = try started()
        let removal = PeerReport.removedFromCluster(reportedBy: cluster.id((follower + 1) % 3))
        if how == .removed { cluster[follower].receive(removal) } else { cluster[follower].leave() }
        try cluster.step()
        try expect(how, at: follower, cluster) { $0 == .housekeeping ? .served : .refused(.stopped) }
    }

    @Test func heldRequestsKeepTheirOrderAndEndWithTheirClients() throws {
        let cluster = try SimulatedCluster(3)
        cluster.cutOff = [0]
        let soon = cluster.clock.now() + .seconds(20)
        cluster[0].post([
            ClientRequest(callID: 1, body: try KV.put("k", "first")),
            ClientRequest(callID: 2, body: try KV.put("k", "last")),
            ClientRequest(callID: 3, body: try KV.put("k", "cancelled")), ClientRequest(callID: 3, body: .cancel),
            ClientRequest(callID: 4, body: try KV.put("k", "expired"), deadline: soon),
            ClientRequest(callID: 5, body: try KV.put("k", "needs a leader"), requiresLeader: true),
            ClientRequest(callID: 6, body: .lease(LeaseRequest(.keepAlive, of: LeaseID(1)))),
        ])
        #expect(try cluster.run(upTo: .seconds(19)) { $0[0].answered > 2 } == false)
        #expect(try cluster.run(upTo: MemberLimits.streamHold) { $0[0].answered == 4 })
        let errors: [EtcdError] = [.canceled, .deadlineExceeded, .noLeader, .timeout]
        #expect((3...6).map { cluster[0].responses[$0] } == errors.map { .failure($0) })
        cluster.cutOff = []
        #expect(try cluster.run { $0[0].answered == 6 })
        cluster[0].post([ClientRequest(callID: 7, body: try KV.get("k"))])
        #expect(try cluster.run { $0[0].responses[7] != nil })
        let found = try Etcdserverpb_RangeResponse(serializedBytes: try #require(cluster[0].responses[7]).get()).kvs
        #expect(found.map(\.value) == [Data("last".utf8)] && found.map(\.version) == [2])
    }

    @Test func aFloodOfHeldRequestsIsRefused() throws {
        let cluster = try SimulatedCluster(3)
        cluster.cutOff = [0]
        let last = UInt64(ClientLimits.requests)
        cluster[0].post((0...last).map { ClientRequest(callID: $0, body: .status) })
        try cluster.step()
        #expect(cluster[0].answered == 1 && cluster[0].responses[last] == .failure(.tooManyRequests))
    }
}
