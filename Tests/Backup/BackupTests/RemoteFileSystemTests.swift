import Foundation
import MartletClient
import TestSupport
import Testing

/// The server and the tools under the rules of NFS and SMB. `make kernel` runs them on the real ones.
@Suite(.needsOwnProcess) struct RemoteFileSystemTests {
    private func withRules(_ body: (TestServer, _ directory: String, _ rules: [String: String]) async throws -> Void)
        async throws
    {
        try await withMember { server, path in
            try FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
            guard let rules = try await RemoteFileRules.environment(in: path) else { return }
            try await put("abc", into: server)
            try await body(server, path, rules)
        }
    }

    private func entries(in directory: String, like server: TestServer) async throws -> [KeyValue] {
        var options = server.options
        options.dataDirectory = directory
        let started = try await TestServer.start(server.program, options)
        let page = try await started.everything()
        await started.stop()
        return page.entries
    }

    @Test func aMemberIsDefragmentedWhileItServes() async throws {
        try await withRules { other, path, rules in
            let server = try await TestServer.start(
                other.program, .init(dataDirectory: path + "/m", environment: rules))
            for keys in ["ab", "cd"] {
                try await put(keys, into: server)
                _ = try await server.ctl("defrag")
            }
            let beside = try await utl(["defrag", "--data-dir", path + "/m", "--timeout=50ms"], environment: rules)
            #expect(beside.errorText.contains("in use"))
            let before = try await server.everything()
            await server.stop()
            #expect(try files("db", in: path) == [path + "/m/member/snap/db"])
            #expect(try await entries(in: path + "/m", like: server) == before.entries)
        }
    }

    @Test func theToolsWorkOnADataDirectory() async throws {
        try await withRules { server, path, rules in
            let (before, data) = (try await server.everything(), server.options.dataDirectory)
            await server.stop()
            for line in [
                "hashkv \(data)/member/snap/db", "snapshot status \(data)/member/snap/db", "check \(data)",
                "defrag --data-dir \(data)", "backup --data-dir \(data) --backup-dir \(path)/clone",
                "recover \(data) --yes",
            ] {
                let result = try await shell("martletutl \(line)", environment: rules)
                #expect(result.status == 0, "\(line): \(result.errorText)")
            }
            for directory in [data, path + "/clone"] {
                #expect(try await entries(in: directory, like: server) == before.entries)
            }
        }
    }

    @Test(arguments: [true, false]) func snapshotsAndBackupsRestore(intoExisting: Bool) async throws {
        try await withRules { server, path, rules in
            let backup = try RunningBackup(path + "/b", of: [server.endpoint], environment: rules)
            try await backup.reach(try await put("d", into: server))
            try await eventually(backup.log) { backup.log.contains("verified that") }
            await backup.kill()
            try await shell("martletctl --endpoints \(server.endpoint) snapshot save \(path)/s", environment: rules)
                .succeeded()
            let before = try await server.everything()
            await server.stop()
            let sources = ["snapshot restore \(path)/s", "snapshot restore - <\(path)/s", "backup restore \(path)/b"]
            for (number, source) in sources.enumerated() {
                let target = "\(path)/restored\(number)"
                if intoExisting { try await shell("mkdir \(target)").succeeded() }
                try await shell("martletutl \(source) --data-dir \(target)", environment: rules).succeeded()
                #expect(try await entries(in: target, like: server) == before.entries)
            }
            #expect(try !files("", in: path).contains { $0.contains(".restoring") })
        }
    }

    @Test func bothSnapshotsOutlastAFailedRename() async throws {
        try await withRules { server, path, rules in
            try await shell("echo former >\(path)/s").succeeded()
            let result = try await shell(
                "martletctl --endpoints \(server.endpoint) snapshot save \(path)/s",
                environment: rules.merging([RemoteFileRules.failingRenames: ".part"]) { $1 })
            #expect(result.status != 0 && result.errorText.contains("kept as \(path)/s.part"))
            #expect(try contents(path + "/s") == Data("former\n".utf8))
            try await utl(["snapshot", "restore", path + "/s.part", "--data-dir", path + "/restored"]).succeeded()
        }
    }

    @Test(arguments: [("changes.part", false), ("snapshot.part", false), ("changes.part", true)])
    func aBackupThatCannotBeginExits(part: String, hasRunBefore: Bool) async throws {
        try await withRules { server, path, rules in
            if hasRunBefore {
                let former = try RunningBackup(path + "/b", of: [server.endpoint])
                try await former.reach(try await put("d", into: server))
                await former.kill()
                try await put("e", into: server)
            }
            let backup = try RunningBackup(
                path + "/b", of: [server.endpoint],
                environment: rules.merging([RemoteFileRules.failingRenames: part]) { $1 })
            #expect(await backup.child.waitForEnd()?.status == 1, "\(backup.log)")
            #expect(backup.log.contains("cannot store the first files of the backup in \(path)/b: rename"))
        }
    }
}
