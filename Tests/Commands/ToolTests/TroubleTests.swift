import Foundation
import MartletClient
import TestSupport
import Testing

/// `martletctl` where the cluster is not healthy, or not plain.
@Suite(.needsOwnProcess) struct TroubleTests {
    /// Runs `martletctl` until a handshake has had its outcome. The program reports a refusal only at its timeout, so
    /// that begins short, and grows only if the program had nothing but the timeout to report.
    private func runThroughHandshake(_ arguments: [String]) async throws -> Subprocess.Result {
        var seconds = 2
        while true {
            let result = try await Subprocess.run(tool("martletctl"), ["--command-timeout=\(seconds)s"] + arguments)
            seconds *= 2
            let wasCutShort = result.errorText.contains("last error: context deadline exceeded")
            if !wasCutShort || .seconds(seconds) > patience { return result }
        }
    }

    @Test(arguments: ["P-521", "ed25519"]) func trustsWhatGoTrusts(key: String) async throws {
        try await withDirectory { directory in
            guard let martlet = Programs.martlet(for: "TLS"),
                let root = try await TestAuthority.make(in: directory, for: "TLS"),
                let stranger = try await TestAuthority.make(in: directory, name: "stranger", for: "TLS")
            else { return }
            let middle = try await root.intermediate("middle")
            let own = try await middle.issue("server", commonName: "s", names: ["IP:127.0.0.1"], key: key)
            let user = try await root.issue("user", commonName: "u")
            var options = TestServer.Options(dataDirectory: directory + "/data")
            options.security = TestSecurity(authority: root.certificate, server: own, client: user)
            let server = try await TestServer.start(martlet, options)
            let cases = [
                (root.certificate, "127.0.0.1", ""), (middle.certificate, "127.0.0.1", ""),
                (own.certificate, "127.0.0.1", ""), (stranger.certificate, "127.0.0.1", "x509: "),
                (root.certificate, "localhost", "x509: "),
            ]
            for (trusted, host, error) in cases {
                let arguments: [String] = [
                    "--endpoints", "https://\(host):\(options.clientPort)/v3", "--cacert", trusted, "--cert",
                    user.certificate, "--key", user.key, "put", "a", "1",
                ]
                let patient: [String] = arguments + ["--command-timeout=\(patience.components.seconds)s"]
                let result =
                    try await error.isEmpty
                    ? Subprocess.run(tool("martletctl"), patient) : runThroughHandshake(arguments)
                #expect(error.isEmpty ? result.status == 0 : result.errorText.contains(error), "\(result.errorText)")
            }
            // In TLS 1.3 a member refuses a client only after the client's handshake has ended.
            let foreign = try await stranger.issue("foreign", commonName: "u")
            for (shown, error) in [
                ([], "remote error: tls: certificate required"),
                (["--cert", foreign.certificate, "--key", foreign.key], "remote error: tls: unknown certificate"),
            ] {
                let result = try await runThroughHandshake(
                    ["--endpoints", "https://127.0.0.1:\(options.clientPort)", "--cacert", root.certificate] + shown
                        + ["get", "a"])
                #expect(result.errorText.contains(error), "\(result.errorText)")
                #expect(result.errorText.contains("--cert and --key"), "\(result.errorText)")
            }
            await server.stop()
        }
    }

    /// As under `nohup`.
    @Test(arguments: ["put key", "txn", "--user name get key"])
    func anInputThatCannotBeReadIsAnError(line: String) async throws {
        let script = "exec \"$0\" --endpoints 127.0.0.1:1 \(line) 0>/dev/null"
        let result = try await Subprocess.run("/bin/sh", ["-c", script, tool("martletctl")])
        let error = result.errorText.trimmingPrefix("Password: \n")
        #expect(!result.signalled && result.status != 0 && error.hasPrefix("Error: "), "\(error)")
    }

