import Base
import Foundation
import MartletClient
import TestSupport
import Testing

/// Empty words among the operands, and flags that contradict each other.
@Suite(.needsOwnProcess) struct IgnoredWordTests {
    /// Runs `martletctl` with the words of `line`, in which `''` is an empty word.
    private func ctl(_ line: String, at member: RunningMember, environment: [String: String] = [:]) async throws
        -> Subprocess.Result
    {
        let words: [String] = line.components(separatedBy: " ").map { $0 == "''" ? "" : $0 }
        return try await EtcdCtl(path: tool("martletctl"), endpoint: member.server.endpoint)
            .run(words, environment: environment)
    }

    @Test func onlyEmptyWordsMayFollowAValue() async throws {
        try await RunningMember.with { member in
            for line in ["put k former ''", "put k former '' '' --prev-kv", "put empty '' ''"] {
                try await ctl(line, at: member).succeeded()
            }
            for line in ["put k down for maintenance", "put k '' new", "put k new '' more", "get k '' z"] {
                #expect(try await ctl(line, at: member).status == 128, "\(line)")
            }
            #expect(try await ctl("get k l ''", at: member).succeeded() == "k\nformer\n")
            #expect(try await member.client.get("empty")?.value == "")
        }
    }

    @Test func anEmptyKeyHidesNoOperandOfAPermission() async throws {
        try await RunningMember.with { member in
            try await ctl("role add r", at: member).succeeded()
            for keys in ["'' /app/ --prefix", "'' /app/ --from-key", "'' m", "'' '' m", "a b c"] {
                #expect(try await ctl("role grant-permission r readwrite \(keys)", at: member).status == 128, "\(keys)")
            }
            #expect(try await member.json("role get r")["perm"] == nil)

            for keys in ["'' --prefix", "a b ''", "c ''", "''"] {
                try await ctl("role grant-permission r read \(keys)", at: member).succeeded()
            }
            for keys in ["'' /app/ --prefix", "'' m", "a b c"] {
                #expect(try await ctl("role revoke-permission r \(keys)", at: member).status != 0, "\(keys)")
            }
            for keys in ["'' --prefix", "a b ''", "c ''", "''"] {
                try await ctl("role revoke-permission r \(keys)", at: member).succeeded()
            }
            #expect(try await member.json("role get r")["perm"] == nil)
        }
    }

    @Test func aFlagThatAnotherWouldOverrideIsRefused() async throws {
        try await RunningMember.with { member in
            for (line, reason) in [
                ("user add app --no-password --new-user-password word", "not both"),
                ("tenant add app --prefix /app/ --no-password --new-user-password word", "not both"),
                ("defrag --cluster --data-dir \(member.server.options.dataDirectory)-absent", "not both"),
                ("put k v --user app:word --auth-jwt-token token", "--user has no effect"),
                // The name is no domain, so no query could leave for it.
                ("put k v --discovery-srv ..", "--endpoints has no effect"),
            ] {
                let result = try await ctl(line, at: member)
                #expect(result.status == 128 && result.errorText.contains(reason), "\(line): \(result.errorText)")
            }
            #expect(try await member.state().isEmpty)
            #expect(try await ctl("user list", at: member).succeeded() == "")

            try await ctl("user add system:node --no-password --interactive=false", at: member).succeeded()
            try await ctl("put k v --user '' --auth-jwt-token ''", at: member).succeeded()
            try await ctl("put k v --auth-jwt-token token", at: member, environment: ["ETCDCTL_USER": "app:word"])
                .succeeded()
        }
    }

    @Test func aSnapshotIsCheckedWithoutALog() async throws {
        try await RunningMember.with { member in
            try await withDirectory { directory in
                let file: String = directory + "/backup.db"
                try await member.ctl("snapshot save \(file)").succeeded()
                try await Subprocess.run(tool("martletutl"), ["check", file]).succeeded()
                let result = try await Subprocess.run(tool("martletutl"), ["check", file, "--wal-dir", directory])
                #expect(result.status == 128 && result.errorText.contains("--wal-dir"))
            }
        }
    }
}
