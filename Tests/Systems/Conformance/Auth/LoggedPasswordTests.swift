import Foundation
import MartletEtcdProto
import SwiftProtobuf
import TestSupport
import Testing

/// Passwords in a cluster that began on etcd 3.4, and still has that cluster version.
@Suite(.serialized, .needsOwnProcess) struct LoggedPasswordTests {
    private static let arguments: [String] = ["--bcrypt-cost=4", "--heartbeat-interval=30", "--election-timeout=300"]

    /// Runs `body` with a cluster of two Martlets and, in the last place, one etcd 3.4.
    private func withCluster(
        _ body: (ClusterUnderTest, _ martlet: ServerProgram, _ etcd: ServerProgram) async throws -> Void
    ) async throws {
        let purpose = "passwords at cluster version 3.4"
        guard let martlet = Programs.martlet(for: purpose), let etcd = Programs.etcd34(for: purpose) else { return }
        try await ClusterUnderTest.with([martlet, martlet, etcd], arguments: Self.arguments) { cluster in
            try await cluster.wait("the cluster's version") {
                try await RawHTTP.ask("GET", "/version", port: cluster.members[0].options.clientPort)?.body
                    .contains(#""etcdcluster":"3.4.0""#) == true
            }
            try await cluster.moveLeadership(to: 1)
            try await body(cluster, martlet, etcd)
        }
    }

    private func client(_ i: Int, _ cluster: ClusterUnderTest) async throws -> AuthClient {
        try await AuthClient.connect(to: #require(cluster.members[i].server))
    }

    private func isLogged(_ password: String, _ cluster: ClusterUnderTest) throws -> Bool {
        let log = cluster.members[0].options.dataDirectory + "/member/wal/0000000000000000-0000000000000000.wal"
        let text = try FileHandle(forReadingFrom: URL(fileURLWithPath: log)).read(upToCount: 1 << 20)
        return try #require(text).range(of: Data(password.utf8)) != nil
    }

    /// Adds users at the first member until it takes one, and logs or omits the password as expected.
    private func awaitAddition(isClear: Bool, _ cluster: ClusterUnderTest) async throws {
        let client = try await client(0, cluster)
        try await cluster.wait("a password that is \(isClear ? "" : "not ")in the WAL") {
            let password = UUID().uuidString
            guard (try? await client.addUser(UUID().uuidString, password)) != nil else { return false }
            // The member's WAL may lag behind its response, so wait until it has a later entry.
            let key = UUID().uuidString
            try await cluster.put(key, "", at: 0)
            try await cluster.wait("the member's WAL") { try isLogged(key, cluster) }
            return try isLogged(password, cluster) == isClear
        }
        await client.close()
    }

    @Test func noPasswordIsLoggedOnceEtcd34HasGone() async throws {
        try await withCluster { cluster, martlet, etcd in
            await cluster.stop(2)
            try await cluster.restart(2, as: martlet)
            try await awaitAddition(isClear: false, cluster)
            // A member that is down counts as the program that it last was.
            await cluster.stop(2)
            let follower = try await client(0, cluster)
            try await follower.addUser("root", "first clear text", roles: ["root"])
            let change = Etcdserverpb_AuthUserChangePasswordRequest.with {
                ($0.name, $0.password) = ("root", "second clear text")
            }
            try await follower.expect("Auth/UserChangePassword", change, as: Google_Protobuf_Empty.self)
            try await follower.enable()
            #expect(try await !follower.logIn("root", "second clear text").isEmpty)
            #expect(try !isLogged("clear text", cluster))

            // The member that goes back to etcd 3.4 replays these entries, and must not get the empty password.
            try await cluster.restart(2, as: etcd)
            let returned = try await client(2, cluster)
            try await cluster.wait("a refusal of the empty password") {
                let login = Etcdserverpb_AuthenticateRequest.with { $0.name = "root" }
                return try await returned.call("Auth/Authenticate", login)
                    == .failure(.invalidArgument, EtcdError.authFailed.message)
            }
        }
    }

    @Test func aMemberOfEtcd34GetsThePasswordsThatItHasMissed() async throws {
        try await withCluster { cluster, _, _ in
            try await awaitAddition(isClear: true, cluster)
            await cluster.stop(2)
            try await client(0, cluster).addUser("root", "a clear text", roles: ["root"])

            // After its own restart, a member cannot tell what the missing member runs.
            await cluster.stop(0)
            try await cluster.restart(0)
            let restarted = try await client(0, cluster)
            let addition = Etcdserverpb_AuthUserAddRequest.with { ($0.name, $0.password) = ("ann", "undecided") }
            try await cluster.wait("the refusal") {
                try await restarted.call("Auth/UserAdd", addition)
                    == .failure(.unavailable, EtcdError.memberMayNeedClearPassword.message)
            }
            #expect(try !isLogged("undecided", cluster))

            try await cluster.restart(2)
            try await awaitAddition(isClear: true, cluster)
            try await restarted.enable()
            let returned = try await client(2, cluster)
            try await cluster.wait("a login") { (try? await returned.logIn("root", "a clear text")) != nil }
        }
    }
}
