import Foundation
import MartletEtcdProto
import MartletHTTP2
import SwiftProtobuf
import TestSupport
import Testing

/// What tokens are good for as they age, and at members that have not issued them.
@Suite(.serialized, .needsOwnProcess) struct TokenLifetimeTests {
    private let key = Data("k".utf8)

    /// - Returns: root's token.
    private func enableAuthentication(_ client: AuthClient) async throws -> String {
        try await client.addUser("root", "p", roles: ["root"])
        _ = try await client.call("Auth/AuthEnable", Etcdserverpb_AuthEnableRequest())
        return try await client.logIn("root", "p")
    }

    private func withSignedTokens(
        lasting: String, _ flags: [String] = [], _ body: (AuthClient, String) async throws -> Void
    ) async throws {
        guard let martlet = Programs.martlet(for: "signed tokens") else { return }
        let directory = try PackageFiles.temporaryDirectory("jwt")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        try String(repeating: "k", count: 32).write(toFile: directory + "/key", atomically: false, encoding: .utf8)
        let arguments = [
            "--auth-token=jwt,priv-key=\(directory)/key,sign-method=HS256,ttl=\(lasting)", "--bcrypt-cost=4",
        ]
        try await withServer(martlet, arguments: arguments + flags) { server in
            let client = try await AuthClient.connect(to: server)
            try await body(client, try await enableAuthentication(client))
            await client.close()
        }
    }

    @Test(.timeLimit(.minutes(5))) func anExpiredTokenCreatesNoWatchAndItsWatchesGoOn() async throws {
        try await withSignedTokens(lasting: "3s") { client, _ in
            var token = ""
            var stream: GRPCClientStream?
            var events = AsyncStream<GRPCClientStream.Event> { $0.finish() }
            func ask(_ request: Etcdserverpb_WatchRequest) async throws -> Etcdserverpb_WatchResponse? {
                stream?.send(try request.serializedBytes())
                guard case .message(let bytes)? = await events.first(where: { _ in true }) else { return nil }
                return try Etcdserverpb_WatchResponse(serializedBytes: bytes)
            }
            // On a busy machine a token may expire before its first use.
            let isWatching = try await becomesTrue {
                token = try await client.logIn("root", "p")
                let (received, continuation) = AsyncStream.makeStream(of: GRPCClientStream.Event.self)
                events = received
                stream = client.connection.open("/etcdserverpb.Watch/Watch", metadata: [("token", token)]) {
                    continuation.yield($0)
                }
                return try await ask(.with { $0.createRequest.key = key })?.canceled == false
            }
            try #require(isWatching)
            let hasExpired = try await becomesTrue {
                try await client.call("Maintenance/Status", Google_Protobuf_Empty(), token: token)
                    == .failure(.unauthenticated, "etcdserver: invalid auth token")
            }
            try #require(hasExpired)
            #expect(try await ask(.with { $0.createRequest.key = key })?.cancelReason.contains("invalid auth") == true)
            #expect(try await ask(.with { $0.progressRequest = .init() })?.canceled == false)
        }
    }

    @Test func aSignedTokenWithoutATimeOfItsOwnHasThatOfTheFlag() async throws {
        try await withSignedTokens(lasting: "", ["--auth-token-ttl=1"]) { client, token in
            let hasExpired = try await becomesTrue {
                try await client.call("Maintenance/Status", Google_Protobuf_Empty(), token: token)
                    == .failure(.unauthenticated, "etcdserver: invalid auth token")
            }
            #expect(hasExpired)
        }
    }

