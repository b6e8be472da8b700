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
                ("put k v --password word", "without --user"),
                ("put k v --discovery-srv-name blue", "without --discovery-srv"),
                ("make-mirror \(member.server.endpoint) --dest-password word", "without --dest-user"),
                ("lock l echo hello --debug world", "the flag --debug"), ("lock l echo --help", "the flag --help"),
                ("lock l echo a -- b", "the -- among"), ("lock -- true", "name is missing"),
            ] {
                let result = try await ctl(line, at: member)
                #expect(result.status == 128 && result.errorText.contains(reason), "\(line): \(result.errorText)")
            }
            #expect(try await member.state().isEmpty)
            #expect(try await ctl("user list", at: member).succeeded() == "")

            let added = try await ctl("user add system:node --no-password --interactive=false", at: member)
            #expect(added.status == 0 && added.errorText.contains("part of the user's name"))
            try await ctl("put k v --password ''", at: member).succeeded()
            try await ctl("put k v", at: member, environment: ["ETCDCTL_PASSWORD": "word"]).succeeded()
            for line in [
                "lock l echo a", "lock l echo a --ttl=5", "lock l --ttl 5 echo a", "lock l --ttl 5 -- echo a",
                "lock -- l echo a",
            ] {
                #expect(try await ctl(line, at: member).succeeded() == "a\n", "\(line)")
            }
            #expect(try await ctl("lock l --help", at: member).succeeded().contains("ETCD_LOCK_KEY"))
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

    @Test func repeatedPeerURLsAddUp() async throws {
        try await RunningMember.with { member in
            let urls: [String] = (1...4).map { _ in "http://127.0.0.1:\(LoopbackPorts.next())" }
            try await member.ctl("member add m --learner --peer-urls \(urls[0]) --peer-urls \(urls[1])").succeeded()
            let added = try #require(try await member.client.members().first { $0.name.isEmpty })
            #expect(Set(added.peerURLs) == Set(urls[..<2]))
            let id: String = String(added.id, radix: 16)
            try await member.ctl("member update \(id) --peer-urls \(urls[2]) --peer-urls \(urls[3])").succeeded()
            let updated = try #require(try await member.client.members().first { $0.name.isEmpty })
            #expect(Set(updated.peerURLs) == Set(urls[2...]))
        }
    }
}
