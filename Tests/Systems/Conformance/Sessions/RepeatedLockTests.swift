import Foundation
import MartletEtcdProto
import MartletHTTP2
import SwiftProtobuf
import TestSupport
import Testing

/// Calls of `Lock` and `Campaign` at running members that are repeated, or that outlast their tokens.
@Suite(.serialized, .needsOwnProcess) struct RepeatedLockTests {
    private static let kinds = ["Lock", "Campaign"]

    private func enter(_ kind: String, _ lease: Int64, _ client: AuthClient, token: String? = nil) -> Task<
        Answer, any Error
    > {
        let call: ServiceCall = kind == "Lock" ? .lock("job", lease: lease) : .campaign("job", lease: lease, value: "v")
        return Task {
            try await client.connection.call(
                call.path, call.request.serializedBytes(), metadata: token.map { [("token", $0)] } ?? [])
        }
    }

    private func grantLeases(_ client: AuthClient) async throws {
        for id: Int64 in 1...3 {
            let request = Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (id, 600) }
            try await client.expect("Lease/LeaseGrant", request, as: Google_Protobuf_Empty.self)
        }
    }

    private func queue(_ client: AuthClient, token: String? = nil) async throws -> [Mvccpb_KeyValue] {
        let request = Etcdserverpb_RangeRequest.with { ($0.key, $0.rangeEnd) = (Data("job/".utf8), Data("job0".utf8)) }
        return try await client.expect("KV/Range", request, token: token, as: Etcdserverpb_RangeResponse.self).kvs
    }

    private func delete(_ key: String, _ client: AuthClient, token: String? = nil) async throws {
        let request = Etcdserverpb_DeleteRangeRequest.with { $0.key = Data(key.utf8) }
        try await client.expect("KV/DeleteRange", request, token: token, as: Google_Protobuf_Empty.self)
    }

    private func succeeds(_ call: Task<Answer, any Error>) async throws -> Bool {
        if case .message = try await call.value { true } else { false }
    }

    @Test(arguments: kinds) func aWaitingCallWhoseKeyWasDeletedEntersAgain(kind: String) async throws {
        guard let martlet = Programs.martlet(for: "repeated locks") else { return }
        try await withServer(martlet) { server in
            let client = try await AuthClient.connect(to: server)
            try await grantLeases(client)
            #expect(try await succeeds(enter(kind, 1, client)))
            let waiting = enter(kind, 2, client)
            try #require(try await becomesTrue { try await queue(client).count == 2 })
            for key in ["job/2", "job/1"] { try await delete(key, client) }
            #expect(try await succeeds(waiting))
            #expect(try await queue(client).map(\.lease) == [2])
        }
    }

    /// A change of any role makes the auth revision of a waiting call stale.
    @Test(arguments: kinds) func aWaitingCallHasItsUsersCurrentRights(kind: String) async throws {
        guard let martlet = Programs.martlet(for: "locks with tokens") else { return }
        let directory = try PackageFiles.temporaryDirectory("jwt")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        try String(repeating: "k", count: 32).write(toFile: directory + "/key", atomically: false, encoding: .utf8)
        let arguments = ["--auth-token=jwt,priv-key=\(directory)/key,sign-method=HS256,ttl=10m", "--bcrypt-cost=4"]
        try await withServer(martlet, arguments: arguments) { server in
            let client = try await AuthClient.connect(to: server)
            try await grantLeases(client)
            try await client.addRole("jobs", prefix: "job/")
            for user in ["root", "stays", "leaves"] {
                try await client.addUser(user, "p", roles: [user == "root" ? "root" : "jobs"])
            }
            try await client.enable()
            var root = try await client.logIn("root", "p")
            #expect(try await succeeds(enter(kind, 1, client, token: root)))
            let leaving = enter(kind, 2, client, token: try await client.logIn("leaves", "p"))
            try #require(try await becomesTrue { try await queue(client, token: root).count == 2 })
            let staying = enter(kind, 3, client, token: try await client.logIn("stays", "p"))
            try #require(try await becomesTrue { try await queue(client, token: root).count == 3 })

            let removal = Etcdserverpb_AuthUserDeleteRequest.with { $0.name = "leaves" }
            try await client.expect("Auth/UserDelete", removal, token: root, as: Google_Protobuf_Empty.self)
            root = try await client.logIn("root", "p")
            try await delete("job/1", client, token: root)
            #expect(try await !succeeds(leaving))
            // The deleted user's key does not block the next one.
            #expect(try await succeeds(staying))
            #expect(try await queue(client, token: root).map(\.lease) == [3])
        }
    }

    @Test func observersGetNoDuplicateFromARepeatedCampaign() async throws {
        guard let martlet = Programs.martlet(for: "repeated campaigns") else { return }
        try await withServer(martlet) { server in
            let client = try await AuthClient.connect(to: server)
            try await grantLeases(client)
            let request = V3electionpb_LeaderRequest.with { $0.name = Data("job".utf8) }
            let observer = try await ServerStream("/v3electionpb.Election/Observe", [request], at: server)
            for (value, seen) in [("a", 1), ("a", 1), ("b", 2)] {
                let call = ServiceCall.campaign("job", lease: 1, value: value)
                _ = try await client.connection.call(call.path, call.request.serializedBytes())
                try await observer.wait(for: seen)
            }
            let values = try observer.messages.map { try V3electionpb_LeaderResponse(serializedBytes: $0).kv.value }
            #expect(values == [Data("a".utf8), Data("b".utf8)])
            try await observer.close()
        }
    }
}
