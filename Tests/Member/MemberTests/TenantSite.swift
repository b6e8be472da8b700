import Base
import ClusterSimulation
import Foundation
import MartletAuth
import MartletEtcdProto
import MartletMemberCore
import MartletTenancy
import MartletUsage
import Platform
import Simulation
import SwiftProtobuf
import Testing

/// A simulated cluster with the tenants ci and shop, who own `/ci/` and `/shop/`. Only ci has limits.
struct TenantSite {
    static let root = ClientCredentials.certificate(commonName: "root")

    let cluster: SimulatedCluster

    init(
        members: Int = 1, maxBytes: Int? = nil, writeRate: Int? = nil,
        configure: (inout MemberConfiguration) -> Void = { _ in }
    ) throws {
        cluster = try SimulatedCluster.ready(members, configure: configure)
        try define(Tenant(name: "ci", prefix: "/ci/", maxBytes: maxBytes, writeRate: writeRate))
        try define(Tenant(name: "shop", prefix: "/shop/"))
        try cluster.pass(.milliseconds(500))
    }

    func define(_ tenant: Tenant) throws {
        let request = Etcdserverpb_PutRequest.with { ($0.key, $0.value) = (Data(tenant.key), Data(tenant.encoded)) }
        try #require(try error(of: .put(request.serializedBytes())) == nil)
    }

    /// Sends a request, and returns its error.
    func error(of body: ClientRequest.Body, at i: Int = 0, as user: ClientCredentials = root) throws -> EtcdError? {
        cluster[i].post([ClientRequest(callID: 1, body: body, credentials: user)])
        try #require(try cluster.run(upTo: .seconds(120)) { $0[i].responses[1] != nil })
        guard case .failure(let error) = try #require(cluster[i].takeResponse(1)) else { return nil }
        return error
    }

    static func put(_ key: String, bytes: Int) throws -> ClientRequest.Body {
        try KV.put(key, String(repeating: "v", count: bytes))
    }

    func put(_ key: String, bytes: Int, at i: Int = 0) throws -> EtcdError? {
        try error(of: Self.put(key, bytes: bytes), at: i)
    }

    func usage(of name: String, at i: Int = 0) throws -> TenantReport.Usage {
        try #require(cluster[i].core.statistics().tenants.tenants.first { $0.tenant.name == name })
    }

    func restart(_ i: Int) throws {
        try cluster.stop(i)
        try cluster.restart(i)
        try #require(try cluster.run { $0[i].isReady && $0[i].core.hasLeader })
    }

    /// Turns authentication on. Each user gets a role of its name, with the keys from `start` to `end`.
    func enableAuthentication(_ users: [(name: String, start: String, end: String)]) throws {
        func change(_ kind: AuthOperation.Change, _ message: some Message) throws {
            try #require(try error(of: .auth(.change(kind, message.serializedBytes()))) == nil)
        }
        for user in users + [("root", "a", "b")] {
            try change(.authRoleAdd, Etcdserverpb_AuthRoleAddRequest.with { $0.name = user.name })
            try change(
                .authUserAdd,
                Etcdserverpb_AuthUserAddRequest.with { ($0.name, $0.hashedPassword) = (user.name, "AAAA") })
            try change(
                .authUserGrantRole,
                Etcdserverpb_AuthUserGrantRoleRequest.with { ($0.user, $0.role) = (user.name, user.name) })
            let grant = Etcdserverpb_AuthRoleGrantPermissionRequest.with {
                ($0.name, $0.perm.permType) = (user.name, .readwrite)
                ($0.perm.key, $0.perm.rangeEnd) = (Data(user.start.utf8), Data(user.end.utf8))
            }
            if user.name != "root" { try change(.authRoleGrantPermission, grant) }
        }
        try change(.authEnable, Etcdserverpb_AuthEnableRequest())
    }
}
