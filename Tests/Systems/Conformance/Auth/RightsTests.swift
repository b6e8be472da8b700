import Foundation
import MartletEtcdProto
import NIOCore
import SwiftProtobuf
import TestSupport
import Testing

/// Every call of every service with no token, a bad one, and those of users with and without rights.
@Suite(.serialized, .needsOwnProcess) struct RightsTests {
    /// What a call needs while authentication is on.
    private enum Need {
        case nothing
        /// Nothing, but a token that comes with it has to be right.
        case noBadToken
        case anyUser
        /// The right to the keys below `k/`.
        case keys
        case root
    }

    private struct Row: Sendable {
        var path: String
        var need: Need
        var request: any Message & Sendable

        init(_ path: String, _ need: Need, _ request: any Message & Sendable) {
            self.path = path
            self.need = need
            self.request = request
        }
    }

    private static let key = Data("k/a".utf8)
    private static let put = Etcdserverpb_PutRequest.with { $0.key = key }
    private static let range = Etcdserverpb_RangeRequest.with { $0.key = key }
    private static let leader = V3electionpb_LeaderRequest.with { $0.name = Data("k/e".utf8) }

    /// Requests that do as little as possible when they are let through; the last one ends authentication.
    private static let rows: [Row] = [
        Row("etcdserverpb.KV/Range", .keys, range),
        Row("etcdserverpb.KV/RangeStream", .keys, range),
        Row("etcdserverpb.KV/Put", .keys, put),
        Row("etcdserverpb.KV/DeleteRange", .keys, Etcdserverpb_DeleteRangeRequest.with { $0.key = Data("k/x".utf8) }),
        Row(
            "etcdserverpb.KV/Txn", .keys,
            Etcdserverpb_TxnRequest.with {
                // The branch that is not taken counts, too, and so does what is nested in it.
                $0.failure = [
                    .with { $0.requestTxn = .with { $0.success = [.with { $0.requestPut = put }] } }
                ]
            }),
        Row("etcdserverpb.KV/Compact", .root, Etcdserverpb_CompactionRequest.with { $0.revision = 1 }),
        Row("etcdserverpb.Lease/LeaseGrant", .anyUser, Etcdserverpb_LeaseGrantRequest.with { $0.ttl = 60 }),
        Row("etcdserverpb.Lease/LeaseRevoke", .keys, Etcdserverpb_LeaseRevokeRequest.with { $0.id = 8 }),
        // A lease without keys.
        Row("etcdserverpb.Lease/LeaseRevoke", .anyUser, Etcdserverpb_LeaseRevokeRequest.with { $0.id = 9 }),
        Row("etcdserverpb.Lease/LeaseKeepAlive", .keys, Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = 7 }),
        Row(
            "etcdserverpb.Lease/LeaseTimeToLive", .keys,
            Etcdserverpb_LeaseTimeToLiveRequest.with {
                $0.id = 7
                $0.keys = true
            }),
        Row("etcdserverpb.Lease/LeaseLeases", .keys, Etcdserverpb_LeaseLeasesRequest()),
        Row(
            "etcdserverpb.Cluster/MemberAdd", .root,
            Etcdserverpb_MemberAddRequest.with {
                $0.peerUrls = ["http://127.0.0.1:9"]
                $0.isLearner = true
            }),
        Row("etcdserverpb.Cluster/MemberRemove", .root, Etcdserverpb_MemberRemoveRequest.with { $0.id = 1 }),
        Row(
            "etcdserverpb.Cluster/MemberUpdate", .root,
            Etcdserverpb_MemberUpdateRequest.with {
                $0.id = 1
                $0.peerUrls = ["http://127.0.0.1:9"]
            }),
        Row("etcdserverpb.Cluster/MemberPromote", .root, Etcdserverpb_MemberPromoteRequest.with { $0.id = 1 }),
        Row("etcdserverpb.Cluster/MemberList", .anyUser, Etcdserverpb_MemberListRequest()),
        Row("etcdserverpb.Maintenance/Alarm", .anyUser, Etcdserverpb_AlarmRequest()),
        Row("etcdserverpb.Maintenance/Status", .anyUser, Etcdserverpb_StatusRequest()),
        Row("etcdserverpb.Maintenance/Defragment", .root, Etcdserverpb_DefragmentRequest()),
        Row("etcdserverpb.Maintenance/Hash", .root, Etcdserverpb_HashRequest()),
        Row("etcdserverpb.Maintenance/HashKV", .root, Etcdserverpb_HashKVRequest()),
        Row("etcdserverpb.Maintenance/Snapshot", .root, Etcdserverpb_SnapshotRequest()),
        Row("etcdserverpb.Maintenance/MoveLeader", .root, Etcdserverpb_MoveLeaderRequest.with { $0.targetID = 1 }),
        Row("etcdserverpb.Maintenance/Downgrade", .root, Etcdserverpb_DowngradeRequest.with { $0.version = "x" }),
        Row("v3lockpb.Lock/Lock", .keys, V3lockpb_LockRequest.with { $0.name = Data("k/l".utf8) }),
        Row("v3lockpb.Lock/Unlock", .keys, V3lockpb_UnlockRequest.with { $0.key = Data("k/l/x".utf8) }),
        Row(
            "v3electionpb.Election/Campaign", .keys,
            V3electionpb_CampaignRequest.with {
                $0.name = Data("k/e".utf8)
                $0.lease = 7
            }),
        Row("v3electionpb.Election/Leader", .keys, leader),
        Row("v3electionpb.Election/Observe", .keys, leader),
        Row(
            "v3electionpb.Election/Proclaim", .keys,
            V3electionpb_ProclaimRequest.with { $0.leader.key = Data("k/e/7".utf8) }),
        Row(
            "v3electionpb.Election/Resign", .keys,
            V3electionpb_ResignRequest.with { $0.leader.key = Data("k/e/x".utf8) }),
        Row("etcdserverpb.Auth/AuthEnable", .root, Etcdserverpb_AuthEnableRequest()),
        Row("etcdserverpb.Auth/AuthStatus", .noBadToken, Etcdserverpb_AuthStatusRequest()),
        Row("etcdserverpb.Auth/Authenticate", .nothing, Etcdserverpb_AuthenticateRequest()),
        Row("etcdserverpb.Auth/UserAdd", .root, Etcdserverpb_AuthUserAddRequest.with { $0.name = "root" }),
        Row("etcdserverpb.Auth/UserGet", .root, Etcdserverpb_AuthUserGetRequest.with { $0.name = "nobody" }),
        Row("etcdserverpb.Auth/UserList", .root, Etcdserverpb_AuthUserListRequest()),
        Row("etcdserverpb.Auth/UserDelete", .root, Etcdserverpb_AuthUserDeleteRequest.with { $0.name = "nobody" }),
        Row("etcdserverpb.Auth/UserChangePassword", .root, Etcdserverpb_AuthUserChangePasswordRequest()),
        Row("etcdserverpb.Auth/UserGrantRole", .root, Etcdserverpb_AuthUserGrantRoleRequest()),
        Row("etcdserverpb.Auth/UserRevokeRole", .root, Etcdserverpb_AuthUserRevokeRoleRequest()),
        Row("etcdserverpb.Auth/RoleAdd", .root, Etcdserverpb_AuthRoleAddRequest()),
        Row("etcdserverpb.Auth/RoleGet", .root, Etcdserverpb_AuthRoleGetRequest.with { $0.role = "nothing" }),
        Row("etcdserverpb.Auth/RoleList", .root, Etcdserverpb_AuthRoleListRequest()),
        Row("etcdserverpb.Auth/RoleDelete", .root, Etcdserverpb_AuthRoleDeleteRequest()),
        Row(
            "etcdserverpb.Auth/RoleGrantPermission", .root,
            Etcdserverpb_AuthRoleGrantPermissionRequest.with { $0.perm.key = key }),
        Row("etcdserverpb.Auth/RoleRevokePermission", .root, Etcdserverpb_AuthRoleRevokePermissionRequest()),
        Row("etcdserverpb.Auth/AuthDisable", .root, Etcdserverpb_AuthDisableRequest()),
    ]

    /// How clients are told that they lack a right; nil where a call was let through, whatever came of it.
    private static func refusal(_ answer: Answer?) -> Answer? {
        let refusals = [
            "etcdserver: user name is empty", "etcdserver: invalid auth token", "etcdserver: permission denied",
        ]
        guard case .failure(_, let text)? = answer, refusals.contains(text) else { return nil }
        return answer
    }

    private static func expected(_ row: Row, _ user: String) -> Answer? {
        let error: EtcdError?
        switch (user, row.need) {
        case (_, .nothing), ("nobody", .noBadToken), ("root", _), ("weak", .noBadToken), ("weak", .anyUser),
            ("strong", .noBadToken), ("strong", .anyUser), ("strong", .keys):
            error = nil
        case ("nobody", _): error = EtcdError(.invalidArgument, "etcdserver: user name is empty")
        case ("stranger", _): error = EtcdError(.unauthenticated, "etcdserver: invalid auth token")
        default: error = EtcdError(.permissionDenied, "etcdserver: permission denied")
        }
        // As in etcd, locks and elections lose the codes of the calls that they are made of.
        return error.map { row.path.hasPrefix("v3") ? .failure(.unknown, $0.message) : .failure($0) }
    }

    @Test func everyCallOfEveryService() async throws {
        guard let martlet = Programs.martlet(for: "rights") else { return }
        let set = try Google_Protobuf_FileDescriptorSet(
            serializedBytes: #require(Data(base64Encoded: serviceDescriptors, options: .ignoreUnknownCharacters)))
        let served = set.file.flatMap { file in
            file.service.flatMap { service in service.method.map { "\(file.package).\(service.name)/\($0.name)" } }
        }
        // Health and the definitions of the services are public; a watch is refused in its responses.
        let others = served.filter { !$0.hasPrefix("grpc.") && $0 != "etcdserverpb.Watch/Watch" }
        #expect(Set(others) == Set(Self.rows.map(\.path)))

        try await withServer(martlet) { server in
            let client = try await AuthClient.connect(to: server)
            try await prepare(client)
            let tokens = [
                ("nobody", nil), ("stranger", "abcdefghijklmnop.1"), ("weak", try await client.logIn("weak", "w")),
                ("strong", try await client.logIn("strong", "s")), ("root", try await client.logIn("root", "r")),
            ]
            for row in Self.rows {
                for (user, token) in tokens {
                    // The user before root still holds the lock.
                    let waits = user == "root" && row.path == "v3lockpb.Lock/Lock"
                    let answer = try await client.first(
                        "/\(row.path)", row.request.serializedBytes(), token: token,
                        timeout: waits ? .seconds(1) : TimeAmount(patience))
                    #expect(Self.refusal(answer) == Self.expected(row, user), "\(row.path) by \(user)")
                }
            }
            await client.close()
        }
    }

    /// Two users and root; a key below `k/` attached to lease 7, another to lease 8.
    private func prepare(_ client: AuthClient) async throws {
        for id in [Int64(7), 8] {
            try await client.expect(
                "Lease/LeaseGrant",
                Etcdserverpb_LeaseGrantRequest.with {
                    $0.id = id
                    $0.ttl = 600
                }, as: Etcdserverpb_LeaseGrantResponse.self)
            try await client.expect(
                "KV/Put",
                Etcdserverpb_PutRequest.with {
                    $0.key = Data("k/leased \(id)".utf8)
                    $0.lease = id
                }, as: Etcdserverpb_PutResponse.self)
        }
        try await client.addRole("keys", prefix: "k/")
        try await client.addUser("root", "r", roles: ["root"])
        try await client.addUser("weak", "w")
        try await client.addUser("strong", "s", roles: ["keys"])
        try await client.enable()
    }

    /// A watch without the right to its keys is created and cancelled at once, with the reason as Go writes it.
    @Test func watches() async throws {
        guard let martlet = Programs.martlet(for: "rights of watches") else { return }
        try await withServer(martlet) { server in
            let client = try await AuthClient.connect(to: server)
            try await prepare(client)
            let request = Etcdserverpb_WatchRequest.with { $0.createRequest.key = Self.key }
            for (token, reason) in [
                (nil, "rpc error: code = InvalidArgument desc = etcdserver: user name is empty"),
                ("x.1", "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token"),
                (
                    try await client.logIn("weak", "w"),
                    "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
                ),
                (try await client.logIn("strong", "s"), ""),
            ] as [(String?, String)] {
                let answer = try await client.first(
                    "/etcdserverpb.Watch/Watch", request.serializedBytes(), token: token)
                guard case .message(let bytes)? = answer else {
                    Issue.record("no response: \(String(describing: answer))")
                    continue
                }
                let response = try Etcdserverpb_WatchResponse(serializedBytes: bytes)
                #expect(response.created && response.cancelReason == reason)
                #expect(response.canceled == !reason.isEmpty && response.watchID == (reason.isEmpty ? 0 : -1))
            }
            await client.close()
        }
    }
}
