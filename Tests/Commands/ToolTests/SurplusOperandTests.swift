import Foundation
import TestSupport
import Testing

/// Gives every command of both tools one operand more than it uses. A new command fails here until a table lists it.
@Suite(.needsOwnProcess) struct SurplusOperandTests {
    /// The commands of each tool by the most operands that they use, with the flags that their parser requires.
    private static let commands: [String: [Int: [String]]] = [
        "martletctl": [
            0: [
                "alarm disarm", "alarm list", "auth disable", "auth enable", "auth status", "check datascale",
                "check perf", "defrag", "doctor", "downgrade cancel", "endpoint hashkv", "endpoint health",
                "endpoint status", "kubernetes prepare --data-dir=d", "kubernetes shrink", "lease list", "member list",
                "options", "role list", "tenant list", "top", "txn", "user list", "version", "watch --interactive",
            ],
            1: [
                "backup list", "backup prune", "backup run", "compaction", "completion", "downgrade enable",
                "downgrade validate", "du", "history", "lease grant", "lease keep-alive", "lease revoke",
                "lease timetolive", "ls", "make-mirror", "member add", "member promote", "member remove",
                "member replace", "member update", "move-leader", "role add", "role delete", "role get",
                "snapshot restore", "snapshot save", "snapshot status", "tenant add", "tenant get", "tenant remove",
                "tenant update", "undo", "user add", "user delete", "user get", "user passwd", "elect --listen",
                "get --prefix", "del --from-key", "watch --prefix", "put --ignore-value",
            ],
            2: ["del", "elect", "get", "put", "user grant-role", "user revoke-role", "watch"],
            3: ["backup get", "role revoke-permission"],
            4: ["role grant-permission"],
        ],
        "martletutl": [
            0: [
                "backup copy --data-dir=d --backup-dir=b", "defrag --data-dir=d",
                "migrate --data-dir=d --target-version=3.6", "version",
            ],
            1: [
                "backup list", "backup restore", "check", "completion", "hashkv", "snapshot restore", "snapshot status",
            ],
            2: ["salvage"],
        ],
    ]

    /// The commands that use any number of operands: a program with its arguments, directories, or a command's name.
    private static let unlimited: [String: Set<String>] = [
        "martletctl": ["lock", "kubernetes run", "help"], "martletutl": ["recover", "help"],
    ]

    /// Returns the commands of a tool that have no subcommands, from its script for completion.
    private func leaves(of program: String) async throws -> Set<String> {
        let script: String = try await Subprocess.run(tool(program), ["completion", "bash"]).succeeded()
        let all: [String] = script.split(separator: "\n").compactMap { line in
            line.wholeMatch(of: /_martlet[cu]tl_(\S+)\(\) \{/).map { String($0.1).replacing("_", with: " ") }
        }
        return Set(all.filter { command in !all.contains { $0.hasPrefix(command + " ") } })
    }

    @Test(arguments: ["martletctl", "martletutl"]) func everyCommandIsListed(program: String) async throws {
        let lines: [String] = try #require(Self.commands[program]).values.flatMap(\.self)
        let listed: Set<String> = Set(lines.map { $0.components(separatedBy: " --")[0] })
        let found: Set<String> = try await leaves(of: program)
        #expect(found.contains("snapshot restore"))
        #expect(found.subtracting(listed) == Self.unlimited[program])
    }

    @Test(arguments: ["martletctl", "martletutl"]) func oneOperandMoreIsRefused(program: String) async throws {
        try await RunningMember.with { member in
            try await withDirectory { directory in
                // Each operand is the member's address, so that a command that fails this test contacts nobody else.
                let address: String = member.server.endpoint
                for (count, lines) in try #require(Self.commands[program]) {
                    for line in lines {
                        let words: [String] =
                            line.components(separatedBy: " ") + [String](repeating: address, count: count + 1)
                        let result = try await Subprocess.run(
                            "/usr/bin/env", ["-C", directory, tool(program)] + words,
                            environment: ["ETCDCTL_ENDPOINTS": address])
                        let isForTheCount: Bool = result.errorText.contains(/too many arguments|Unexpected argument/)
                        #expect(result.status != 0 && isForTheCount, "\(line): \(result.errorText)")
                    }
                }
                #expect(try names(in: directory).isEmpty)
            }
            #expect(try await member.state().isEmpty)
        }
    }
}