    /// Each of these inputs has an empty line too many, which moves requests into another part or out of all.
    @Test(arguments: [
        "value(\"k\") = \"me\"\n\n\ndel k\n\nget k\n\n", "value(\"k\") = \"me\"\n\nget k\n\ndel k\n\nget k",
        "value(\"k\") = \"me\"\r\n\r\n\r\ndel k\r\n\r\n \r\n\r\nget k\r\n\r\n",
    ])
    func textBehindATransactionIsRefused(input: String) async throws {
        try await RunningMember.with { member in
            try await member.client.put("k", "other")
            let result = try await member.ctl("txn", input: input)
            #expect(result.status != 0 && result.errorText.contains("follows the third part"), "\(result.errorText)")
            #expect(try await member.client.get("k") != nil)
        }
    }

    @Test func eachLineOfATransactionHasItsOwnOperandsAndFlags() async throws {
        try await RunningMember.with { member in
            let input = "\nput a 1\nput ab 2\nput -- -c -3\nput d 4\nget a --prefix\nget a\nget d\nget -- -c\n\n\n"
            let lines = try await member.ctl("txn", input: input).succeeded().split(separator: "\n")
            #expect(lines.dropFirst(5) == ["a", "1", "ab", "2", "a", "1", "d", "4", "-c", "-3"])
        }
    }

    /// The tool's parent may close the pipe only when it has the result.
    @Test func aTransactionMayBeFollowedByBlankLinesAndAnOpenPipe() async throws {
        try await RunningMember.with { member in
            let script = #"coproc "$0" --endpoints "$1" txn; printf '\nput k v\n\n\n \n\n' >&${COPROC[1]}; wait $!"#
            try await Subprocess.run("/bin/bash", ["-c", script, tool("martletctl"), member.server.endpoint])
                .succeeded()
            #expect(try await member.client.get("k")?.value == "v")
        }
    }

    /// Martlet's alarm ends without a defragmentation, and a full disk gives the same error.
    @Test func saysWhatHelpsAgainstAFullStore() async throws {
        try await RunningMember.with(arguments: ["--quota-backend-bytes=65536"]) { member in
            let error = try await member.ctl("put a", input: String(repeating: "x", count: 100_000)).errorText
            #expect(error.contains("database space exceeded") && error.contains("etcd also needs `defrag`"), "\(error)")
            #expect(error.contains("disk is full"))
        }
    }

    @Test func defragmentsAMemberWithoutALeader() async throws {
        guard let martlet = Programs.martlet(for: "defrag") else { return }
        try await withDirectory { directory in
            let server = try await TestServer.start(martlet, .init(dataDirectory: directory + "/data"))
            let ctl = EtcdCtl(path: tool("martletctl"), endpoint: server.endpoint)
            let absent = TestServer.Options(dataDirectory: directory + "/absent")
            try await ctl.run(["member", "add", "absent", "--peer-urls", absent.peerURL]).succeeded()
            try await eventually { try await ctl.run(["endpoint", "status"]).succeeded().contains(", false, false,") }
            try await ctl.run(["defrag"]).succeeded()
            await server.crash()
        }
    }

    @Test func theMirrorWaitsForItsDestination() async throws {
        guard let martlet = Programs.martlet(for: "make-mirror") else { return }
        try await withDirectory { directory in
            let source = try await TestServer.start(martlet, .init(dataDirectory: directory + "/source"))
            let options = TestServer.Options(dataDirectory: directory + "/target")
            let (path, address) = (tool("martletctl"), "127.0.0.1:\(options.clientPort)")
            try await EtcdCtl(path: path, endpoint: source.endpoint).run(["put", "a", "copied"]).succeeded()
            let mirror = try ChildProcess(
                path, ["--endpoints", source.endpoint, "--command-timeout", "2s", "make-mirror", address],
                outputPath: directory + "/log", errorPath: directory + "/log")
            defer { mirror.signal(.kill) }
            try await eventually {
                String(decoding: try contents(directory + "/log"), as: UTF8.self).contains(
                    "waiting for the destination")
            }
            // Longer than a command's timeout.
            try await Task.sleep(for: .seconds(4))
            let target = try await TestServer.start(martlet, options)
            let ctl = EtcdCtl(path: path, endpoint: target.endpoint)
            try await eventually { try await ctl.run(["get", "a"]).succeeded().contains("copied") }
            for server in [source, target] { await server.crash() }
        }
    }
}
