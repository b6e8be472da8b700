import Base
import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// Random sessions with users, roles, tokens and leases, whose calls go to any member of a mixed cluster.
@Suite(.needsOwnProcess) struct MixedAuthTests {
    @Test(arguments: [false, true]) func membersAgreeWithEtcd35(signsTokens: Bool) async throws {
        guard let etcd = Programs.etcd35(for: "users in a mixed cluster") else { return }
        try await run(beside: etcd, signsTokens: signsTokens, isWithin35: true)
    }

    @Test(arguments: [false, true]) func membersAgreeWithEtcd37(signsTokens: Bool) async throws {
        guard let etcd = Programs.etcd37(for: "users in a mixed cluster") else { return }
        try await run(beside: etcd, signsTokens: signsTokens, isWithin35: false)
    }

    /// That release reads only the clear text of a password. No later cluster may have it in its log.
    @Test(arguments: [false, true]) func aPasswordWorksAtEveryMember(hasEtcd34: Bool) async throws {
        guard let martlet = Programs.martlet(for: "passwords"),
            let other = hasEtcd34 ? Programs.etcd34(for: "passwords") : martlet
        else { return }
        try await ClusterUnderTest.with([martlet, other], arguments: ["--bcrypt-cost=4"]) { cluster in
            let version = hasEtcd34 ? "3.4" : "3.7"
            try await cluster.wait("the cluster's version") {
                try await RawHTTP.ask("GET", "/version", port: cluster.members[0].options.clientPort)?.body
                    .contains("\"etcdcluster\":\"\(version)") == true
            }
            let client = try await AuthClient.connect(to: #require(cluster.members[0].server))
            try await client.addUser("root", "a clear text", roles: ["root"])
            try await client.enable()
            let peer = try await AuthClient.connect(to: #require(cluster.members[1].server))
            try await cluster.wait("a login") { (try? await peer.logIn("root", "a clear text")) != nil }
            await #expect(throws: (any Error).self) { try await peer.logIn("root", "") }
            let log = cluster.members[0].options.dataDirectory + "/member/wal/0000000000000000-0000000000000000.wal"
            let text = try FileHandle(forReadingFrom: URL(fileURLWithPath: log)).read(upToCount: 1 << 20)
            #expect((text?.range(of: Data("a clear text".utf8)) != nil) == hasEtcd34)
        }
    }

    private func run(beside etcd: ServerProgram, signsTokens: Bool, isWithin35: Bool) async throws {
        guard let martlet = Programs.martlet(for: "users in a mixed cluster") else { return }
        let directory = try PackageFiles.temporaryDirectory("tokens")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        try "a secret of all".write(toFile: directory + "/key", atomically: true, encoding: .utf8)
        let signing = "--auth-token=jwt,sign-method=HS256,priv-key=\(directory)/key,pub-key=\(directory)/key,ttl=1h"
        let arguments = ["--bcrypt-cost=4", "--unsafe-no-fsync"] + (signsTokens ? [signing] : [])
        try await ClusterUnderTest.with([martlet, etcd, martlet], arguments: arguments) { cluster in
            var clients: [AuthClient] = []
            for member in cluster.members { clients.append(try await .connect(to: #require(member.server))) }
            var random = SeededGenerator(seed: signsTokens ? 1 : 2)
            var generator = AuthStepGenerator(seed: random.next(), isWithin35: isWithin35, usesLeases: true)
            var tokens: [Int: String] = [:]
            var served: [String: Int] = [:]
            var (newest, recent): (Int64, [String]) = (0, [])
            let steps = DifferentialTests.isSoak ? 10_000 : 500
            for number in 0..<steps {
                if number % (steps / 4) == steps / 8 {
                    try await logInAsRoot(cluster, clients[0])
                    try await cluster.moveLeadership(to: number / (steps / 4) % 3)
                }
                let opening = AuthStepGenerator.opening
                let step = number < opening.count ? opening[number] : generator.next()
                let member = number < opening.count ? 0 : random.next(below: clients.count)
                let client = clients[member]
                // A signed token ends with each change of the users. etcd 3.5.1 refuses root's revocation with such a
                // token, where later releases apply it.
                if signsTokens, let user = step.user, isWithin35 || random.chance(4, in: 5) {
                    // A user may have lost the password.
                    if isWithin35 { tokens[user] = nil }
                    for password in ["one", "two"] {
                        tokens[user] = (try? await client.logIn(AuthStep.users[user], password)) ?? tokens[user]
                    }
                }
                // etcd 3.5.1 also refuses a revocation that a member received before it had applied the last change of
                // the users.
                if isWithin35, step.path == "Lease/LeaseRevoke" { try await client.catchUp() }
                let answer = try await client.call(step.path, step.request, token: step.user.flatMap { tokens[$0] })
                recent = recent.suffix(60) + ["\(number) at \(cluster.members[member]): \(step.text): \(answer)"]
                guard case .message(let bytes) = answer else { continue }
                // Shows a divergence near the call that caused it.
                if !["KV/Range", "KV/Txn", "Cluster/MemberList", "Auth/Authenticate"].contains(step.path) {
                    let revision = try Etcdserverpb_LeaseRevokeResponse(serializedBytes: bytes).header.revision
                    let least = step.path == "KV/Put" ? newest + 1 : newest
                    try #require(revision >= least, "\(recent.joined(separator: "\n"))")
                    newest = revision
                }
                served[step.path, default: 0] += 1
                if let request = step.request as? Etcdserverpb_AuthenticateRequest,
                    let user = AuthStep.users.firstIndex(of: request.name)
                {
                    tokens[user] = try Etcdserverpb_AuthenticateResponse(serializedBytes: bytes).token
                }
            }
            for path in ["KV/Put", "Auth/RoleGrantPermission", "Lease/LeaseGrant", "Lease/LeaseRevoke"] {
                #expect(served[path, default: 0] > 0, "\(served)")
            }
            let root = try await logInAsRoot(cluster, clients[0])
            try await cluster.expectEqualHashes("after \(steps) calls")
            var states: [[String]] = []
            for client in clients { states.append(try await state(at: client, root, sortsPermissions: isWithin35)) }
            #expect(Set(states).count == 1, "\(states.map { $0.joined(separator: " | ") }.joined(separator: "\n"))")
            for client in clients { await client.close() }
        }
    }

    @discardableResult
    private func logInAsRoot(_ cluster: ClusterUnderTest, _ client: AuthClient) async throws -> String {
        cluster.rootPassword = (try? await client.logIn("root", "one")) == nil ? "two" : "one"
        return try await client.logIn("root", cluster.rootPassword ?? "")
    }

    /// What the hash of the keys does not cover.
    /// - Parameter sortsPermissions: etcd 3.5.1 was built with another sort, which orders those of one key differently.
    private func state(at client: AuthClient, _ token: String, sortsPermissions: Bool) async throws -> [String] {
        var reads: [(String, any Message & Sendable)] = [("Auth/AuthStatus", Etcdserverpb_AuthStatusRequest())]
        reads += AuthStep.users.map { user in ("Auth/UserGet", Etcdserverpb_AuthUserGetRequest.with { $0.name = user })
        }
        reads += ["reader", "writer"].map { role in
            ("Auth/RoleGet", Etcdserverpb_AuthRoleGetRequest.with { $0.role = role })
        }
        var state: [String] = []
        for (path, request) in reads {
            let step = AuthStep(path: path, request: request)
            let answer = try step.comparable(await client.call(path, request, token: token))
            if sortsPermissions, path == "Auth/RoleGet", case .message(let bytes) = answer {
                state +=
                    try Etcdserverpb_AuthRoleGetResponse(serializedBytes: bytes).perm.map { "\($0)" }.sorted() + [path]
            } else {
                state.append("\(answer)")
            }
        }
        let leases: Etcdserverpb_LeaseLeasesResponse = try await client.expect(
            "Lease/LeaseLeases", Etcdserverpb_LeaseLeasesRequest(), token: token)
        return state + leases.leases.map { "\($0.id)" }.sorted()
    }

    @Test(arguments: UInt64(1)...2) func reversedRangesAreJudgedAsInEtcd37(seed: UInt64) async throws {
        let purpose = "reversed ranges"
        guard let martlet = Programs.martlet(for: purpose), let etcd = Programs.etcd37(for: purpose) else { return }
        let arguments = ["--bcrypt-cost=4", "--unsafe-no-fsync"]
        try await ClusterUnderTest.with([martlet, etcd], arguments: arguments) { cluster in
            var clients: [AuthClient] = []
            for member in cluster.members { clients.append(try await .connect(to: #require(member.server))) }
            for step in AuthStepGenerator.opening { _ = try await clients[0].call(step.path, step.request, token: nil) }
            let root = try await logInAsRoot(cluster, clients[0])
            func administer(_ method: String, _ request: some Message) async throws {
                let _: Etcdserverpb_AuthUserAddResponse = try await clients[0].expect(
                    "Auth/" + method, request, token: root)
            }
            try await administer(
                "UserAdd", Etcdserverpb_AuthUserAddRequest.with { ($0.name, $0.password) = ("alice", "one") })
            for role in ["s", "r"] {
                try await administer("RoleAdd", Etcdserverpb_AuthRoleAddRequest.with { $0.name = role })
                try await administer(
                    "UserGrantRole", Etcdserverpb_AuthUserGrantRoleRequest.with { ($0.user, $0.role) = ("alice", role) }
                )
            }
            let alice = try await clients[1].logIn("alice", "one")
            var random = SeededGenerator(seed: seed)
            var verdicts: Set<Bool> = []
            for number in 0..<30 {
                let grant = Etcdserverpb_AuthRoleGrantPermissionRequest.with {
                    let start = UInt8(100 + random.next(below: 20))
                    $0.name = random.chance(1, in: 2) ? "r" : "s"
                    $0.perm.key = Data([start])
                    $0.perm.rangeEnd = Data([[], [start + 1], [start + 3]][random.next(below: 3)])
                }
                try await administer("RoleGrantPermission", grant)
                for start in UInt8(100)..<120 {
                    let end = start - 1 - UInt8(random.next(below: 20))
                    let range = Etcdserverpb_RangeRequest.with { ($0.key, $0.rangeEnd) = (Data([start]), Data([end])) }
                    var isServed: [Bool] = []
                    for client in clients {
                        let answer = try await client.call("KV/Range", range, token: alice)
                        if case .message = answer { isServed.append(true) } else { isServed.append(false) }
                    }
                    try #require(isServed[0] == isServed[1], "\(start) to \(end) after grant \(number)")
                    verdicts.insert(isServed[0])
                }
            }
            #expect(verdicts.count == 2)
            for client in clients { await client.close() }
        }
    }

    @Test(arguments: UInt64(1)...3) func largeRolesAreOrderedAsInEtcd37(seed: UInt64) async throws {
        let purpose = "large roles"
        guard let martlet = Programs.martlet(for: purpose), let etcd = Programs.etcd37(for: purpose) else { return }
        try await ClusterUnderTest.with([martlet, etcd], arguments: ["--unsafe-no-fsync"]) { cluster in
            var clients: [AuthClient] = []
            for member in cluster.members { clients.append(try await .connect(to: #require(member.server))) }
            try await clients[0].addRole("r", prefix: "k")
            var random = SeededGenerator(seed: seed)
            for number in 0..<200 {
                let grant = Etcdserverpb_AuthRoleGrantPermissionRequest.with {
                    $0.name = "r"
                    $0.perm.key = Data("k\(random.next(below: 1 << (2 * Int(seed))))".utf8)
                    $0.perm.rangeEnd = Data("l\(random.next(below: 50))".utf8)
                }
                try await clients[0].expect(
                    "Auth/RoleGrantPermission", grant, as: Etcdserverpb_AuthRoleGrantPermissionResponse.self)
                var roles: [Etcdserverpb_AuthRoleGetResponse] = []
                for client in clients {
                    roles.append(
                        try await client.expect("Auth/RoleGet", Etcdserverpb_AuthRoleGetRequest.with { $0.role = "r" }))
                }
                try #require(roles[0].perm == roles[1].perm, "grant \(number)")
            }
            for client in clients { await client.close() }
        }
    }
}
