import Base
import Foundation
import MartletEtcdProto
import SwiftProtobuf

/// One call of one user in a random session about users and roles.
struct AuthStep: Sendable {
    /// Who calls: an index of ``users``, whose newest token is used; nil for a client without a token.
    var user: Int?
    /// Without `/etcdserverpb.`.
    var path: String
    var request: any Message & Sendable

    static let users = ["root", "alice", "bob", "carol"]

    var text: String { "\(path) by \(user.map { Self.users[$0] } ?? "nobody"): \(request.textFormatString())" }

    /// What of an answer has to be the same at both servers: all but tokens, members, IDs and terms.
    func comparable(_ answer: Answer) throws -> Answer {
        guard case .message(let bytes) = answer else { return answer }
        // The header is the first field of every response; all others are kept as unknown ones.
        var response = try Etcdserverpb_LeaseRevokeResponse(serializedBytes: bytes)
        response.header = .with { [revision = response.header.revision] in $0.revision = revision }
        if ["Auth/Authenticate", "Cluster/MemberList"].contains(path) { response.unknownFields = UnknownStorage() }
        return .message(try response.serializedBytes())
    }
}

/// Makes sessions out of a seed: administration by `root` and by others who may not, logins with right and wrong
/// passwords, and requests for keys by everybody.
struct AuthStepGenerator {
    private var random: SeededGenerator
    /// What 3.5 and 3.7 do differently is left out: see `semantics.md` 4, "3.5".
    private let isWithin35: Bool
    private var count = 0

    private let usesLeases: Bool

    init(seed: UInt64, isWithin35: Bool, usesLeases: Bool = false) {
        self.usesLeases = usesLeases
        random = SeededGenerator(seed: seed)
        self.isWithin35 = isWithin35
    }

    private static let roles = ["root", "reader", "writer"]
    private static let keys = ["a", "b", "c", "d"]
    private static let passwords = ["one", "two"]

    private mutating func pick<Element>(_ elements: [Element]) -> Element {
        elements[random.next(below: elements.count)]
    }

    private mutating func chance(_ percent: Int) -> Bool { random.next(below: 100) < percent }

    /// What every session begins with, so that most of it happens with authentication on.
    static let opening: [AuthStep] = [
        AuthStep(
            path: "Auth/UserAdd",
            request: Etcdserverpb_AuthUserAddRequest.with {
                $0.name = "root"
                $0.password = "one"
            }),
        AuthStep(path: "Auth/AuthEnable", request: Etcdserverpb_AuthEnableRequest()),
        AuthStep(
            path: "Auth/UserGrantRole",
            request: Etcdserverpb_AuthUserGrantRoleRequest.with {
                $0.user = "root"
                $0.role = "root"
            }),
        AuthStep(path: "Auth/AuthEnable", request: Etcdserverpb_AuthEnableRequest()),
        login("root", "one"),
    ]

    private static func login(_ user: String, _ password: String) -> AuthStep {
        AuthStep(
            path: "Auth/Authenticate",
            request: Etcdserverpb_AuthenticateRequest.with {
                $0.name = user
                $0.password = password
            })
    }

    mutating func next() -> AuthStep {
        count += 1
        // Root loses its token with each change of its password.
        if count % 20 == 0 { return Self.login("root", pick(Self.passwords)) }
        if chance(15) { return Self.login(pick(AuthStep.users), pick(Self.passwords)) }
        let administers = chance(40)
        let user = administers && chance(90) ? 0 : chance(5) ? nil : pick(Array(AuthStep.users.indices))
        let (path, request) = administers ? change() : usesLeases && chance(35) ? leasing() : access()
        return AuthStep(user: user, path: path, request: request)
    }

