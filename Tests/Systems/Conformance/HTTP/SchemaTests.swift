import Base
import Foundation
import TestSupport
import Testing

/// Schemathesis makes requests of the gateway's description, right ones and wrong ones. None may end the server or be
/// answered with a server error, and all answers must be as `/openapi.json` describes them.
/// `Tests/Systems/Clients/schemathesis.toml` says what is checked.
@Suite(.serialized, .needsOwnProcess) struct SchemaTests {
    private static let isSoak = ProcessInfo.processInfo.environment["MARTLET_SOAK"] != nil

    /// The usual form takes each field's limits, always the same; the long one adds random requests and sequences.
    private static var amount: [String] {
        guard isSoak else { return ["--phases", "coverage", "--seed", "1"] }
        return ["--max-examples", "100", "--seed", String(newSeed(for: "requests from the schema"))]
    }

    @Test(arguments: isSoak ? [false, true] : [false]) func answersAreAsDescribed(withUsers: Bool) async throws {
        guard let martlet = Programs.martlet(for: "Schemathesis"),
            let python = try await PythonClientTests.python(with: "schemathesis")
        else { return }
        // Passwords that are hashed at the lowest cost, as many are set.
        try await withServer(martlet, arguments: ["--bcrypt-cost=4"]) { server in
            var options = Self.amount + ["--request-timeout", "\(patience.components.seconds)"]
            if withUsers {
                let token = try await Self.enableUsers(server.options.clientPort)
                options += [
                    "--header", "Authorization: \(token)", "--generation-with-security-parameters", "false",
                    "--exclude-path", "/v3/auth/disable",
                ]
            }
            var environment = PythonClientTests.environment(for: "schemathesis")
            environment["HYPOTHESIS_STORAGE_DIRECTORY"] = "\(PackageFiles.root)/.build/hypothesis"
            let result = try await Subprocess.run(
                python,
                [
                    "\(PackageFiles.root)/.build/peers/schemathesis/bin/schemathesis", "--config-file",
                    "\(PackageFiles.root)/Tests/Systems/Clients/schemathesis.toml", "run", "--no-color",
                    "http://\(server.endpoint)/openapi.json",
                ] + options,
                environment: environment, timeout: Self.isSoak ? .seconds(3_600) : patience * 5)
            #expect(result.status == 0 && server.isRunning, "\(options) \(result.text)\(result.errorText)")
            // The control: there were requests.
            let count = result.text.firstMatch(of: /(\d+) generated/).flatMap { Int($0.output.1) } ?? 0
            #expect(count > 1_000)
        }
    }

    /// - Returns: the token of the user `root`.
    private static func enableUsers(_ port: Int) async throws -> String {
        func ask(_ path: String, _ body: String) async throws -> JSON {
            let answer = try await RawHTTP.ask("POST", "/v3/auth/\(path)", port: port, body: Array(body.utf8))
            return try JSON.parse(try #require(answer).body.utf8)
        }
        _ = try await ask("user/add", #"{"name":"root","password":"secret"}"#)
        _ = try await ask("user/grant", #"{"user":"root","role":"root"}"#)
        _ = try await ask("enable", "{}")
        return try #require(try await ask("authenticate", #"{"name":"root","password":"secret"}"#)["token"]?.string)
    }
}
