import Foundation
import MartletClient
import TestSupport
import Testing

/// Runs the commands of "When things go wrong" on a cluster of three with TLS and authentication, and looks for the
/// output that the page shows. ``Emergency/cause(_:)`` brings about the trouble of each section.
@Suite(.needsOwnProcess) struct GuideTests {
    private func commands() throws -> [PrintedCommand] {
        // `make kubernetes` runs those, with kube-apiserver.
        try PrintedCommand.all(on: "operating/emergencies.md").filter { $0.section != "Kubernetes' store is full" }
    }

    @Test func theComparisonCanFail() {
        #expect(shows("a 12 kB … c", in: "x\n a 3 B b c") && !shows("a 1", in: "a 1 b") && !shows("a … c", in: "a b"))
    }

    @Test func everyCommandDoesWhatThePageShows() async throws {
        guard let martlet = Programs.martlet(for: "the guide") else { return }
        let commands = try commands()
        try #require(commands.count > 10)
        try await withDirectory { directory in
            guard let authority = try await TestAuthority.make(in: directory, for: "the guide") else { return }
            let security = TestSecurity(
                authority: authority.certificate,
                server: try await authority.issue("member", commonName: "member", days: 90),
                client: try await authority.issue("root", commonName: "root", days: 90))
            let emergency = try Emergency(martlet, directory, security)
            try await emergency.connected(to: emergency.servers) { client in
                for (index, command) in commands.enumerated() {
                    if index == 0 || commands[index - 1].section != command.section {
                        try await emergency.cause(command.section, client)
                    }
                    let (status, output) = try await emergency.run(command.line)
                    // The guide calls the doctor only when something is wrong.
                    #expect(status == (command.line.hasSuffix("doctor") ? 1 : 0), "\(command.line)\n\(output)")
                    for line in command.output { #expect(shows(line, in: output), "\(line)\n\(output)") }
                    if command.line.hasPrefix("grep") { #expect(output.split(separator: "\n").count == 1, "\(output)") }
                }
            }
            let survivor = emergency.servers[0]
            let recovered = try await TestServer.start(survivor.program, survivor.options)
            try await emergency.connected(to: [recovered]) { client in
                let (members, limit) = (try await client.members(), try await client.get("/app/limit"))
                #expect(members.count == 1 && limit?.value == "20")
            }
            await recovered.crash()
        }
    }
}

private final class Emergency {
    private let start = Date()
    private(set) var servers: [TestServer]
    private let directory: String
    private let security: TestSecurity
    /// Those that the page assumes.
    private var variables: [String: String]
    /// The page's examples, and what they are here.
    private var examples: [String: String]
    private var backup: ChildProcess?

    deinit { backup?.signal(.kill) }

    init(_ martlet: ServerProgram, _ directory: String, _ security: TestSecurity) throws {
        (self.directory, self.security) = (directory, security)
        examples = ["/var/log/martlet/audit.log": "-h \(directory)/audit-*"]
        examples["/var/lib/martlet-backup"] = directory + "/backup"
        examples["/var/lib/martlet-restored"] = directory + "/restored"
        examples["/var/lib/martlet/"] = directory + "/m1"
        var options = (1...3).map { number in
            var options = TestServer.Options(dataDirectory: "\(directory)/m\(number)")
            (options.name, options.security) = ("m\(number)", security)
            // Without syncs the doctor finds no slow disk on a busy machine.
            options.arguments = [
                "--audit-log-path=\(directory)/audit-\(number)", "--quota-backend-bytes=4194304", "--unsafe-no-fsync",
                "--bcrypt-cost=4",
            ]
            return options
        }
        let initialMembers = options.map { "\($0.name)=\($0.peerURL)" }.joined(separator: ",")
        for index in options.indices { options[index].initialCluster = initialMembers }
        servers = try options.map { try TestServer(martlet, $0) }
        variables = [
            "ETCDCTL_ENDPOINTS": servers.map { "https://" + $0.endpoint }.joined(separator: ","),
            "ETCDCTL_CACERT": security.authority, "ETCDCTL_CERT": security.client.certificate,
            "ETCDCTL_KEY": security.client.key, "ETCDCTL_USER": "root", "ETCDCTL_PASSWORD": "secret",
        ]
    }

    func connected(to servers: [TestServer], _ body: (EtcdClient) async throws -> Void) async throws {
        var settings = EtcdClient.Configuration(endpoints: servers.map(\.endpoint))
        settings.tls = .init(
            trustedAuthoritiesFile: security.authority, certificateFile: security.client.certificate,
            keyFile: security.client.key)
        let client = try EtcdClient(settings).withTimeout(patience)
        let task = Task { await client.run() }
        defer { task.cancel() }
        try await body(client)
    }

    /// Also checks that the section before has helped.
    func cause(_ section: String, _ client: EtcdClient) async throws {
        switch section {
        case "Something is wrong":
            // Each member lists its own URLs before the others do.
            for (_, member) in client.eachEndpoint {
                try await eventually { try await member.members().allSatisfy { !$0.clientURLs.isEmpty } }
            }
            #expect(try await run("martletctl user add root:secret && martletctl auth enable").status == 0)
            let lost = try #require(try await client.members().first { $0.name == "m3" })
            examples["8e9e05c52164694d"] = String(lost.id, radix: 16)
            await servers[2].stop()
            // The doctor logs in within a command's timeout, so an election after the stop must be over.
            for (_, member) in client.eachEndpoint.prefix(2) {
                try await eventually { (try? await member.page(.all, limit: 1)) != nil }
            }
        case "A member is lost": try FileManager.default.removeItem(atPath: servers[2].options.dataDirectory)
        case "Keys were deleted or overwritten":
            #expect(try await run("martletctl doctor") == (0, "Examined 3 members: no problems.\n"))
            backup = try ChildProcess(
                tool("martletctl"), ["backup", "run", directory + "/backup"], environment: variables,
                outputPath: directory + "/backup.log", errorPath: directory + "/backup.log")
            try await eventually { try await restores(1) }
            for (key, value): (ByteString, ByteString) in [("limit", "10"), ("mode", "quiet"), ("limit", "20")] {
                try await client.put("/app/" + key, value)
            }
            try await client.delete(.prefix("/app/"))
        case "The old values are compacted":
            #expect(try await client.get("/app/mode")?.value == "quiet")
            try await eventually { try await restores(4) }
            backup?.signal(.kill)
            try await client.delete(.prefix("/app/"))
            try await client.compact(before: 7)
        case "Who did it":
            let status = try await run("martletutl snapshot status -w json /var/lib/martlet-restored/member/snap/db")
            let found = try #require(status.output.firstMatch(of: /"revision":(\d+),"totalKey":3,/), "\(status.output)")
            #expect(isByTheClock(try #require(Int64(found.1)), since: start), "\(status.output)")
        case "The store is full":
            let value = ByteString(String(repeating: "x", count: 100_000))
            let error = await #expect(throws: ClientError.self) {
                for number in 0..<1000 { try await client.put("/logs/debug/\(number)", value) }
            }
            #expect(error?.code == .noSpace)
            try await eventually { try await run("martletctl doctor").output.contains("NOSPACE") }
        case "The cluster is slow":
            try await eventually { (try? await client.put("/jobs/queue/0", "")) != nil }
            for number in 0..<30 { try await client.put("/jobs/queue/\(number)", "") }
        case "There is no quorum":
            for server in servers.dropFirst() { await server.crash() }
            try await eventually { try await client.eachEndpoint[0].client.status().leader == nil }
        case "The majority is gone for good": await servers[0].stop()
        default: Issue.record("no trouble is known for the section \(section)")
        }
    }

    private func restores(_ revision: Int) async throws -> Bool {
        let target = "--revision \(revision) --data-dir \(directory)/trial-\(revision)"
        return try await run("martletutl backup restore /var/lib/martlet-backup \(target)").status == 0
    }

    /// Answers questions with yes, and starts a new member with the flags that are printed for it.
    func run(_ line: String) async throws -> (status: Int32, output: String) {
        // As in the operator's shell, it lasts.
        if line.hasPrefix("unset ") { for name in line.split(separator: " ") { variables[String(name)] = nil } }
        let script = line.substituting(examples)
        let child = try ChildProcess(
            "/bin/bash", ["-c", "PATH=\"$0:$PATH\"; { \(script)\n} <<<yes", tool("")],
            environment: variables,
            outputPath: directory + "/output", errorPath: directory + "/output")
        defer { child.signal(.kill) }
        func output() throws -> String { String(decoding: try contents(directory + "/output"), as: UTF8.self) }
        if line.contains("member replace") {
            try await eventually { try output().contains("Waiting") || !child.isRunning }
            var options = servers[2].options
            let flags = try #require(try output().split(separator: "\n").first { $0.hasPrefix("  --name") })
            options.arguments += flags.split(separator: " ").map(String.init)
            servers[2] = try await TestServer.start(servers[2].program, options)
        }
        return (try #require(await child.waitForEnd()).status, try output())
    }
}