    private mutating func change() -> (String, any Message & Sendable) {
        let (user, role) = (pick(AuthStep.users), pick(Self.roles))
        switch random.next(below: 16) {
        case 0...2:
            let (password, hasNone) = (pick(Self.passwords), chance(10))
            return (
                "Auth/UserAdd",
                Etcdserverpb_AuthUserAddRequest.with {
                    $0.name = user
                    $0.password = password
                    $0.options.noPassword = hasNone
                }
            )
        case 3: return ("Auth/UserDelete", Etcdserverpb_AuthUserDeleteRequest.with { $0.name = user })
        case 4:
            let password = pick(Self.passwords)
            return (
                "Auth/UserChangePassword",
                Etcdserverpb_AuthUserChangePasswordRequest.with {
                    $0.name = user
                    $0.password = password
                }
            )
        case 5...7:
            return (
                "Auth/UserGrantRole",
                Etcdserverpb_AuthUserGrantRoleRequest.with {
                    $0.user = user
                    $0.role = role
                }
            )
        case 8:
            return (
                "Auth/UserRevokeRole",
                Etcdserverpb_AuthUserRevokeRoleRequest.with {
                    $0.name = user
                    $0.role = role
                }
            )
        case 9...10: return ("Auth/RoleAdd", Etcdserverpb_AuthRoleAddRequest.with { $0.name = role })
        case 11: return ("Auth/RoleDelete", Etcdserverpb_AuthRoleDeleteRequest.with { $0.role = role })
        case 12...14:
            let (key, end) = range()
            let type = pick([Authpb_Permission.TypeEnum.read, .write, .readwrite])
            return (
                "Auth/RoleGrantPermission",
                Etcdserverpb_AuthRoleGrantPermissionRequest.with {
                    $0.name = role
                    $0.perm.permType = type
                    $0.perm.key = key
                    $0.perm.rangeEnd = end
                }
            )
        default:
            let (key, end) = range()
            return (
                "Auth/RoleRevokePermission",
                Etcdserverpb_AuthRoleRevokePermissionRequest.with {
                    $0.role = role
                    $0.key = key
                    $0.rangeEnd = end
                }
            )
        }
    }

    private mutating func leasing() -> (String, any Message & Sendable) {
        let (id, key) = (Int64(1 + random.next(below: 3)), Data(pick(Self.keys).utf8))
        let put = Etcdserverpb_PutRequest.with {
            $0.key = key
            $0.lease = id
        }
        switch random.next(below: isWithin35 ? 5 : 6) {
        case 0...1:
            return (
                "Lease/LeaseGrant",
                Etcdserverpb_LeaseGrantRequest.with {
                    $0.id = id
                    $0.ttl = 3600
                }
            )
        case 2: return ("Lease/LeaseRevoke", Etcdserverpb_LeaseRevokeRequest.with { $0.id = id })
        case 3...4: return ("KV/Put", put)
        default: return ("KV/Txn", Etcdserverpb_TxnRequest.with { $0.success = [.with { $0.requestPut = put }] })
        }
    }

    /// A key alone, a range, or everything from the key on.
    private mutating func range() -> (Data, Data) {
        let start = pick(Array(Self.keys.indices))
        let key = Data(Self.keys[start].utf8)
        switch random.next(below: 4) {
        case 0: return (key, Data([0]))
        case 1 where start + 1 < Self.keys.count: return (key, Data(Self.keys[start + 1].utf8))
        case 2 where !isWithin35: return (key, Data("A".utf8))
        default: return (key, Data())
        }
    }

    private mutating func access() -> (String, any Message & Sendable) {
        let (key, end) = range()
        let isFlagSet = chance(30)
        let put = Etcdserverpb_PutRequest.with {
            $0.key = key
            $0.value = Data("\(count)".utf8)
            $0.prevKv = isFlagSet
        }
        let read = Etcdserverpb_RangeRequest.with {
            $0.key = key
            $0.rangeEnd = end
            $0.serializable = isFlagSet
        }
        let user = pick(AuthStep.users)
        switch random.next(below: isWithin35 ? 10 : 14) {
        case 0...2: return ("KV/Put", put)
        case 3...5: return ("KV/Range", read)
        case 6:
            return (
                "KV/DeleteRange",
                Etcdserverpb_DeleteRangeRequest.with {
                    $0.key = key
                    $0.rangeEnd = end
                    $0.prevKv = isFlagSet
                }
            )
        case 7:
            return (
                "KV/Txn",
                Etcdserverpb_TxnRequest.with {
                    $0.compare = [
                        .with {
                            $0.key = key
                            $0.target = .version
                            $0.result = .greater
                        }
                    ]
                    $0.success = [.with { $0.requestPut = put }]
                    $0.failure = [.with { $0.requestRange = read }]
                }
            )
        case 8: return ("Auth/UserGet", Etcdserverpb_AuthUserGetRequest.with { $0.name = user })
        case 9: return ("Auth/UserList", Etcdserverpb_AuthUserListRequest())
        case 10:
            let role = pick(Self.roles)
            return ("Auth/RoleGet", Etcdserverpb_AuthRoleGetRequest.with { $0.role = role })
        case 11: return ("Auth/AuthStatus", Etcdserverpb_AuthStatusRequest())
        case 12: return ("Cluster/MemberList", Etcdserverpb_MemberListRequest())
        default: return ("Auth/RoleList", Etcdserverpb_AuthRoleListRequest())
        }
    }
}
