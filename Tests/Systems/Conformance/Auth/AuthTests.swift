import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// Users, roles and tokens, beside real etcds and in clusters with them.
@Suite(.serialized, .needsOwnProcess) struct AuthTests {
    /// Both servers hash passwords with the lowest cost, so that most of the time is not spent on it.
    private static let cheap = ["--bcrypt-cost=4"]

    /// The same calls by the same users, one after the other, at Martlet and at a real etcd.
    private func compare(
        with etcd: ServerProgram, seed: UInt64, steps: Int, isWithin35: Bool
    ) async throws {
        guard let martlet = Programs.martlet(for: "differential test of users, seed \(seed)") else { return }
        try await withServer(etcd, arguments: Self.cheap) { reference in
            try await withServer(martlet, arguments: Self.cheap) { subject in
                let clients = [try await AuthClient.connect(to: reference), try await AuthClient.connect(to: subject)]
                var tokens = [[Int: String]](repeating: [:], count: clients.count)
                var generator = AuthStepGenerator(seed: seed, isWithin35: isWithin35)
                var refusals: Set<String> = []
                var takesNoPassword: [String: Bool] = [:]
                for number in 0..<steps {
                    let opening = AuthStepGenerator.opening
                    let step = number < opening.count ? opening[number] : generator.next()
                    func ask(_ i: Int, _ path: String, _ request: any Message) async throws -> Answer {
                        let token = step.user.map { tokens[i][$0] ?? "unknown.1" }
                        let answer = try await clients[i].call(path, request, token: token)
                        if case .message(let bytes) = answer, let login = request as? Etcdserverpb_AuthenticateRequest,
                            let user = AuthStep.users.firstIndex(of: login.name)
                        {
                            tokens[i][user] = try Etcdserverpb_AuthenticateResponse(serializedBytes: bytes).token
                        }
                        return answer
                    }
                    let ours = try await ask(1, step.path, step.request)
                    // Only Martlet refuses a grant that would leave a wider permission. etcd does not get that grant,
                    // so that both keep the same roles.
                    if let grant = step.request as? Etcdserverpb_AuthRoleGrantPermissionRequest,
                        case .failure(_, EtcdError.permissionNotNarrowed.message) = ours
                    {
                        // `RoleGet` does not list the permissions that root's role has been granted.
                        if grant.name == "root" { continue }
                        let role = try await ask(
                            0, "Auth/RoleGet", Etcdserverpb_AuthRoleGetRequest.with { $0.role = grant.name })
                        #expect(try Self.isWider(role, than: grant.perm), "seed \(seed), step \(number), \(step.text)")
                        continue
                    }
                    // Only Martlet refuses a password for a user that was added without one.
                    if let addition = step.request as? Etcdserverpb_AuthUserAddRequest, case .message = ours {
                        takesNoPassword[addition.name] = addition.options.noPassword
                    }
                    if let change = step.request as? Etcdserverpb_AuthUserChangePasswordRequest,
                        case .failure(_, EtcdError.userTakesNoPassword.message) = ours
                    {
                        #expect(takesNoPassword[change.name] == true, "seed \(seed), step \(number), \(step.text)")
                        continue
                    }
                    let answers = try [await ask(0, step.path, step.request), ours].map(step.comparable)
                    if case .failure(_, let text) = answers[0] { refusals.insert(text) }
                    guard answers[0] == answers[1] else {
                        Issue.record(
                            "seed \(seed), step \(number), \(step.text)\n\(etcd): \(answers[0])\n\(answers[1])")
                        break
                    }
                }
                // A session in which everything is refused alike, or nothing, compares little.
                #expect(refusals.contains("etcdserver: permission denied") && refusals.count > 5, "\(refusals)")
                for client in clients { await client.close() }
            }
        }
    }

    /// Whether an answer to `RoleGet` has a permission for the same keys that allows something which `wanted` does not.
    private static func isWider(_ role: Answer, than wanted: Authpb_Permission) throws -> Bool {
        guard case .message(let bytes) = role, wanted.permType != .readwrite else { return false }
        return try Etcdserverpb_AuthRoleGetResponse(serializedBytes: bytes).perm.contains {
            $0.key == wanted.key && $0.rangeEnd == wanted.rangeEnd && $0.permType != wanted.permType
        }
    }

    @Test(arguments: DifferentialTests.isSoak ? UInt64(1)...10 : 1...2) func agreesWithEtcd35(seed: UInt64) async throws
    {
        guard let etcd = Programs.etcd35(for: "differential test of users") else { return }
        try await compare(with: etcd, seed: seed, steps: DifferentialTests.isSoak ? 3000 : 600, isWithin35: true)
    }

