import Foundation
import MartletClient
import MetricsTestKit
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct ConnectionTests {
    @Test func aChangeWithoutAnAnswerIsNotRepeated() async throws {
        try await withCluster(.martlet) { members, client in
            try await freeze(members[0])
            let late = await failure { try await client.withTimeout(.milliseconds(300)).put("a", "1") }
            #expect(late?.code == .timedOut && late?.isOutcomeUnknown == true)
            #expect(
                await failure { _ = try await client.withTimeout(.milliseconds(300)).get("a") }?.isOutcomeUnknown
                    == false)
            members[0].resume()
            let relay = try await Relay(to: members[0])
            try await withClient(.init(endpoints: [relay.endpoint])) { relayed in
                _ = try await relayed.get("a")
                try await freeze(members[0])
                let put = Task { try await relayed.withTimeout(patience).put("cancelled", "1") }
                try await eventually { relay.hasReceived("cancelled".utf8) }
                put.cancel()
                let cancelled = await failure { _ = try await put.value }
                #expect(cancelled?.code == .cancelled && cancelled?.isOutcomeUnknown == true)
                members[0].resume()
            }
            try await client.put("c", "1")
            #expect(try await client.page(.all, limit: 10).entries.allSatisfy { $0.version == 1 })
        }
    }

    @Test func aChangeThatWasNotSentGoesElsewhere() async throws {
        try await withCluster(.martlet, size: 3, arguments: keepsLeader) { members, direct in
            if try await direct.eachEndpoint[0].client.status().id == direct.status().leader {
                try await direct.eachEndpoint[0].client.moveLeader(to: direct.eachEndpoint[1].client.status().id)
            }
            // One refuses connections, and one accepts them and says nothing.
            try await freeze(members[0])
            try await withClient(.init(endpoints: ["127.0.0.1:1", members[0].endpoint])) { client in
                let error = await failure { try await client.withTimeout(.seconds(1)).put("a", "1") }
                #expect(error?.code == .timedOut && error?.isOutcomeUnknown == false)
            }
            try await withClient(withoutKeepalive(["127.0.0.1:1", members[0].endpoint, members[1].endpoint])) {
                client in
                try await eventually {
                    (try? await client.eachEndpoint[2].client.withTimeout(.seconds(1)).put("b", "")) != nil
                }
                for _ in 0..<6 { try await client.put("a", "1") }
                #expect(try await client.get("a")?.version == 6)
            }
        }
    }

    @Test func callsFailOnceItHasStopped() async throws {
        let metrics = TestMetrics()
        var configuration = EtcdClient.Configuration(endpoints: ["127.0.0.1:1"])
        (configuration.metrics, configuration.timeout) = (metrics, patience)
        let client = try EtcdClient(configuration)
        let (run, waiting) = (Task { await client.run() }, Task { for try await _ in client.mirror(.all) {} })
        try await eventually { try metrics.expectCounter("martlet_client_retries_total").totalValue > 0 }
        run.cancel()
        await run.value
        #expect(await code { try await waiting.value } == .stopped)
        #expect(await code { try await client.put("a", "1") } == .stopped)
        var withToken = EtcdClient.Configuration(endpoints: ["127.0.0.1:1"])
        withToken.credentials = .token("read from a file\n")
        #expect(throws: ClientError.self) { try EtcdClient(withToken) }
        for endpoints in [[], ["ftp://a:1"], ["no port"]] {
            #expect(throws: ClientError.self) { try EtcdClient(.init(endpoints: endpoints)) }
        }
    }

    @Test(arguments: Server.recent) func logsInAgainWhenItsTokenIsRefused(server: Server) async throws {
        guard let etcdctl = Programs.etcdctl("3.5", for: "users") else { return }
        try await withCluster(server) { members, anonymous in
            let ctl = EtcdCtl(path: etcdctl, endpoint: members[0].endpoint)
            var configuration = EtcdClient.Configuration(endpoints: [members[0].endpoint])
            configuration.credentials = .password(user: "root", password: "secret")
            #expect(!"\(configuration)".contains("secret"))
            try await withClient(configuration) { client in
                try await client.put("a", "before")
                for line in ["user add root:secret", "auth enable"] {
                    _ = try await ctl.run(line.split(separator: " ").map(String.init))
                }
                #expect(await code { try await anonymous.put("a", "1") } == .unauthenticated)
                let start = try await client.put("a", "1")
                // That ends all of the user's tokens.
                let change = ["--user=root:secret", "user", "passwd", "root", "--interactive=false"]
                #expect(try await ctl.run(change, input: "secret\n").status == 0)
                let event = try await client.watch("a", from: start).first { _ in true }
                #expect(event?.count == 1)
                #expect(try await ctl.run(change, input: "secret\n").status == 0)
                try await client.put("a", "2")
                #expect(try await client.get("a")?.version == 3)
            }
            configuration.credentials = .password(user: "root", password: "wrong")
            try await withClient(configuration) { client in
                let refusal = await code { try await client.put("a", "3") }
                #expect(refusal == .unauthenticated)
            }
        }
    }

    @Test func verifiesServersAndShowsItsCertificate() async throws {
        let directory = try PackageFiles.temporaryDirectory("tls")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        guard let martlet = Server.martlet.program,
            let authority = try await TestAuthority.make(in: directory, for: "TLS"),
            let stranger = try await TestAuthority.make(in: directory, name: "stranger", for: "TLS")
        else { return }
        let (own, user) = (
            try await authority.issue("server", commonName: "s", key: "P-521"),
            try await authority.issue("user", commonName: "u")
        )
        var options = TestServer.Options(dataDirectory: directory + "/data")
        options.security = TestSecurity(authority: authority.certificate, server: own, client: user)
        let server = try await TestServer.start(martlet, options)
        let good = EtcdClient.TLS(
            trustedAuthoritiesFile: authority.certificate, certificateFile: user.certificate, keyFile: user.key)
        var (untrusted, anonymous, misnamed) = (good, good, good)
        untrusted.trustedAuthoritiesFile = stranger.certificate
        (anonymous.certificateFile, anonymous.keyFile) = (nil, nil)
        misnamed.serverName = "other"
        let named = "https://localhost:\(options.clientPort)"
        let cases = [
            (server.endpoint, good, true), (named, good, true), (named, untrusted, false), (named, anonymous, false),
            ("http://" + server.endpoint, good, false),
        ]
        for (endpoint, tls, works) in cases {
            var configuration = EtcdClient.Configuration(endpoints: [endpoint])
            (configuration.tls, configuration.timeout) = (tls, works ? patience : .seconds(1))
            try await withClient(configuration) { client in
                let revision = try? await client.put("a", "1")
                #expect((revision != nil) == works, "\(endpoint)")
            }
        }
        // A certificate for another name, from the right authority.
        await server.stop()
        options.security?.server = try await authority.issue(
            "elsewhere", commonName: "e", names: ["DNS:other"], key: "ed25519")
        let other = try await TestServer.start(martlet, options)
        for (endpoint, tls, works) in [(other.endpoint, good, false), (named, good, false), (named, misnamed, true)] {
            var configuration = EtcdClient.Configuration(endpoints: [endpoint])
            (configuration.tls, configuration.timeout) = (tls, works ? patience : .seconds(1))
            try await withClient(configuration) { client in
                let revision = try? await client.put("a", "1")
                #expect((revision != nil) == works, "\(endpoint)")
            }
        }
    }
}
