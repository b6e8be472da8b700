import Foundation
import TestSupport
import Testing

/// Passwords, certificates and keys as scripts hand them over, and a grant that would change nothing.
@Suite(.needsOwnProcess) struct SecretInputTests {
    @Test func aPasswordIsTheWholeFirstLine() async throws {
        try await RunningMember.with { member in
            for input in ["", "\n", " \r\nword\n", "a\0b\n"] {
                #expect(try await member.ctl("user add app --interactive=false", input: input).status != 0)
            }
            #expect(try await member.ctl("user add app:").status != 0)
            try await member.ctl("user add app --interactive=false", input: "\u{FEFF}a long phrase\r\n").succeeded()
            try await member.enableAuthentication()
            for (password, isRight) in [("a", false), ("a long phrase", true)] {
                let arguments = [
                    "--endpoints", member.server.endpoint, "--user", "app:" + password, "user", "get", "app",
                ]
                #expect(try await (Subprocess.run(tool("martletctl"), arguments).status == 0) == isRight)
            }
            #expect(try await member.ctl("--user root:rootword user passwd app --interactive=false").status != 0)
        }
    }

    @Test(arguments: RunningMember.kinds) func aPasswordIsReportedAsUpdatedOnlyIfItLogsIn(kind: String) async throws {
        try await RunningMember.with(kind) { member in
            func change(_ user: String, as login: String) async throws -> Subprocess.Result {
                try await member.ctl("user passwd \(user) --interactive=false --user \(login)", input: "new\n")
            }
            try await member.ctl("user add certified --no-password").succeeded()
            try await member.ctl("user add early:word").succeeded()
            #expect(try await change("early", as: "root:rootword").succeeded() == "Password updated\n")
            try await member.enableAuthentication()
            let refused = try await change("certified", as: "root:rootword")
            #expect(refused.status == 1 && refused.text.isEmpty && refused.errorText.contains("--no-password"))
            for user in ["ann", "root"] {
                let result = try await change(user, as: "root:rootword")
                #expect(try result.succeeded() == "Password updated\n" && result.errorText.isEmpty)
            }
        }
    }

    @Test func aGrantThatWouldNotNarrowNamesTheRevocation() async throws {
        try await RunningMember.with { member in
            for line in ["add r", "grant-permission r read a", "grant-permission r readwrite a --prefix"] {
                try await member.ctl("role " + line).succeeded()
            }
            let refused = try await member.ctl("role grant-permission r read a --prefix")
            let remedy = try #require(refused.errorText.firstMatch(of: /martletctl (role .*)/)).1
            try await member.ctl(String(remedy)).succeeded()
            try await member.ctl("role grant-permission r read a --prefix").succeeded()
        }
    }

    /// The member reads its authority for both ports, and the tool its files for each connection.
    @Test func allFilesMayBePipes() async throws {
        try await withDirectory { directory in
            guard let martlet = Programs.martlet(for: "pipes"),
                let root = try await TestAuthority.make(in: directory, for: "TLS")
            else { return }
            let pair = try await root.issue("server", commonName: "s", names: ["IP:127.0.0.1"])
            let script = """
                cd "$0" && mkfifo ca.pipe key.pipe password.pipe || exit
                cat "$1" > ca.pipe 2>&- &
                echo secret > key.pipe 2>&- &
                echo word > password.pipe 2>&- &
                wait
                """
            async let writers = Subprocess.run("/bin/bash", ["-c", script, directory, root.certificate])
            try await eventually { FileManager.default.fileExists(atPath: directory + "/password.pipe") }
            var options = TestServer.Options(dataDirectory: directory + "/data")
            options.security = TestSecurity(authority: root.certificate, server: pair, client: pair)
            options.arguments = [
                "--trusted-ca-file=\(directory)/ca.pipe", "--initial-root-password-file=\(directory)/password.pipe",
                "--auth-token=jwt,sign-method=HS256,priv-key=\(directory)/key.pipe", "--bcrypt-cost=4",
            ]
            let server = try await TestServer.start(martlet, options)
            try await writers.succeeded()
            let line =
                #""$0" --endpoints="$1" --cacert=<(cat "$2") --cert=<(cat "$3") --key=<(cat "$4") "#
                + "--user=root:word --command-timeout=\(patience.components.seconds)s endpoint health --cluster"
            let operands = [tool("martletctl"), server.endpoint, root.certificate, pair.certificate, pair.key]
            try await Subprocess.run("/bin/bash", ["-c", line] + operands).succeeded()
            await server.stop()
        }
    }
}
