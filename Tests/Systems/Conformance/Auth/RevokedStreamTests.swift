import Foundation
import MartletEtcdProto
import MartletHTTP2
import SwiftProtobuf
import Synchronization
import TestSupport
import Testing

/// The calls at a running member that stay open while their user loses its access.
@Suite(.serialized, .needsOwnProcess) struct RevokedStreamTests {
    private final class Call: Sendable {
        let state = Mutex<(messages: Int, end: Answer?)>((0, nil))

        init(_ path: String, _ request: any Message, _ client: AuthClient, token: String) throws {
            let stream = client.connection.open(path, metadata: [("token", token)]) { [self] event in
                state.withLock { state in
                    switch event {
                    case .message: state.messages += 1
                    case .ended(let status):
                        state.end = .failure(GRPCCode(rawValue: status.code) ?? .unknown, status.message)
                    }
                }
            }
            stream.send(try request.serializedBytes())
            stream.halfClose()
        }
    }

    @Test(arguments: ["Auth/UserDelete", "Auth/UserChangePassword", "Auth/RoleDelete"])
    func watchesObserversAndWaitingLocksEnd(by method: String) async throws {
        guard let martlet = Programs.martlet(for: "revoked streams") else { return }
        try await withServer(martlet, arguments: ["--bcrypt-cost=4"]) { server in
            let client = try await AuthClient.connect(to: server)
            try await client.addRole("ann", prefix: "job/")
            for user in ["root", "ann"] { try await client.addUser(user, "p", roles: [user]) }
            try await client.enable()
            let (root, ann) = (try await client.logIn("root", "p"), try await client.logIn("ann", "p"))
            let lock = V3lockpb_LockRequest.with { $0.name = Data("job".utf8) }
            let holder = try Call("/v3lockpb.Lock/Lock", lock, client, token: root)
            try #require(await becomesTrue { holder.state.withLock { $0.messages == 1 } })
            let watch = Etcdserverpb_WatchRequest.with { $0.createRequest.key = Data("job/x".utf8) }
            let calls = [
                try Call("/etcdserverpb.Watch/Watch", watch, client, token: ann),
                try Call("/v3electionpb.Election/Observe", lock, client, token: ann),
                try Call("/v3lockpb.Lock/Lock", lock, client, token: ann),
            ]
            try #require(
                try await becomesTrue {
                    try await MetricsScrape(of: server).samples["etcd_debugging_mvcc_watcher_total"] == 3
                })

            // The three requests have a name in the same field.
            let change = Etcdserverpb_AuthUserChangePasswordRequest.with { ($0.name, $0.password) = ("ann", "new") }
            try await client.expect(method, change, token: root, as: Google_Protobuf_Empty.self)
            for call in calls {
                #expect(await becomesTrue { call.state.withLock { $0.end != nil } })
                #expect(call.state.withLock { $0.end } == .failure(.unavailable, EtcdError.accessChanged.message))
            }
            let queue = Etcdserverpb_RangeRequest.with {
                ($0.key, $0.rangeEnd) = (Data("job/".utf8), Data("job0".utf8))
            }
            #expect(
                try await client.expect("KV/Range", queue, token: root, as: Etcdserverpb_RangeResponse.self).count == 1)
        }
    }

    /// The waiter keeps its right to read, so its watch goes on.
    @Test(arguments: ["/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign"], [false, true])
    func aWaiterGetsItsTurnOnlyIfItMayStillWrite(path: String, mayWrite: Bool) async throws {
        guard let martlet = Programs.martlet(for: "revoked waiters") else { return }
        try await withServer(martlet, arguments: ["--bcrypt-cost=4"]) { server in
            let client = try await AuthClient.connect(to: server)
            try await client.addRole("ann", prefix: "job/")
            for user in ["root", "ann"] { try await client.addUser(user, "p", roles: [user]) }
            let holder = Etcdserverpb_PutRequest.with { $0.key = Data("job/holder".utf8) }
            try await client.expect("KV/Put", holder, as: Google_Protobuf_Empty.self)
            try await client.enable()
            let (root, ann) = (try await client.logIn("root", "p"), try await client.logIn("ann", "p"))
            let queue = Etcdserverpb_RangeRequest.with {
                ($0.key, $0.rangeEnd) = (Data("job/".utf8), Data("job0".utf8))
            }
            func queueLength() async throws -> Int64 {
                try await client.expect("KV/Range", queue, token: root, as: Etcdserverpb_RangeResponse.self).count
            }
            // Both requests have the name in the same field.
            let waiter = try Call(path, V3lockpb_LockRequest.with { $0.name = Data("job".utf8) }, client, token: ann)
            try #require(try await becomesTrue { try await queueLength() == 2 })

            try await client.addUser("other", "p", token: root)
            let grant = Etcdserverpb_AuthRoleGrantPermissionRequest.with {
                ($0.name, $0.perm.permType) = ("ann", mayWrite ? .readwrite : .read)
                ($0.perm.key, $0.perm.rangeEnd) = (queue.key, queue.rangeEnd)
            }
            try await client.expect("Auth/RoleGrantPermission", grant, token: root, as: Google_Protobuf_Empty.self)
            let release = Etcdserverpb_DeleteRangeRequest.with { $0.key = holder.key }
            try await client.expect("KV/DeleteRange", release, token: root, as: Google_Protobuf_Empty.self)
            try #require(await becomesTrue { waiter.state.withLock { $0.end != nil } })
            let (messages, end) = waiter.state.withLock { $0 }
            #expect(messages == (mayWrite ? 1 : 0))
            #expect((end == .failure(.unknown, EtcdError.permissionDenied.message)) == !mayWrite)
            #expect(try await queueLength() == (mayWrite ? 1 : 0))
        }
    }
}
