import Foundation
import MartletClient
import MartletEtcdProto
import MetricsTestKit
import SwiftProtobuf
import TestSupport
import Testing

/// A change of users or roles makes a member refuse the calls that are under way.
@Suite(.needsOwnProcess) struct AuthRevisionTests {
    /// A member with authentication, and the settings of its user `root`, whom a certificate names.
    private func withRoot(
        at server: Server, _ body: (EtcdClient.Configuration, TestSecurity) async throws -> Void
    ) async throws {
        let directory: String = try PackageFiles.temporaryDirectory("auth")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        guard let program = server.program, let authority = try await TestAuthority.make(in: directory, for: "TLS")
        else { return }
        let pair: TestAuthority.KeyPair = try await authority.issue("root", commonName: "root")
        let security: TestSecurity = TestSecurity(authority: authority.certificate, server: pair, client: pair)
        // A signed token goes stale with each change, so a client with a password has to log in again.
        var options = TestServer.Options(
            dataDirectory: directory + "/data",
            arguments: ["--bcrypt-cost=4", "--auth-token=jwt,sign-method=HS256,priv-key=\(pair.key)"])
        options.security = security
        let member: TestServer = try await TestServer.start(program, options)
        var configuration = EtcdClient.Configuration(endpoints: [member.endpoint])
        configuration.tls = EtcdClient.TLS(
            trustedAuthoritiesFile: authority.certificate, certificateFile: pair.certificate, keyFile: pair.key)
        configuration.timeout = patience
        try await withClient(configuration) { client in
            try await client.addUser("root", password: "secret")
            try await client.addRole("root")
            try await client.grantRole("root", to: "root")
            try await client.enableAuthentication()
        }
        try await body(configuration, security)
        await member.crash()
    }

    @Test(arguments: [Server.martlet, .etcd37], [false, true])
    func callsOutlastChangesOfRoles(server: Server, hasPassword: Bool) async throws {
        try await withRoot(at: server) { configuration, _ in
            let metrics: TestMetrics = TestMetrics()
            var configuration: EtcdClient.Configuration = configuration
            configuration.metrics = metrics
            if hasPassword { configuration.credentials = .password(user: "root", password: "secret") }
            try await withClient(configuration) { client in
                try await client.put("k", "")
                let retries = try metrics.expectCounter("martlet_client_retries_total")
                let before: Int64 = retries.totalValue
                let puts: Locked<Int64> = Locked(1)
                // Until calls have met such changes.
                try await eventually {
                    let round: Int64 = puts.value
                    let isChanging: Locked<Bool> = Locked(true)
                    try await withThrowingDiscardingTaskGroup { group in
                        group.addTask {
                            defer { isChanging.change { $0 = false } }
                            for number in 0..<8 { try await client.addRole("\(round)-\(number)") }
                        }
                        for _ in 0..<4 {
                            group.addTask {
                                repeat {
                                    try await client.put("k", "")
                                    puts.change { $0 += 1 }
                                    _ = try await client.get("k")
                                } while isChanging.value
                            }
                        }
                    }
                    return retries.totalValue > before + 4
                }
                #expect(try await client.get("k")?.version == puts.value, "each put is applied once")
            }
        }
    }

    /// A client that cannot log in gives up, since a token that it was given stays old.
    @Test(arguments: [false, true]) func aWatchOutlastsChangesOfRoles(canLogIn: Bool) throws {
        var table: WatchTable = WatchTable(canLogIn: canLogIn)
        let id: WatchTable.WatchID = table.add(.init())
        for stream in 1...(canLogIn ? 50 : 6) {
            #expect(!table.hasNews(for: id))
            table.opened(stream, at: .init())
            let reason: String = "etcdserver: revision of auth store is old"
            try table.received(.with { ($0.created, $0.canceled, $0.cancelReason) = (true, true, reason) }, on: stream)
        }
        #expect(table.hasNews(for: id) == !canLogIn)
        guard !canLogIn else { return }
        #expect(#expect(throws: ClientError.self) { try table.take(id)?.get() }?.isOldAuthRevision == true)
    }

    @Test func martletctlDoesNotAskForAUserThatItWasGiven() async throws {
        let program: String =
            URL(fileURLWithPath: CommandLine.arguments[0]).deletingLastPathComponent().path + "/martletctl"
        try await withRoot(at: .martlet) { configuration, security in
            for (flag, advice) in [
                ("--auth-jwt-token=x.1", "get a new token"), ("--user=root:wrong", "Check the user"),
            ] {
                let result: Subprocess.Result = try await Subprocess.run(
                    program,
                    security.clientArguments + [
                        "--endpoints=https://\(configuration.endpoints[0])",
                        "--command-timeout=\(patience.components.seconds)s", flag, "put", "k", "v",
                    ])
                #expect(result.errorText.contains(advice) && !result.errorText.contains("Name a user"), "\(flag)")
            }
        }
    }
}
