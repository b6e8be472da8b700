import Configuration
import CoreMetrics
import Foundation
import InMemoryTracing
import MartletClient
import MartletClientConfiguration
import MartletTesting
import MetricsTestKit
import TestSupport
import Testing
import Tracing

/// What a program needs around its keys.
@Suite(.needsOwnProcess) struct ApplicationTests {
    @Test(arguments: Server.allCases) func transfersKeepTheirSum(server: Server) async throws {
        try await withCluster(server) { _, client in
            let runs = Locked(0)
            try await withThrowingDiscardingTaskGroup { group in
                for task in 0..<6 {
                    group.addTask {
                        for round in 0..<8 {
                            try await client.transact { keys in
                                runs.change { $0 += 1 }
                                var accounts: [Int] = []
                                for i in 0..<3 { accounts.append(try await keys.get("\(i)", as: Int.self) ?? 0) }
                                #expect(accounts.reduce(0, +) == 0)
                                let (from, to) = (task % 3, (task + 1) % 3)
                                try keys.put("\(from)", encoding: accounts[from] - round)
                                try keys.put("\(to)", encoding: accounts[to] + round)
                            }
                        }
                    }
                }
            }
            #expect(try await client.page(.all, limit: 3).entries.map(\.value) == ["0", "0", "0"] && runs.value > 48)
        }
    }

