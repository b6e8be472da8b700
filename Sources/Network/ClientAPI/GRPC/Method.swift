/// The methods that are served. The raw value is what the HTTP/2 layer hands back with each call.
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

    /// What metrics call the request of a unary call about keys, leases, users or alarms; nil for others.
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

    /// The type of the call, as metrics name it.
    package var streaming: String { isClientStream ? "bidi_stream" : isServerStream ? "server_stream" : "unary" }

    /// Whether the call is composed of other calls.
    package var isComposed: Bool {
        switch self {
        case .lock, .unlock, .campaign, .proclaim, .leader, .observe, .resign, .authenticate, .userAdd,
            .userChangePassword:
            true
        default: false
        }
    }

    /// Whether a composed call fails with the codes of its inner calls. etcd loses those of locks and elections.
    package var keepsErrorCodes: Bool { service == "etcdserverpb.Auth" }

    /// Whether it belongs to gRPC's health service.
    package var isHealth: Bool { self == .healthCheck || self == .healthWatch || self == .healthList }

    package var path: String { "/\(service)/\(name)" }

    /// Every service of etcd, and reflection; a path below one of them names an unknown method, not an unknown service.
    package static let services: Set<String> = [
        "etcdserverpb.KV", "etcdserverpb.Watch", "etcdserverpb.Lease", "etcdserverpb.Cluster",
        "etcdserverpb.Maintenance", "etcdserverpb.Auth", "v3lockpb.Lock", "v3electionpb.Election",
        "grpc.health.v1.Health", "grpc.reflection.v1.ServerReflection", "grpc.reflection.v1alpha.ServerReflection",
    ]

    /// The services of which there is any method, in order.
    package static let servedServices = Set(allCases.map(\.service)).sorted()
}
