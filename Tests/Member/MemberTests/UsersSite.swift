import Base
import ClusterSimulation
import Foundation
import MartletApply
import MartletAuth
import MartletEtcdProto
import MartletMemberCore
import Platform
import Simulation
import SwiftProtobuf
import Testing

/// Alice may read the keys from `k` to `l`, of which 40 are in the files.
struct UsersSite {
    enum Login: CaseIterable { case certificate, simpleToken, signedToken, boundToken }
    /// What happens to alice.
    enum Change: CaseIterable { case otherUser, permissionRevoked, roleRevoked, deleted, addedAgain, newPassword }

    let cluster: SimulatedCluster
    let leader: Int

    init(members: Int = 3, isEnabled: Bool = true, _ configure: (inout MemberConfiguration) -> Void = { _ in })
        throws
    {
        cluster = try SimulatedCluster.ready(members) {
            ($0.checkpointAge, $0.snapshotCount) = (.zero, 100_000)
            configure(&$0)
        }
        leader = try #require(cluster.leader)
        for role in ["root", "readers"] {
            try change(.authRoleAdd, Etcdserverpb_AuthRoleAddRequest.with { $0.name = role })
        }
        try add("root", role: "root")
        try add("alice", role: "readers")
        let grant = Etcdserverpb_AuthRoleGrantPermissionRequest.with {
            ($0.name, $0.perm.key, $0.perm.rangeEnd) = ("readers", Data("k".utf8), Data("l".utf8))
        }
        try change(.authRoleGrantPermission, grant)
        if isEnabled { try change(.authEnable, Etcdserverpb_AuthEnableRequest()) }
        try put((0..<40).map { "k\($0)" }, "old")
        try cluster.pass(.seconds(1))
    }

    @discardableResult
    func ask(_ body: ClientRequest.Body) throws -> [UInt8] {
        cluster[leader].post([ClientRequest(callID: 1, body: body, credentials: .certificate(commonName: "root"))])
        return try response(1, at: leader).get()
    }

    func response(_ callID: UInt64, at member: Int) throws -> Result<[UInt8], EtcdError> {
        try #require(try cluster.run { $0[member].responses[callID] != nil })
        return try #require(cluster[member].takeResponse(callID))
    }

    func put(_ keys: [String], _ value: String, lease: Int64 = 0) throws {
        var txn = Etcdserverpb_TxnRequest()
        for key in keys {
            let put = Etcdserverpb_PutRequest.with {
                ($0.key, $0.value, $0.lease) = (Data(key.utf8), Data(value.utf8), lease)
            }
            txn.success.append(.with { $0.requestPut = put })
        }
        try ask(.txn(try txn.serializedBytes(), .write))
    }

    func change(_ kind: AuthOperation.Change, _ message: some Message) throws {
        try ask(.auth(.change(kind, try message.serializedBytes())))
    }

    func add(_ user: String, role: String, hash: String = "AAAA") throws {
        try change(
            .authUserAdd, Etcdserverpb_AuthUserAddRequest.with { ($0.name, $0.hashedPassword) = (user, hash) })
        try change(
            .authUserGrantRole, Etcdserverpb_AuthUserGrantRoleRequest.with { ($0.user, $0.role) = (user, role) })
    }

    func revoke(role: String) throws {
        let request = Etcdserverpb_AuthUserRevokeRoleRequest.with { ($0.name, $0.role) = ("alice", role) }
        try change(.authUserRevokeRole, request)
    }

    func make(_ what: Change) throws {
        switch what {
        case .otherUser: try add("bob", role: "readers")
        case .permissionRevoked:
            let request = Etcdserverpb_AuthRoleRevokePermissionRequest.with {
                ($0.role, $0.key, $0.rangeEnd) = ("readers", Data("k".utf8), Data("l".utf8))
            }
            try change(.authRoleRevokePermission, request)
        case .roleRevoked: try revoke(role: "readers")
        case .deleted, .addedAgain:
            try change(.authUserDelete, Etcdserverpb_AuthUserDeleteRequest.with { $0.name = "alice" })
            if what == .addedAgain { try add("alice", role: "readers", hash: "BBBB") }
        case .newPassword:
            let request = Etcdserverpb_AuthUserChangePasswordRequest.with {
                ($0.name, $0.hashedPassword) = ("alice", "BBBB")
            }
            try change(.authUserChangePassword, request)
        }
    }

    func credentials(_ login: Login) throws -> ClientCredentials {
        let alice = Array("alice".utf8)
        switch login {
        case .certificate: return .certificate(commonName: "alice")
        case .signedToken:
            return .claims(ClientIdentity(user: alice, revision: cluster[leader].core.applier.auth.revision))
        case .boundToken:
            let auth = cluster[leader].core.applier.auth
            let password = try #require(auth.user(alice)).password
            return .boundClaims(ClientIdentity(user: alice, revision: auth.revision), password: password)
        case .simpleToken:
            let response = try ask(.auth(.authenticate(AuthenticateCommand(user: alice, tokenPrefix: "abc"))))
            try cluster.pass(.milliseconds(200))
            return .simpleToken(try Etcdserverpb_AuthenticateResponse(serializedBytes: response).token)
        }
    }
}
