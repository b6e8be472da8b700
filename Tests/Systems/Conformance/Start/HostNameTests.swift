import Foundation
import TestSupport
import Testing

/// Names that Go finds and glibc alone does not. The tool runs with an /etc/hosts and an /etc/resolv.conf of its own.
@Suite(.serialized, .needsOwnProcess) struct HostNameTests {
    /// Expects that `martletctl put` succeeds at the endpoint.
    private func expectPut(
        _ martlet: ServerProgram, _ arguments: [String], hosts: String = "", search: String = "",
        servers: [NameServer.Records] = [.init()]
    ) async throws {
        let directory = try PackageFiles.temporaryDirectory("names")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        var running: [NameServer] = []
        for (number, records) in servers.enumerated() {
            guard let server = try await NameServer.start(records, number: number) else {
                return Skip.test("names that Go finds (may not listen on port 53)")
            }
            running.append(server)
        }
        let settings = running.map { "nameserver \($0.address)\n" }.joined() + "options timeout:30\n" + search
        for (name, text) in ["resolv.conf": settings, "hosts": hosts] {
            try Data(text.utf8).write(to: URL(fileURLWithPath: "\(directory)/\(name)"))
        }
        let script = "for f in resolv.conf hosts; do mount --bind '\(directory)'/$f /etc/$f; done; exec \"$0\" \"$@\""
        let wrapper = ["--mount", "/bin/sh", "-ec", script]
        if try await Subprocess.run("/usr/bin/unshare", wrapper + ["/bin/true"]).status == 0 {
            let tool = [martlet.path + "ctl", "--command-timeout=30s", "--dial-timeout=30s"]
            let result = try await Subprocess.run(
                "/usr/bin/unshare", wrapper + tool + arguments + ["put", "a", "1"], environment: ["NO_PROXY": "*"])
            #expect(result.text == "OK\n", "\(result.errorText)")
        } else {
            Skip.test("names that Go finds (may not mount a file)")
        }
        for server in running { await server.stop() }
    }

    /// Of the name, the first server knows no IPv6 address, one at which nobody listens, or nothing at all.
    @Test(arguments: [[127, 0, 0, 1], [UInt8](repeating: 0, count: 15) + [1], nil] as [[UInt8]?])
    func theSecondServerIsAskedWhenTheFirstFailsForIPv4(known: [UInt8]?) async throws {
        guard let martlet = Programs.martlet(for: "names that Go finds") else { return }
        var (first, second) = (NameServer.Records(), NameServer.Records())
        (first.addresses["db.test"], first.failsForIPv4) = (known, true)
        second.addresses["db.test"] = [127, 0, 0, 1]
        try await withServer(martlet) { server in
            try await expectPut(
                martlet, ["--endpoints=db.test:\(server.options.clientPort)"], servers: [first, second])
        }
    }

    /// Nobody listens at the host of the later domain.
    @Test func aFailureForIPv4LeadsToNoHostOfALaterDomain() async throws {
        guard let martlet = Programs.martlet(for: "names that Go finds") else { return }
        var records = NameServer.Records()
        records.addresses = ["db.a.test": [127, 0, 0, 1], "db.b.test": [127, 0, 0, 9]]
        var first = records
        first.failsForIPv4Of = "db.a.test"
        try await withServer(martlet) { [first, records] server in
            try await expectPut(
                martlet, ["--endpoints=db:\(server.options.clientPort)"], search: "search a.test b.test\n",
                servers: [first, records])
        }
    }

    /// Go's server ends a handshake that announces the dot.
    @Test(arguments: [("db.test.", "db.test"), ("db.test", "db.test.")])
    func aFinalDotCountsNeitherInHostsNorInTLS(host: String, listed: String) async throws {
        let purpose = "a final dot"
        let directory = try PackageFiles.temporaryDirectory("dot")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        guard let martlet = Programs.martlet(for: purpose), let etcd = Programs.etcd35(for: purpose),
            let authority = try await TestAuthority.make(in: directory, for: purpose)
        else { return }
        let pair = try await authority.issue("member", commonName: "member", names: ["DNS:db.test", "IP:127.0.0.1"])
        let security = TestSecurity(authority: authority.certificate, server: pair, client: pair)
        var options = TestServer.Options(dataDirectory: directory + "/data")
        options.security = security
        let server = try await TestServer.start(etcd, options)
        try await expectPut(
            martlet, ["--endpoints=https://\(host):\(options.clientPort)"] + security.clientArguments,
            hosts: "127.0.0.1 \(listed)\n")
        await server.stop()
    }
}
