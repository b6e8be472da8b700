import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// A restore or a forced start takes the auth revision back, so a signed token from before it has a revision that the
/// cluster is yet to reach.
@Suite(.serialized, .needsOwnProcess) struct RestoredTokenTests {
    private static let old: Answer = .failure(.invalidArgument, EtcdError.oldAuthRevision.message)

    @Test(arguments: [false, true]) func aTokenFromAnotherHistoryEndsWithItsPassword(isForced: Bool) async throws {
        guard let martlet = Programs.martlet(for: "tokens after a restore") else { return }
        let directory = try PackageFiles.temporaryDirectory("jwt")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        try "secret".write(toFile: directory + "/key", atomically: false, encoding: .utf8)
        var options = TestServer.Options(
            dataDirectory: directory + "/data",
            arguments: ["--auth-token=jwt,priv-key=\(directory)/key,sign-method=HS256,ttl=1h", "--bcrypt-cost=4"])
        try await run(martlet, options) { client in
            try await client.addRole("ann", prefix: "k")
            for user in ["root", "ann"] { try await client.addUser(user, "p", roles: [user]) }
            try await client.enable()
        }
        try FileManager.default.copyItem(atPath: options.dataDirectory, toPath: directory + "/copy")
        var former: [String: String] = [:]
        try await run(martlet, options) { client in
            let root = try await client.logIn("root", "p")
            for number in 0..<3 { try await client.addRole("lost\(number)", prefix: "k", token: root) }
            for user in ["root", "ann"] { former[user] = try await client.logIn(user, "p") }
        }
        if isForced {
            options.dataDirectory = directory + "/copy"
            options.arguments.append("--force-new-cluster")
        } else {
            options.dataDirectory = directory + "/restored"
            let restore = try await Subprocess.run(
                martlet.path + "utl",
                [
                    "snapshot", "restore", directory + "/copy/member/snap/db", "--skip-hash-check", "--name",
                    options.name, "--data-dir", options.dataDirectory, "--initial-cluster",
                    "\(options.name)=\(options.peerURL)", "--initial-advertise-peer-urls", options.peerURL,
                ])
            try #require(restore.status == 0, "\(restore.errorText)")
        }
        try await run(martlet, options) { client in try await expectEnd(of: former, at: client) }
    }

    private func run(
        _ program: ServerProgram, _ options: TestServer.Options, _ body: (AuthClient) async throws -> Void
    ) async throws {
        let server = try await TestServer.start(program, options)
        let client = try await AuthClient.connect(to: server)
        await #expect(throws: Never.self) { try await body(client) }
        await client.close()
        await server.stop()
    }

    /// Expects that the tokens, by user, work until their passwords change, and at no auth revision afterwards.
    private func expectEnd(of tokens: [String: String], at client: AuthClient) async throws {
        let put = Etcdserverpb_PutRequest.with { $0.key = Data("k".utf8) }
        for user in ["ann", "root"] {
            try await client.expect("KV/Put", put, token: tokens[user], as: Google_Protobuf_Empty.self)
            let change = Etcdserverpb_AuthUserChangePasswordRequest.with { ($0.name, $0.password) = (user, "new") }
            try await client.expect(
                "Auth/UserChangePassword", change, token: tokens["root"], as: Google_Protobuf_Empty.self)
        }
        let root = try await client.logIn("root", "new")
        let grant = Etcdserverpb_LeaseGrantRequest.with { $0.ttl = 60 }
        // These changes take the auth revision up to that of the tokens, and past it.
        for number in 0..<6 {
            for token in tokens.values {
                #expect(try await client.call("KV/Put", put, token: token) == Self.old)
                #expect(try await client.call("Lease/LeaseGrant", grant, token: token) == Self.old)
            }
            #expect(try await client.call("Auth/UserList", Google_Protobuf_Empty(), token: tokens["root"]) == Self.old)
            let role = Etcdserverpb_AuthRoleAddRequest.with { $0.name = "r\(number)" }
            try await client.expect("Auth/RoleAdd", role, token: root, as: Google_Protobuf_Empty.self)
        }
    }
}