    @Test func onlyANewPasswordEndsASignedToken() async throws {
        try await withSignedTokens(lasting: "10m") { client, token in
            let put = Etcdserverpb_PutRequest.with { ($0.key, $0.lease) = (key, 1) }
            let calls: [(String, any Message)] = [
                ("Lease/LeaseGrant", Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (1, 600) }),
                ("KV/Put", put), ("Auth/RoleAdd", Etcdserverpb_AuthRoleAddRequest.with { $0.name = "other" }),
                ("Lease/LeaseKeepAlive", Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = 1 }),
                ("Lease/LeaseTimeToLive", Etcdserverpb_LeaseTimeToLiveRequest.with { ($0.id, $0.keys) = (1, true) }),
                ("Lease/LeaseLeases", Google_Protobuf_Empty()), ("Maintenance/Status", Google_Protobuf_Empty()),
                ("Cluster/MemberList", Google_Protobuf_Empty()), ("Maintenance/Alarm", Google_Protobuf_Empty()),
                ("Lease/LeaseGrant", Etcdserverpb_LeaseGrantRequest.with { $0.ttl = 600 }),
                ("KV/Put", put), ("Lease/LeaseRevoke", Etcdserverpb_LeaseRevokeRequest.with { $0.id = 1 }),
            ]
            for (path, request) in calls {
                try await client.expect(path, request, token: token, as: Google_Protobuf_Empty.self)
            }
            let change = Etcdserverpb_AuthUserChangePasswordRequest.with { ($0.name, $0.password) = ("root", "new") }
            try await client.expect("Auth/UserChangePassword", change, token: token, as: Google_Protobuf_Empty.self)
            for (path, request) in calls {
                #expect(
                    try await client.call(path, request, token: token)
                        == .failure(.invalidArgument, "etcdserver: revision of auth store is old"), "\(path)")
            }
        }
    }

    /// As after the restart of a member.
    @Test func allClientsMayLogInAtOnce() async throws {
        guard let martlet = Programs.martlet(for: "many logins") else { return }
        try await withServer(martlet, arguments: ["--bcrypt-cost=6"]) { server in
            let client = try await AuthClient.connect(to: server)
            _ = try await enableAuthentication(client)
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<500 { group.addTask { _ = try await client.logIn("root", "p") } }
            }
            await client.close()
        }
    }

    @Test func onlyWrongCredentialsAreLoggedAsInvalid() async throws {
        guard let martlet = Programs.martlet(for: "refused logins") else { return }
        try await withServer(martlet, arguments: ["--bcrypt-cost=4"]) { server in
            let client = try await AuthClient.connect(to: server)
            func logIn(_ user: String) async throws {
                let request = Etcdserverpb_AuthenticateRequest.with { $0.name = user }
                _ = try await client.call("Auth/Authenticate", request, token: nil)
            }
            try await logIn("too-early")
            _ = try await enableAuthentication(client)
            try await logIn("no-such-user")
            #expect(await becomesTrue { server.log.contains("no-such-user") })
            #expect(!server.log.contains("too-early"))
            await client.close()
        }
    }

    /// etcd has ended its tokens with another index since 3.5.3.
    @Test(arguments: ["3.5", "3.7"]) func simpleTokensCross(version: String) async throws {
        let purpose = "simple tokens beside etcd \(version)"
        guard let martlet = Programs.martlet(for: purpose),
            let etcd = version == "3.5" ? Programs.etcd35(for: purpose) : Programs.etcd37(for: purpose)
        else { return }
        try await ClusterUnderTest.with([etcd, martlet, martlet], arguments: ["--bcrypt-cost=4"]) { cluster in
            try await cluster.moveLeadership(to: 0)
            var clients: [AuthClient] = []
            for member in cluster.members { clients.append(try await .connect(to: try #require(member.server))) }
            _ = try await enableAuthentication(clients[0])
            for issuer in clients {
                let token = try await issuer.logIn("root", "p")
                // etcd waits only for the index that the token names.
                for client in clients { try await client.catchUp() }
                for client in clients {
                    try await client.expect(
                        "KV/Range", Etcdserverpb_RangeRequest.with { $0.key = key }, token: token,
                        as: Google_Protobuf_Empty.self)
                }
            }
            for client in clients { await client.close() }
        }
    }
}
