import Foundation
import MartletClient
import MartletStreams
import TestSupport
import Testing

/// Snapshots in pipes and in packed files, and single keys from a backup.
@Suite(.needsOwnProcess) struct SnapshotPipeTests {
    @Test func aSnapshotPassesPipesAndPackings() async throws {
        guard has("age", "zstd") else { return }
        try await withMember { server, path in
            try await put("abc", into: server)
            let key = try await newKey(at: path + ".key")
            let backup = try RunningBackup(path, of: [server.endpoint])
            try await backup.reach(4)
            let file = try #require(try files("snapshot-", in: path).first)
            let save = "martletctl --endpoints \(server.endpoint) snapshot save -"
            func restore(_ source: String, from input: String = "true") async throws -> Subprocess.Result {
                let target = "\(path).\(UUID())"
                let result = try await shell(
                    "\(input) | martletutl snapshot restore \(source) --identity \(key.file) --data-dir \(target) "
                        + "--bump-revision 0 && martletutl snapshot status \(target)/member/snap/db -w json")
                #expect(FileManager.default.fileExists(atPath: target) == result.text.contains(#""revision":4"#))
                return result
            }
            for filter in ["cat", "gzip", "zstd", "zstd | age -r \(key.recipient)"] {
                try await restore("-", from: "\(save) | \(filter)").succeeded()
                let cut = try await restore("-", from: "\(save) | \(filter) | head -c -9")
                #expect(cut.status == 1 && cut.errorText.contains("cut short"), "\(filter): \(cut.errorText)")
            }
            for source in [file, "<(\(save))"] { try await restore(source).succeeded() }
            #expect(try await restore("-").errorText.contains("standard input is empty"))
            #expect(try await restore("-", from: "\(save) | tr a b").errorText.contains("expected sha256"))
            #expect(try await utl(["snapshot", "status", file]).errorText.contains("zstd -d"))
        }
    }

    @Test func keysAreReadFromABackupAndPutBack() async throws {
        try await withMember { server, path in
            let backup = try RunningBackup(path, of: [server.endpoint])
            try await backup.reach(1)
            let lease = try await server.ctl("lease grant 900").split(separator: " ")[1]
            for line in ["/a/1 one", "/a/2 two", "/a/3 three", "/a/4 four --lease=\(lease)", "/b other"] {
                _ = try await server.ctl("put \(line)")
            }
            try await backup.reach(6)
            for line in ["del /a/1", "put /a/2 wrong", "put /a/5 new", "lease revoke \(lease)", "compaction 10"] {
                _ = try await server.ctl(line)
            }
            try await backup.reach(10)
            func get(_ flags: String) async throws -> Subprocess.Result {
                try await shell("martletctl --endpoints \(server.endpoint) backup get \(path) \(flags)")
            }
            #expect(try await get("/a/1 --revision 6").succeeded() == "/a/1\none\n")
            #expect(try await get("/a/ --prefix").succeeded() == server.ctl("get /a/ --prefix"))
            #expect(try await get("/a/3 /b --revision 6 --print-value-only").succeeded() == "three\nfour\n")
            let refused = try await get("/a/ --prefix --revision 6 --put-back <<<no")
            #expect(refused.status == 1 && refused.text.contains("restore  /a/2 (over its present value)"))
            #expect(try await server.everything().revision == 10)
            let done = try await get("/a/ --prefix --revision 6 --put-back <<<yes")
            #expect(done.status == 0 && done.text.contains("/a/4 (its lease has ended"))
            #expect(try await server.ctl("get /a/ --prefix --print-value-only") == "one\ntwo\nthree\nnew\n")
        }
    }

    @Test func aPasswordIsReadAsEtcdctlReadsIt() async throws {
        try await withMember(arguments: ["--bcrypt-cost=4"]) { server, _ in
            for line in ["put k v", "user add root:secret", "auth enable"] { _ = try await server.ctl(line) }
            let result = try await shell(
                "printf ' secret \\r\\n' | martletctl --endpoints \(server.endpoint) --user root get k")
            #expect(try result.succeeded() == "k\nv\n" && result.errorText.hasPrefix("Password: "))
        }
    }
}
