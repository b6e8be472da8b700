/// The gRPC methods that the server implements. The HTTP/2 layer identifies each call's method by its raw value.
package enum Method: Int, CaseIterable, Sendable {
    case range
    case put
    case deleteRange
    case txn
    case compact
    case status
    case hashKV
    case alarm
    case snapshot
    case defragment
    case memberList
    case memberAdd
    case memberRemove
    case memberUpdate
    case memberPromote
    case moveLeader
    case downgrade
    case healthCheck
    case watch
    case leaseGrant
    case leaseRevoke
    case leaseKeepAlive
    case leaseTimeToLive
    case leaseLeases
    case lock
    case unlock
    case campaign
    case proclaim
    case leader
    case observe
    case resign
    case rangeStream
    case hash
    case healthWatch
    case healthList
    case reflection
    case reflectionAlpha
    case authEnable
    case authDisable
    case authStatus
    case authenticate
    case userAdd
    case userGet
    case userList
    case userDelete
    case userChangePassword
    case userGrantRole
    case userRevokeRole
    case roleAdd
    case roleGet
    case roleList
    case roleDelete
    case roleGrantPermission
    case roleRevokePermission

    package var service: String {
        switch self {
        case .range, .rangeStream, .put, .deleteRange, .txn, .compact: "etcdserverpb.KV"
        case .status, .hash, .hashKV, .alarm, .snapshot, .defragment, .moveLeader, .downgrade:
            "etcdserverpb.Maintenance"
        case .memberList, .memberAdd, .memberRemove, .memberUpdate, .memberPromote: "etcdserverpb.Cluster"
        case .healthCheck, .healthWatch, .healthList: "grpc.health.v1.Health"
        case .reflection: "grpc.reflection.v1.ServerReflection"
        case .reflectionAlpha: "grpc.reflection.v1alpha.ServerReflection"
        case .watch: "etcdserverpb.Watch"
        case .leaseGrant, .leaseRevoke, .leaseKeepAlive, .leaseTimeToLive, .leaseLeases: "etcdserverpb.Lease"
        case .lock, .unlock: "v3lockpb.Lock"
        case .campaign, .proclaim, .leader, .observe, .resign: "v3electionpb.Election"
        case .authEnable, .authDisable, .authStatus, .authenticate, .userAdd, .userGet, .userList, .userDelete,
            .userChangePassword, .userGrantRole, .userRevokeRole, .roleAdd, .roleGet, .roleList, .roleDelete,
            .roleGrantPermission, .roleRevokePermission:
            "etcdserverpb.Auth"
        }
    }

    package var name: String {
        switch self {
        case .range: "Range"
        case .put: "Put"
        case .deleteRange: "DeleteRange"
        case .txn: "Txn"
        case .compact: "Compact"
        case .status: "Status"
        case .hashKV: "HashKV"
        case .alarm: "Alarm"
        case .snapshot: "Snapshot"
        case .defragment: "Defragment"
        case .memberList: "MemberList"
        case .memberAdd: "MemberAdd"
        case .memberRemove: "MemberRemove"
        case .memberUpdate: "MemberUpdate"
        case .memberPromote: "MemberPromote"
        case .moveLeader: "MoveLeader"
        case .downgrade: "Downgrade"
        case .healthCheck: "Check"
        case .watch, .healthWatch: "Watch"
        case .leaseGrant: "LeaseGrant"
        case .leaseRevoke: "LeaseRevoke"
        case .leaseKeepAlive: "LeaseKeepAlive"
        case .leaseTimeToLive: "LeaseTimeToLive"
        case .leaseLeases: "LeaseLeases"
        case .lock: "Lock"
        case .unlock: "Unlock"
        case .campaign: "Campaign"
        case .proclaim: "Proclaim"
        case .leader: "Leader"
        case .observe: "Observe"
        case .resign: "Resign"
        case .rangeStream: "RangeStream"
        case .hash: "Hash"
        case .healthList: "List"
        case .reflection, .reflectionAlpha: "ServerReflectionInfo"
        case .authEnable: "AuthEnable"
        case .authDisable: "AuthDisable"
        case .authStatus: "AuthStatus"
        case .authenticate: "Authenticate"
        case .userAdd: "UserAdd"
        case .userGet: "UserGet"
        case .userList: "UserList"
        case .userDelete: "UserDelete"
        case .userChangePassword: "UserChangePassword"
        case .userGrantRole: "UserGrantRole"
        case .userRevokeRole: "UserRevokeRole"
        case .roleAdd: "RoleAdd"
        case .roleGet: "RoleGet"
        case .roleList: "RoleList"
        case .roleDelete: "RoleDelete"
        case .roleGrantPermission: "RoleGrantPermission"
        case .roleRevokePermission: "RoleRevokePermission"
        }
    }

    /// The `type` label of this method in `etcd_server_request_duration_seconds`. Only unary calls about keys, leases,
    /// users or alarms have one.
    package var requestType: String? {
        switch self {
        case .range, .put, .deleteRange, .txn, .leaseGrant, .leaseRevoke, .alarm, .authEnable, .authDisable,
            .authStatus, .authenticate:
            name
        case .compact: "Compaction"
        case .userAdd, .userGet, .userList, .userDelete, .userChangePassword, .userGrantRole, .userRevokeRole, .roleAdd,
            .roleGet, .roleList, .roleDelete, .roleGrantPermission, .roleRevokePermission:
            "Auth" + name
        default: nil
        }
    }

    /// Whether the response is a stream of messages.
    package var isServerStream: Bool {
        switch self {
        case .snapshot, .observe, .rangeStream, .healthWatch: true
        default: isClientStream
        }
    }
    /// Whether the client may send many messages.
    package var isClientStream: Bool {
        switch self {
        case .watch, .leaseKeepAlive, .reflection, .reflectionAlpha: true
        default: false
        }
    }

    /// The value of the `grpc_type` metrics label for this method.
    package var streaming: String { isClientStream ? "bidi_stream" : isServerStream ? "server_stream" : "unary" }

    /// Whether the server builds the call from several requests to the member, as for `Lock`; see `ComposedCalls`.
    package var isComposed: Bool {
        switch self {
        case .lock, .unlock, .campaign, .proclaim, .leader, .observe, .resign, .authenticate, .userAdd,
            .userChangePassword:
            true
        default: false
        }
    }

    /// For a call that the server builds from several requests: whether the client gets the gRPC code of the request
    /// that failed. etcd keeps that code for auth calls, but loses it for locks and elections.
    package var keepsErrorCodes: Bool { service == "etcdserverpb.Auth" }

    /// Whether the method belongs to gRPC's health service.
    package var isHealth: Bool { self == .healthCheck || self == .healthWatch || self == .healthList }

    package var path: String { "/\(service)/\(name)" }

    /// The names of all of etcd's services, and of the reflection services. An unrecognized path under one of these
    /// names is reported as an unknown method, not as an unknown service.
    package static let services: Set<String> = [
        "etcdserverpb.KV", "etcdserverpb.Watch", "etcdserverpb.Lease", "etcdserverpb.Cluster",
        "etcdserverpb.Maintenance", "etcdserverpb.Auth", "v3lockpb.Lock", "v3electionpb.Election",
        "grpc.health.v1.Health", "grpc.reflection.v1.ServerReflection", "grpc.reflection.v1alpha.ServerReflection",
    ]

    /// The sorted names of the services that have at least one implemented method.
    package static let servedServices = Set(allCases.map(\.service)).sorted()
}