    /// With what 3.5 does differently: see `semantics.md` 4.
    @Test(arguments: DifferentialTests.isSoak ? UInt64(1)...10 : 1...2) func agreesWithEtcd37(seed: UInt64) async throws
    {
        guard let etcd = Programs.etcd37(for: "differential test of users") else { return }
        try await compare(with: etcd, seed: seed, steps: DifferentialTests.isSoak ? 3000 : 600, isWithin35: false)
    }

    /// A client logs in at one member and goes on at the others at once, whoever made the token.
    @Test func tokensCountInTheWholeCluster() async throws {
        let purpose = "tokens in a mixed cluster"
        guard let martlet = Programs.martlet(for: purpose), let etcd = Programs.etcd35(for: purpose) else { return }
        try await ClusterUnderTest.with([martlet, etcd, martlet]) { cluster in
            var clients: [AuthClient] = []
            for member in cluster.members { clients.append(try await .connect(to: #require(member.server))) }
            try await clients[0].addUser("root", "r", roles: ["root"])
            try await clients[1].addRole("keys", prefix: "k/")
            try await clients[2].addUser("alice", "a", roles: ["keys"])
            try await clients[0].enable()
            // etcd ignores tokens until it has applied that.
            try await clients[1].catchUp()
            let put = Etcdserverpb_PutRequest.with { $0.key = Data("k/1".utf8) }
            let foreign = Etcdserverpb_PutRequest.with { $0.key = Data("l".utf8) }
            for round in 0..<20 {
                let token = try await clients[round % 3].logIn("alice", "a")
                for client in clients {
                    try await client.expect("KV/Put", put, token: token, as: Etcdserverpb_PutResponse.self)
                    let refused = try await client.call("KV/Put", foreign, token: token)
                    #expect(refused == .failure(.permissionDenied, "etcdserver: permission denied"))
                }
            }
            try await clients[1].expect(
                "Auth/AuthDisable", Etcdserverpb_AuthDisableRequest(), token: clients[2].logIn("root", "r"),
                as: Etcdserverpb_AuthDisableResponse.self)
            for client in clients { await client.close() }
            try await cluster.expectEqualHashes("after puts of users")
        }
    }

    /// A password changes while clients log in with it: no token of the former one is left.
    @Test func formerPasswordsGiveNoTokens() async throws {
        guard let martlet = Programs.martlet(for: "passwords that change") else { return }
        try await withServer(martlet, arguments: Self.cheap) { server in
            let client = try await AuthClient.connect(to: server)
            try await client.addUser("root", "r", roles: ["root"])
            try await client.addUser("alice", "0")
            try await client.enable()
            let root = try await client.logIn("root", "r")
            for round in 0..<30 {
                async let attempts = withTaskGroup(of: String?.self) { group in
                    for _ in 0..<8 { group.addTask { try? await client.logIn("alice", "\(round)") } }
                    return await group.reduce(into: []) { $0.append($1) }
                }
                let change = Etcdserverpb_AuthUserChangePasswordRequest.with {
                    $0.name = "alice"
                    $0.password = "\(round + 1)"
                }
                try await client.expect(
                    "Auth/UserChangePassword", change, token: root, as: Etcdserverpb_AuthUserChangePasswordResponse.self
                )
                for token in await attempts.compactMap({ $0 }) {
                    let answer = try await client.call(
                        "Cluster/MemberList", Etcdserverpb_MemberListRequest(), token: token)
                    #expect(answer == .failure(.unauthenticated, "etcdserver: invalid auth token"))
                }
            }
            await client.close()
        }
    }

    /// Signed tokens need no memory: they count after a restart, and at an etcd that has the same key.
    @Test func signedTokens() async throws {
        let purpose = "signed tokens"
        guard let martlet = Programs.martlet(for: purpose), let etcd = Programs.etcd35(for: purpose) else { return }
        let directory = try PackageFiles.temporaryDirectory("tokens")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        try "a secret of both".write(toFile: directory + "/key", atomically: true, encoding: .utf8)
        let options = TestServer.Options(
            dataDirectory: directory + "/data",
            arguments: ["--auth-token=jwt,sign-method=HS256,priv-key=\(directory)/key,pub-key=\(directory)/key,ttl=5m"])
        var token = ""
        // Etcd first: it opens no directory of a newer cluster.
        for (i, program) in [etcd, martlet, martlet, etcd].enumerated() {
            let server = try await TestServer.start(program, options)
            let client = try await AuthClient.connect(to: server)
            if i == 0 {
                try await client.addUser("root", "r", roles: ["root"])
                try await client.enable()
                token = try await client.logIn("root", "r")
            }
            let users = try await client.expect(
                "Auth/UserList", Etcdserverpb_AuthUserListRequest(), token: token,
                as: Etcdserverpb_AuthUserListResponse.self)
            #expect(users.users == ["root"], "\(program) as number \(i)")
            // From then on Martlet's token, which the etcd has to take.
            if i == 1 { token = try await client.logIn("root", "r") }
            await client.close()
            await server.stop()
        }
    }
}
