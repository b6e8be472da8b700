import Foundation
import TestSupport
import Testing

/// Runs the commands of "Rescue a lone member" as the manual prints them.
@Suite(.needsOwnProcess) struct FullDiskRescueTests {
    private func commands() throws -> [String] {
        let page: String = try String(contentsOfFile: PackageFiles.root + "/docs/operating/space.md", encoding: .utf8)
        return page.split(separator: "\n").drop { $0 != "### Rescue a lone member" }.dropFirst()
            .prefix { !$0.hasPrefix("#") }.compactMap { $0.wholeMatch(of: /\s*\$ (.*)/).map { String($0.1) } }
    }

    /// With the log on another disk no reserve helps the database file, which then lacks the put.
    @Test(arguments: [true, false]) func theSnapshotLacksNothing(isLogApart: Bool) async throws {
        guard let martlet = Programs.martlet(for: "a full file system") else { return }
        let commands: [String] = try commands()
        try #require(commands.count == 2)
        let tools: String = URL(fileURLWithPath: CommandLine.arguments[0]).deletingLastPathComponent().path
        let spare: String = try PackageFiles.temporaryDirectory("spare")
        defer { try? FileManager.default.removeItem(atPath: spare) }
        try await SmallFileSystem.with(for: "a full file system") { disk in
            var options: TestServer.Options = TestServer.Options(dataDirectory: disk.directory + "/martlet")
            if isLogApart { options.arguments = ["--wal-dir", spare + "/wal"] }
            let environment: String = "cd \(spare); PATH=\(tools):$PATH; export ETCDCTL_ENDPOINTS=127.0.0.1:"
            @discardableResult func run(_ line: String, status: Int32 = 0) async throws -> String {
                let line: String = line.replacing("/var/lib", with: disk.directory).replacing("/mnt/spare", with: spare)
                let result: Subprocess.Result = try await Subprocess.run(
                    "/bin/sh", ["-c", "\(environment)\(options.clientPort); \(line)"])
                #expect(result.status == status, "\(line)\n\(result.errorText)")
                return result.text + result.errorText
            }

            let full: TestServer = try await TestServer.start(martlet, options)
            try disk.fill()
            try await run(
                "yes | head -c 1000000 | martletctl --command-timeout=\(patience.components.seconds)s put large")
            if isLogApart {
                let refusal: String = try await run("martletctl snapshot save old.db", status: 5)
                #expect(refusal.contains("lacks the newest changes"), "\(refusal)")
                #expect(!FileManager.default.fileExists(atPath: spare + "/old.db"))
            }
            await full.stop()
            try await run(commands[0])
            options.dataDirectory = spare + "/martlet"
            let moved: TestServer = try await TestServer.start(martlet, options)
            try await run(commands[1])
            await moved.stop()
            let status: String = try await run("martletutl snapshot status backup.db -w fields")
            #expect(status.contains("\"Revision\" : 2\n"), "\(status)")
        }
    }
}
