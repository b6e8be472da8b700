import Foundation
import MartletClient
import TestSupport
import Testing

@Suite(.needsOwnProcess) struct LateAuthenticationTests {
    /// Without a token the server judges the client by its certificate, which names no user.
    @Test func aClientWithAPasswordLogsInWhenItsCertificateIsDenied() async throws {
        let directory = try PackageFiles.temporaryDirectory("late")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        guard let martlet = Programs.martlet(for: "late authentication"),
            let authority = try await TestAuthority.make(in: directory, for: "late authentication")
        else { return }
        let pair = try await authority.issue("member", commonName: "nobody", names: ["IP:127.0.0.1"])
        var options = TestServer.Options(dataDirectory: directory + "/member")
        options.security = TestSecurity(authority: authority.certificate, server: pair, client: pair)
        let member = try await TestServer.start(martlet, options)
        let endpoint = "https://127.0.0.1:\(options.clientPort)"
        var configuration = EtcdClient.Configuration(endpoints: [endpoint])
        configuration.tls = EtcdClient.TLS(
            trustedAuthoritiesFile: authority.certificate, certificateFile: pair.certificate, keyFile: pair.key)
        configuration.credentials = .password(user: "root", password: "secret")
        do {
            try await EtcdClient.withClient(configuration) { client in
                let patient = client.withTimeout(patience)
                try await patient.put("k", "before")
                let tool = ["--endpoints=\(endpoint)", "--cacert=\(authority.certificate)", "--command-timeout=60s"]
                let login = ["--cert=\(pair.certificate)", "--key=\(pair.key)"]
                for command in ["user add root:secret", "auth enable"] {
                    let words = command.split(separator: " ").map(String.init)
                    let result = try await Subprocess.run(martlet.path + "ctl", tool + login + words)
                    #expect(result.status == 0, "\(result.errorText)")
                }
                try await patient.put("k", "after")
            }
        } catch {
            Issue.record(error)
        }
        await member.stop()
    }
}
