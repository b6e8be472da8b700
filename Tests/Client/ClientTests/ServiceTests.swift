import Foundation
import Logging
import LoggingTestSupport
import MartletClient
import NIOEmbedded
import ServiceLifecycle
import TestSupport
import Testing

/// What a service with several parts, a user of its own and a `ServiceGroup` needs.
@Suite(.needsOwnProcess) struct ServiceTests {
    private struct Reader: Service {
        let client: EtcdClient
        let states: Locked<Int>

        func run() async throws {
            for try await _ in client.mirror(.all).untilGracefulShutdown() { states.change { $0 += 1 } }
        }
    }

    @Test func aLockGuardsATransactionInAnyNamespace() async throws {
        try await withCluster(.martlet) { _, root in
            let clients = [root, root.namespaced("a/"), root.namespaced("b/")]
            for (place, holder) in clients.enumerated() {
                let isRoot = place == 0
                let guarded = try await holder.withLock("job") { lock in
                    let guarded = Transaction().when(lock.isHeld)
                    let made = Ownership(key: lock.key, lease: lock.lease, fencingRevision: lock.fencingRevision)
                    if isRoot { #expect(lock == made && lock.isHeld == made.isHeld) }
                    for client in clients {
                        let result = try await client.commit(guarded)
                        #expect(result.succeeded)
                    }
                    return guarded
                }
                for client in clients { #expect(try await !client.commit(guarded).succeeded) }
            }
        }
    }

    @Test func aUserWhoMayOnlyWriteDeletesInATransaction() async throws {
        try await withCluster(.martlet) { members, root in
            for key in ["a", "b"] { try await root.put(key, "") }
            for name in ["root", "writer"] {
                try await root.addUser(name, password: "secret")
                try await root.addRole(name)
                try await root.grantRole(name, to: name)
            }
            try await root.grantPermission(Permission(.write, .all), to: "writer")
            try await root.enableAuthentication()
            var configuration = EtcdClient.Configuration(endpoints: [members[0].endpoint])
            configuration.credentials = .password(user: "writer", password: "secret")
            try await withClient(configuration) { writer in
                let deletion = Transaction().then(.delete("a"))
                #expect(await code { try await writer.commit(deletion) } == .permissionDenied)
                let result = try await writer.commit(deletion.withoutDeletedEntries())
                #expect(result.entries == [[]])
                try await writer.transact { $0.delete("b") }
                #expect(try await writer.delete(.all) == 0)
            }
        }
    }

    @Test func aMirrorEndsAtAGracefulShutdownAndThrowsWhenItIsCancelled() async throws {
        try await withCluster(.martlet) { members, direct in
            let (client, states) = (try EtcdClient(.init(endpoints: [members[0].endpoint])), Locked(0))
            let group = ServiceGroup(
                services: [client, Reader(client: client, states: states)],
                logger: Logger(label: "group") { _ in RecordedLog() })
            let hasEnded = Locked(false)
            let running = Task {
                defer { hasEnded.change { $0 = true } }
                try await group.run()
            }
            try await eventually { states.value == 1 }
            try await direct.put("k", "")
            try await eventually { states.value == 2 }
            await group.triggerGracefulShutdown()
            try await eventually { hasEnded.value }
            try await running.value

            let outside = Reading(direct.mirror(.all).untilGracefulShutdown())
            try await eventually { outside.last != nil }
            outside.task.cancel()
            await #expect(throws: CancellationError.self) { try await outside.task.value }
        }
    }

    private struct Lister: Service {
        let client: EtcdClient
        let hasBegun: Locked<Bool>

        func run() async throws {
            for try await _ in client.list(.all, pageSize: 1).untilGracefulShutdown() {
                hasBegun.change { $0 = true }
                try await gracefulShutdown()
                try await Task.sleep(for: .milliseconds(20))
            }
        }
    }

    @Test func aListThatAShutdownCutsDoesNotEndAsIfItWereWhole() async throws {
        try await withCluster(.martlet) { _, client in
            for number in 0..<20 { try await client.put(ByteString("\(number)"), "") }
            let hasBegun = Locked(false)
            let group = ServiceGroup(
                services: [Lister(client: client, hasBegun: hasBegun)],
                logger: Logger(label: "group") { _ in RecordedLog() })
            let running = Task { try await group.run() }
            try await eventually { hasBegun.value }
            await group.triggerGracefulShutdown()
            await #expect(throws: CancellationError.self) { try await running.value }
        }
    }

    /// The certificate has the endpoint's name, and not the address that is dialled.
    @Test func certificatesComeFromMemoryAndAreRenewedThere() async throws {
        let directory = try PackageFiles.temporaryDirectory("tls")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        guard let martlet = Server.martlet.program,
            let authority = try await TestAuthority.make(in: directory, for: "TLS"),
            let former = try await TestAuthority.make(in: directory, name: "former", for: "TLS")
        else { return }
        func text(_ paths: String...) throws -> String {
            try paths.map { try String(contentsOfFile: $0, encoding: .utf8) }.joined()
        }
        let own = try await authority.issue("server", commonName: "s", names: ["DNS:member.test"])
        let stranger = try await former.issue("user", commonName: "u")
        var options = TestServer.Options(dataDirectory: directory + "/data")
        options.security = TestSecurity(authority: authority.certificate, server: own, client: own)
        let server = try await TestServer.start(martlet, options)
        let identity = Locked(try text(stranger.certificate, stranger.key))
        var configuration = EtcdClient.Configuration(endpoints: ["member.test:\(options.clientPort)"])
        configuration.resolver = { _ in ["127.0.0.1"] }
        configuration.tls = .init(
            trustedAuthorities: .init(try text(authority.certificate)), identity: .init { identity.value })
        func awaitRefusal(of client: EtcdClient, with reason: String) async throws {
            try await eventually {
                await failure { try await client.withTimeout(.milliseconds(300)).put("k", "") }?.message
                    .contains(reason) == true
            }
        }
        try await withClient(configuration) { client in
            try await awaitRefusal(of: client, with: "remote error: tls")
            let renewed = try text(own.key, own.certificate)
            identity.change { $0 = renewed }
            try await client.put("k", "")
        }
        configuration.endpoints = ["other.test:\(options.clientPort)"]
        try await withClient(configuration) { try await awaitRefusal(of: $0, with: "not other.test") }
        await server.crash()

        configuration.tls?.identity = .init(try text(own.certificate), try text(own.key))
        #expect(!"\(configuration)".contains("BEGIN"))
        var (twice, keyless, foreign) = (configuration, configuration, configuration)
        twice.tls?.trustedAuthoritiesFile = authority.certificate
        keyless.tls?.identity = .init(try text(own.certificate))
        foreign.eventLoopGroup = NIOAsyncTestingEventLoop()
        _ = try EtcdClient(configuration)
        for unusable in [twice, keyless, foreign] {
            #expect(#expect(throws: ClientError.self) { try EtcdClient(unusable) }?.code == .configuration)
        }
    }
}
