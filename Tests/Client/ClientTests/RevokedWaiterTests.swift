import MartletClient
import TestSupport
import Testing

/// Users and roles change while a client waits for a lock.
@Suite(.needsOwnProcess) struct RevokedWaiterTests {
    @Test(arguments: Server.recent, [false, true])
    func aWaiterGetsItsLockOnlyIfItMayStillWrite(server: Server, mayWrite: Bool) async throws {
        try await withCluster(server) { _, anonymous in
            for user in ["root", "ann"] {
                try await anonymous.addUser(user, password: "secret")
                try await anonymous.addRole(user)
                try await anonymous.grantRole(user, to: user)
            }
            try await anonymous.grantPermission(Permission(.readWrite, .prefix("job/")), to: "ann")
            try await anonymous.put("job/holder", "")
            try await anonymous.enableAuthentication()
            var settings = EtcdClient.Configuration(endpoints: anonymous.eachEndpoint.map(\.endpoint))
            settings.credentials = .password(user: "root", password: "secret")
            try await withClient(settings) { root in
                settings.credentials = .password(user: "ann", password: "secret")
                try await withClient(settings) { ann in
                    let waiter = Task { try await ann.withLock("job", timeToLive: .seconds(600)) { _ in true } }
                    try await eventually { try await root.page(.prefix("job/"), limit: 3).entries.count == 2 }
                    try await root.addUser("other", password: "secret")
                    if !mayWrite { try await root.grantPermission(Permission(.read, .prefix("job/")), to: "ann") }
                    try await root.delete("job/holder")
                    if mayWrite {
                        #expect(try await waiter.value)
                    } else {
                        #expect(await code { _ = try await waiter.value } == .permissionDenied)
                    }
                }
            }
        }
    }
}
