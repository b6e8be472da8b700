import Base
import ClusterSimulation
import Foundation
import MartletAuth
import MartletEtcdProto
import MartletMemberCore
import MartletMemberRuntime
import Platform
import Simulation
import SwiftProtobuf
import Testing

/// Rights that are granted where a member is behind: it must not refuse what the cluster permits.
@Suite struct StaleRightsTests {
    private static let root = ClientCredentials.certificate(commonName: "root")
    private static let alice = ClientCredentials.certificate(commonName: "alice")

    private func change(_ kind: AuthOperation.Change, _ message: some Message) throws -> ClientRequest.Body {
        .auth(.change(kind, try message.serializedBytes()))
    }

    private func ask(
        _ body: ClientRequest.Body, as credentials: ClientCredentials, at i: Int, _ cluster: SimulatedCluster
    ) throws -> Result<[UInt8], EtcdError> {
        cluster[i].post([ClientRequest(callID: 1, body: body, credentials: credentials)])
        #expect(try cluster.run { $0[i].responses[1] != nil })
        return try #require(cluster[i].takeResponse(1))
    }

    /// A cluster in which alice has a role without permissions.
    private func started(
        configure: (inout MemberConfiguration) -> Void = { _ in }
    ) throws -> (SimulatedCluster, leader: Int) {
        let cluster = try SimulatedCluster(3, configure: configure)
        #expect(try cluster.run { $0.members.allSatisfy { $0?.isReady ?? false } })
        let leader = try #require(cluster.leader)
        var changes: [ClientRequest.Body] = []
        for (name, role) in [("root", "root"), ("alice", "writers")] {
            changes += [
                try change(
                    .authUserAdd,
                    Etcdserverpb_AuthUserAddRequest.with {
                        $0.name = name
                        $0.options.noPassword = true
                    }),
                try change(.authRoleAdd, Etcdserverpb_AuthRoleAddRequest.with { $0.name = role }),
                try change(
                    .authUserGrantRole,
                    Etcdserverpb_AuthUserGrantRoleRequest.with {
                        $0.user = name
                        $0.role = role
                    }),
            ]
        }
        changes.append(try change(.authEnable, Etcdserverpb_AuthEnableRequest()))
        for body in changes { _ = try ask(body, as: Self.root, at: leader, cluster).get() }
        for _ in 0..<20 { try cluster.step() }
        return (cluster, leader)
    }