    @Test func aTransactionSeesItsWritesAndOutlastsACompaction() async throws {
        try await EtcdClient.withEmbeddedMember { client in
            try await client.put("a", "1")
            var runs = 0
            try await client.transact { keys in
                runs += 1
                let value = try await keys.get("a")
                if runs == 1 { try await client.compact(before: client.put("b", "old")) }
                // A body that hides the error must not commit either.
                keys.put("c", (try? await keys.get("b")) ?? "hidden")
                keys.delete("a")
                keys.put("b", value ?? "")
                #expect(try await [keys.get("a"), keys.get("b")] == [nil, "1"])
            }
            await #expect(throws: CancellationError.self) {
                try await client.transact { keys in
                    keys.delete("b")
                    throw CancellationError()
                }
            }
            #expect(try await client.page(.all, limit: 3).entries.map(\.value) == ["1", "old"] && runs == 2)
        }
    }

    @Test func keysMayBeStrings() async throws {
        try await EtcdClient.withEmbeddedMember { client in
            let (key, value) = ("app/key", "value")
            try await client.put(key, value)
            #expect(try await client.get(key)?.value == "value")
            try await client.put(key, ByteString(bytes: [49]))
            #expect(try await client.namespaced(key.prefix(4)).get(key.dropFirst(4), as: Int.self) == 1)
            try await client.put(key, encoding: 2)
            #expect(try await client.page(.prefix(key), limit: 1) == client.page(.key(key), limit: 1))
            #expect(try await client.delete(key) == 1)
            try await client.put(ByteString(key), value)
            #expect(try await client.delete(ByteString(key)) == 1)
        }
    }

    @Test(arguments: Server.allCases) func leasesUsersAndRoles(server: Server) async throws {
        try await withCluster(server) { _, client in
            let lease = try await client.grantLease(timeToLive: .seconds(600))
            for key in ["app/b", "app/a", "other"] { try await client.put(key, "", lease: lease.id) }
            let status = try #require(try await client.namespaced("app/").status(of: lease.id, withKeys: true))
            #expect(status.keys == ["a", "b"] && status.timeToLive == .seconds(600))
            #expect((.seconds(500) ... .seconds(600)).contains(status.remaining))
            try await client.revoke(lease.id)
            #expect(try await client.status(of: lease.id) == nil)

            try await client.addUser("ann", password: nil)
            try await client.addRole("reader")
            try await client.grantRole("reader", to: "ann")
            let granted = [
                Permission(.read, .all), Permission(.write, "a"), Permission(.readWrite, .prefix("b")),
                Permission(.read, .from("c")),
            ]
            for permission in granted { try await client.grantPermission(permission, to: "reader") }
            #expect(try await client.permissions(of: "reader") == granted)
            try await client.revokePermission(for: .all, from: "reader")
            #expect(try await client.permissions(of: "reader") == Array(granted[1...]))
            #expect(
                try await [client.users(), client.roles(), client.roles(of: "ann")] == [
                    ["ann"], ["reader"], ["reader"],
                ])
            try await client.revokeRole("reader", from: "ann")
            #expect(try await client.roles(of: "ann") == [])
            try await client.deleteRole("reader")
            try await client.deleteUser("ann")
            #expect(try await client.users() + client.roles() == [])
            #expect(await code { try await client.deleteUser("ann") } == .refused)
            try await client.disableAuthentication()
        }
    }

    @Test func callsHaveSpansAndMetrics() async throws {
        try await withCluster(.martlet) { members, _ in
            let (tracer, metrics) = (InMemoryTracer(), TestMetrics())
            var configuration = EtcdClient.Configuration(endpoints: ["127.0.0.1:1", members[0].endpoint])
            (configuration.tracer, configuration.metrics) = (tracer, metrics)
            try await withClient(configuration) { client in
                try await tracer.withSpan("request") { _ in for _ in 0..<2 { try await client.put("secret", "") } }
                #expect(await code { _ = try await client.get("") } == .refused)
            }
            let spans = tracer.finishedSpans
            #expect(
                spans.map(\.operationName) == [
                    "etcdserverpb.KV/Put", "etcdserverpb.KV/Put", "request", "etcdserverpb.KV/Range",
                ])
            #expect(spans[0].parentSpanID == spans[2].spanID && spans[0].kind == .client && spans[0].status == nil)
            #expect(spans[3].status?.code == .error && !tracer.performedContextInjections.isEmpty)
            let name = "martlet_client_call_duration_seconds"
            #expect(try metrics.expectTimer(name, [("method", "KV/Put"), ("outcome", "ok")]).values.count == 2)
            #expect(try metrics.expectTimer(name, [("method", "KV/Range"), ("outcome", "refused")]).values.count == 1)
            #expect(try metrics.expectCounter("martlet_client_retries_total").totalValue >= 1)
        }
    }

    private func read(_ variables: [String: String]) throws -> EtcdClient.Configuration {
        let provider = EnvironmentVariablesProvider(environmentVariables: variables)
        return try EtcdClient.Configuration(reading: ConfigReader(provider: provider).scoped(to: "etcd"))
    }

    @Test func settingsAreRead() throws {
        let plain = try read(["ETCD_AUTH_TOKEN": "", "ETCD_TLS_CA_FILE": ""])
        #expect(plain.endpoints == ["127.0.0.1:2379"] && plain.tls == nil && plain.credentials == nil)
        let full = try read([
            "ETCD_ENDPOINTS": "a:1,b:2", "ETCD_TIMEOUT_MS": "1500", "ETCD_KEEPALIVE_INTERVAL_MS": "0",
            "ETCD_MEMBERSHIP_INTERVAL_MS": "60000", "ETCD_AUTH_USER": "ann", "ETCD_AUTH_PASSWORD": "secret",
            "ETCD_TLS_CA_FILE": "ca.pem", "ETCD_MAX_REQUEST_BYTES": "7",
        ])
        #expect(full.endpoints == ["a:1", "b:2"] && full.timeout == .seconds(1.5) && full.keepaliveInterval == nil)
        #expect(full.membershipInterval == .seconds(60) && full.maxRequestBytes == 7)
        #expect(full.credentials?.description == "password of ann" && full.tls?.trustedAuthoritiesFile == "ca.pem")
        #expect(try read(["ETCD_TLS_ENABLED": "true"]).tls != nil)
    }

    @Test(arguments: [
        "ENDPOINTS", "TIMEOUT_MS", "MEMBERSHIP_INTERVAL_MS", "KEEPALIVE_INTERVAL_MS", "KEEPALIVE_TIMEOUT_MS",
        "MAX_REQUEST_BYTES", "MAX_RESPONSE_BYTES", "AUTH_USER", "AUTH_PASSWORD", "AUTH_TOKEN", "TLS_ENABLED",
        "TLS_CA_FILE", "TLS_CERTIFICATE_FILE", "TLS_KEY_FILE", "TLS_SERVER_NAME",
    ])
    func anEmptySettingIsMissing(name: String) throws {
        #expect(try "\(read(["ETCD_" + name: ""]))" == "\(read([:]))")
    }

    @Test(arguments: [
        ["ETCD_TIMEOUT_MS": "5s"], ["ETCD_TIMEOUT_MS": "-1"], ["ETCD_TLS_ENABLED": "sure"],
        ["ETCD_TLS_ENABLED": "false", "ETCD_TLS_CA_FILE": "ca.pem"], ["ETCD_AUTH_USER": "ann"],
        ["ETCD_AUTH_USER": "ann", "ETCD_AUTH_PASSWORD": "secret", "ETCD_AUTH_TOKEN": "secret"],
    ])
    func badSettingsAreRefused(variables: [String: String]) throws {
        let error = try #require(throws: ClientError.self) { try read(variables) }
        #expect(error.code == .configuration && !error.message.contains("secret"))
    }

    @Test func responsesCanBeMadeUp() async throws {
        let (error, state) = (ClientError(.timedOut, "late", isOutcomeUnknown: true), MirrorState(revision: 7))
        let listed = Reading(Responses([state], throwing: error))
        #expect(await failure { try await listed.task.value } == error && listed.all.map(\.revision) == [7])
        let streamed = Reading(Responses(AsyncThrowingStream<Int, any Error> { $0.yield(1) }))
        try await eventually { streamed.all == [1] }
    }

    /// The server's own certificate is trusted, as Go allows, and the client's is renewed by another authority.
    @Test func aRenewedCertificateIsShownAtTheNextConnection() async throws {
        let directory = try PackageFiles.temporaryDirectory("tls")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        guard let martlet = Server.martlet.program,
            let authority = try await TestAuthority.make(in: directory, for: "TLS"),
            let former = try await TestAuthority.make(in: directory, name: "former", for: "TLS")
        else { return }
        let own = try await authority.issue("server", commonName: "s")
        let user = try await former.issue("user", commonName: "u")
        var options = TestServer.Options(dataDirectory: directory + "/data")
        options.security = TestSecurity(authority: authority.certificate, server: own, client: own)
        let server = try await TestServer.start(martlet, options)
        var configuration = EtcdClient.Configuration(endpoints: [server.endpoint])
        configuration.tls = .init(
            trustedAuthoritiesFile: own.certificate, certificateFile: user.certificate, keyFile: user.key)
        try await withClient(configuration) { client in
            #expect(await code { try await client.withTimeout(.seconds(1)).put("k", "") } == .timedOut)
            _ = try await authority.issue("user", commonName: "u")
            try await client.put("k", "")
        }
        await server.crash()
    }
}
