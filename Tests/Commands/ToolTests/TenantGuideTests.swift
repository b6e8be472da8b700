import Foundation
import MartletClient
import TestSupport
import Testing

/// Runs the commands of the manual's page on tenants as they are printed, and looks for the output that it shows.
@Suite(.needsOwnProcess) struct TenantGuideTests {
    private static let root = "--user root:rootword"

    @Test func everyCommandDoesWhatThePageShows() async throws {
        let commands = try PrintedCommand.all(on: "operating/tenants.md")
        try #require(commands.count >= 8)
        try await RunningMember.with(arguments: ["--auto-compaction-retention=24h"]) { member in
            try await member.enableAuthentication()
            try await withDirectory { directory in
                for name in ["ci", "root"] {
                    try Data("secret\n".utf8).write(to: URL(fileURLWithPath: "\(directory)/\(name).password"))
                }
                for (index, command) in commands.enumerated() {
                    if command.section == "Put it back", commands[index - 1].section != command.section {
                        try await backUpAndDamage(member, in: directory)
                    }
                    let result = try await Subprocess.run(
                        "/bin/bash",
                        ["-c", "cd \"$1\"; PATH=\"$0:$PATH\"; { \(command.line)\n} <<<yes 2>&1", tool(""), directory],
                        environment: [
                            "ETCDCTL_ENDPOINTS": member.server.endpoint, "ETCDCTL_USER": "root",
                            "ETCDCTL_PASSWORD": "rootword", "XDG_STATE_HOME": directory,
                        ])
                    #expect(result.status == 0, "\(command.line)\n\(result.text)")
                    for line in command.output { #expect(shows(line, in: result.text), "\(line)\n\(result.text)") }
                }
                #expect(FileManager.default.fileExists(atPath: directory + "/ci.data/member/snap/db"))
            }
        }
    }

    /// Backs up revision 4, which the page goes back to, and then changes the tenant's keys.
    private func backUpAndDamage(_ member: RunningMember, in directory: String) async throws {
        _ = try await member.backUp(to: directory, flags: Self.root)
        for line in ["put /ci/jobs/1 broken", "put /ci/jobs/2 later"] {
            try await member.ctl("\(line) \(Self.root)").succeeded()
        }
    }
}
