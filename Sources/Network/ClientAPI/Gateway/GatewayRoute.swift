internal import MartletEtcdProto
internal import MartletHTTP2
internal import MartletProtoJSON

/// Maps one HTTP path of the JSON gateway to the gRPC method that serves it.
struct GatewayRoute: Sendable {
    /// The HTTP path, such as `/v3/kv/range`.
    var path: String
    /// The gRPC path, such as `/etcdserverpb.KV/Range`.
    var rpc: String
    /// The RPC's request and response types, and whether each side streams.
    var messages: MessageCatalog.Method
    /// The method that serves the RPC, or nil if this server does not implement it.
    var method: Method?

    /// Whether a call to this route may stay open indefinitely, as a stream does, or a `Lock` call that waits its turn.
    var mayWait: Bool { messages.isServerStream || method?.isComposed ?? false }

    /// The error to respond with if ``method`` is nil.
    var unknownMethod: GRPCStatus {
        let parts = rpc.split(separator: "/")
        return GRPCStatus(.unimplemented, "unknown method \(parts[1]) for service \(parts[0])")
    }

    /// The definitions of all message types that the gateway's requests and responses contain.
    static let catalog = MessageCatalog(
        ServiceDefinitions.files, services: Set(table.map { String($0.rpc.prefix { $0 != "/" }) }))

    /// All routes, in the order of `table`.
    static let all: [GatewayRoute] = table.map { path, name in
        let rpc = "/\(name)"
        guard let messages = catalog.methods[rpc] else { preconditionFailure("no definition of \(rpc)") }
        return GatewayRoute(
            path: "/v3/\(path)", rpc: rpc, messages: messages, method: Method.allCases.first { $0.path == rpc })
    }

    /// The routes by HTTP path, including the older paths under `/v3beta/`.
    static let byPath: [String: GatewayRoute] = {
        var routes: [String: GatewayRoute] = [:]
        for route in all {
            routes[route.path] = route
            routes["/v3beta" + route.path.dropFirst("/v3".count)] = route
        }
        return routes
    }()

    /// Returns whether a path is under the gateway's prefixes, even if no route has that path.
    static func isInside(_ path: some StringProtocol) -> Bool { path.hasPrefix("/v3/") || path.hasPrefix("/v3beta/") }

    /// Each route's path after `/v3/`, and its RPC. As in etcd, the health service and `RangeStream` have no route.
    private static let table: [(path: String, rpc: String)] = [
        ("kv/range", "etcdserverpb.KV/Range"),
        ("kv/put", "etcdserverpb.KV/Put"),
        ("kv/deleterange", "etcdserverpb.KV/DeleteRange"),
        ("kv/txn", "etcdserverpb.KV/Txn"),
        ("kv/compaction", "etcdserverpb.KV/Compact"),
        ("watch", "etcdserverpb.Watch/Watch"),
        ("lease/grant", "etcdserverpb.Lease/LeaseGrant"),
        ("lease/revoke", "etcdserverpb.Lease/LeaseRevoke"),
        ("kv/lease/revoke", "etcdserverpb.Lease/LeaseRevoke"),
        ("lease/keepalive", "etcdserverpb.Lease/LeaseKeepAlive"),
        ("lease/timetolive", "etcdserverpb.Lease/LeaseTimeToLive"),
        ("kv/lease/timetolive", "etcdserverpb.Lease/LeaseTimeToLive"),
        ("lease/leases", "etcdserverpb.Lease/LeaseLeases"),
        ("kv/lease/leases", "etcdserverpb.Lease/LeaseLeases"),
        ("cluster/member/add", "etcdserverpb.Cluster/MemberAdd"),
        ("cluster/member/remove", "etcdserverpb.Cluster/MemberRemove"),
        ("cluster/member/update", "etcdserverpb.Cluster/MemberUpdate"),
        ("cluster/member/list", "etcdserverpb.Cluster/MemberList"),
        ("cluster/member/promote", "etcdserverpb.Cluster/MemberPromote"),
        ("maintenance/alarm", "etcdserverpb.Maintenance/Alarm"),
        ("maintenance/status", "etcdserverpb.Maintenance/Status"),
        ("maintenance/defragment", "etcdserverpb.Maintenance/Defragment"),
        ("maintenance/hash", "etcdserverpb.Maintenance/Hash"),
        ("maintenance/hashkv", "etcdserverpb.Maintenance/HashKV"),
        ("maintenance/snapshot", "etcdserverpb.Maintenance/Snapshot"),
        ("maintenance/transfer-leadership", "etcdserverpb.Maintenance/MoveLeader"),
        ("maintenance/downgrade", "etcdserverpb.Maintenance/Downgrade"),
        ("auth/enable", "etcdserverpb.Auth/AuthEnable"),
        ("auth/disable", "etcdserverpb.Auth/AuthDisable"),
        ("auth/status", "etcdserverpb.Auth/AuthStatus"),
        ("auth/authenticate", "etcdserverpb.Auth/Authenticate"),
        ("auth/user/add", "etcdserverpb.Auth/UserAdd"),
        ("auth/user/get", "etcdserverpb.Auth/UserGet"),
        ("auth/user/list", "etcdserverpb.Auth/UserList"),
        ("auth/user/delete", "etcdserverpb.Auth/UserDelete"),
        ("auth/user/changepw", "etcdserverpb.Auth/UserChangePassword"),
        ("auth/user/grant", "etcdserverpb.Auth/UserGrantRole"),
        ("auth/user/revoke", "etcdserverpb.Auth/UserRevokeRole"),
        ("auth/role/add", "etcdserverpb.Auth/RoleAdd"),
        ("auth/role/get", "etcdserverpb.Auth/RoleGet"),
        ("auth/role/list", "etcdserverpb.Auth/RoleList"),
        ("auth/role/delete", "etcdserverpb.Auth/RoleDelete"),
        ("auth/role/grant", "etcdserverpb.Auth/RoleGrantPermission"),
        ("auth/role/revoke", "etcdserverpb.Auth/RoleRevokePermission"),
        ("lock/lock", "v3lockpb.Lock/Lock"),
        ("lock/unlock", "v3lockpb.Lock/Unlock"),
        ("election/campaign", "v3electionpb.Election/Campaign"),
        ("election/proclaim", "v3electionpb.Election/Proclaim"),
        ("election/leader", "v3electionpb.Election/Leader"),
        ("election/observe", "v3electionpb.Election/Observe"),
        ("election/resign", "v3electionpb.Election/Resign"),
    ]
}

extension Method {
    /// The method's HTTP path in the JSON gateway, or nil if it has none.
    package var gatewayPath: String? { GatewayRoute.all.first { $0.method == self }?.path }
}