    @Test(arguments: [true, false]) func aMemberThatIsBehindAsksTheOthers(isChange: Bool) throws {
        let (cluster, leader) = try started()
        let behind = (leader + 1) % 3
        let body = isChange ? try KV.put("k", "v") : try KV.get("k")
        #expect(try ask(body, as: Self.alice, at: behind, cluster) == .failure(.permissionDenied), "the control")
        cluster.stopReading(behind, capacity: 100)
        let grant = Etcdserverpb_AuthRoleGrantPermissionRequest.with {
            $0.name = "writers"
            $0.perm.permType = .readwrite
            $0.perm.key = Data("k".utf8)
        }
        _ = try ask(try change(.authRoleGrantPermission, grant), as: Self.root, at: leader, cluster).get()
        cluster[behind].post([ClientRequest(callID: 2, body: body, credentials: Self.alice)])
        for _ in 0..<20 { try cluster.step() }
        #expect(cluster[behind].responses[2] == nil, "it cannot know yet")
        cluster.resumeReading(behind)
        #expect(try cluster.run { $0[behind].responses[2] != nil })
        // As with etcd: a read's client is identified after the read index, and a change is to be tried again.
        let response = try #require(cluster[behind].takeResponse(2))
        if isChange { #expect(response == .failure(.oldAuthRevision)) } else { _ = try response.get() }
        _ = try ask(body, as: Self.alice, at: behind, cluster).get()
    }

    /// Its user has become an administrator, which the member learns before or after the deadline.
    @Test(arguments: [nil] + (1...12).map { $0 * 10 } as [Int?]) func changesOfNewAdministrators(limit: Int?) throws {
        let addition = try change(.authRoleAdd, Etcdserverpb_AuthRoleAddRequest.with { $0.name = "readers" })
        let request = ClientRequest(callID: 2, body: addition, credentials: Self.alice)
        let response = try askAsNewAdministrator(request, limit: limit)
        #expect(response != .failure(.permissionDenied))
        if limit == nil { _ = try response.get() }
    }

    /// Alice becomes an administrator, and asks a member that does not know it yet.
    /// - Parameter limit: the time until the request's deadline in milliseconds; nil for none.
    private func askAsNewAdministrator(
        _ request: ClientRequest, limit: Int? = nil
    ) throws -> Result<[UInt8], EtcdError> {
        let (cluster, leader) = try started()
        let behind = (leader + 1) % 3
        cluster.stopReading(behind, capacity: 100)
        let grant = Etcdserverpb_AuthUserGrantRoleRequest.with {
            $0.user = "alice"
            $0.role = "root"
        }
        _ = try ask(try change(.authUserGrantRole, grant), as: Self.root, at: leader, cluster).get()
        var request = request
        request.deadline = limit.map { cluster.clock.now() + .milliseconds($0) }
        cluster[behind].post([request])
        for _ in 0..<5 { try cluster.step() }
        cluster.resumeReading(behind)
        #expect(try cluster.run { $0[behind].responses[request.callID] != nil })
        return try #require(cluster[behind].takeResponse(request.callID))
    }

    @Test func invalidDowngradesAreRefused() throws {
        let invalid = Etcdserverpb_DowngradeRequest.with { $0.action = .UNRECOGNIZED(9) }
        let body = ClientRequest.Body.downgrade(try invalid.serializedBytes())
        let response = try askAsNewAdministrator(ClientRequest(callID: 2, body: body, credentials: Self.alice))
        #expect(response == .failure(.unknownMethod))
    }

    /// A read that may not be stale is linearizable, whatever the request itself says.
    @Test func readsThatMayNotBeStale() throws {
        var request = ClientRequest(callID: 2, body: try KV.get("k", serializable: true), credentials: Self.alice)
        request.maxStaleness = .zero
        _ = try askAsNewAdministrator(request).get()
    }

    /// A client without rights asks a member that loses its leader before it has confirmed the rights. The next leader
    /// trusts the members that forward requests.
    @Test(arguments: [LeaseRequest.Kind.keepAlive, .timeToLive(keys: true)])
    func leaseRequestsAreNotForwardedWithoutRights(_ kind: LeaseRequest.Kind) throws {
        let (cluster, leader) = try started()
        let follower = (leader + 1) % 3
        let lease = Etcdserverpb_LeaseGrantRequest.with {
            $0.id = 7
            $0.ttl = 1000
        }
        _ = try ask(.leaseGrant(try lease.serializedBytes()), as: Self.root, at: leader, cluster).get()
        let put = Etcdserverpb_PutRequest.with {
            $0.key = Data("k".utf8)
            $0.lease = 7
        }
        _ = try ask(.put(try put.serializedBytes()), as: Self.root, at: leader, cluster).get()
        for _ in 0..<20 { try cluster.step() }
        let body = ClientRequest.Body.lease(LeaseRequest(kind, of: LeaseID(7)))
        #expect(try ask(body, as: Self.alice, at: follower, cluster) == .failure(.permissionDenied), "the control")
        cluster.cutOff = [leader]
        #expect(try ask(body, as: Self.alice, at: follower, cluster) == .failure(.leaderChanged))
        #expect(try cluster.run { $0.leader.map { $0 != leader } ?? false })
        _ = try ask(body, as: Self.root, at: follower, cluster).get()
    }

    /// Its users and roles may be as wrong as its keys.
    @Test func quarantineGoesBeforeRights() throws {
        let (cluster, leader) = try started { $0.corruptionCheckInterval = .seconds(1) }
        _ = try ask(try KV.put("k", "v"), as: Self.root, at: leader, cluster).get()
        let wrong = (leader + 1) % 3
        for _ in 0..<20 { try cluster.step() }
        try cluster.stop(wrong)
        try cluster.alter(wrong)
        try cluster.restart(wrong)
        #expect(try cluster.run { $0[wrong].core.quarantine != nil })
        #expect(try ask(try KV.put("k", "w"), as: Self.alice, at: wrong, cluster) == .failure(.retryElsewhere))
    }
}
