import Foundation
import MartletClient
import TestSupport
import Testing

/// What a backup leaves for a restore when it stops, and when it starts again without its cluster.
@Suite(.needsOwnProcess) struct StoppedBackupTests {
    private func stop(_ backup: RunningBackup) async {
        backup.child.signal(.terminate)
        #expect(await backup.child.waitForEnd()?.status == 0)
    }

    private func expectRefusal(_ reason: String, in path: String) async throws {
        let result = try await utl(["backup", "restore", path, "--data-dir", "\(path)-\(UUID())"])
        #expect(result.status == 1 && result.errorText.contains(reason), "\(result.errorText)")
    }

    /// The last files are lost: those of a put, or the mark file that alone shows that a user was deleted.
    @Test(arguments: [false, true], [false, true])
    func aRestartHidesNoLostFile(deletesUser: Bool, isRemote: Bool) async throws {
        let reason = deletesUser ? "may be outdated" : "up to revision 3 are missing"
        try await withMember { server, local in
            let store = isRemote ? local + "-copy" : nil
            let path = store ?? local
            _ = try await server.ctl("user add ann --no-password")
            var backup = try RunningBackup(local, of: [server.endpoint], to: store)
            try await backup.claim(try await put(deletesUser ? "ab" : "a", into: server), remotely: isRemote)
            let kept = Set(try FileManager.default.subpathsOfDirectory(atPath: local))
            if deletesUser {
                // A directory in the place of its file keeps the snapshot from being written.
                try await eventually { try await backup.metric("verified_age_seconds").isFinite }
                try await shell("mkdir -p \(local)/snapshot.part/x").succeeded()
                _ = try await server.ctl("user delete ann")
                try await eventually(backup.log) { backup.log.contains("snapshot.part") }
            } else {
                try await backup.claim(try await put("b", into: server), remotely: isRemote)
            }
            await stop(backup)
            await server.crash()
            try? FileManager.default.removeItem(atPath: local + "/snapshot.part")
            for directory in Set([local, path]) {
                for file in try files("changes-", in: directory) + files("mark-", in: directory)
                where !kept.contains(String(file.dropFirst(directory.count + 1))) {
                    try FileManager.default.removeItem(atPath: file)
                }
            }
            try await expectRefusal(reason, in: path)

            backup = try RunningBackup(local, of: [server.endpoint], to: store)
            try await eventually(backup.log) { backup.log.contains("trying again") }
            await stop(backup)
            try await expectRefusal(reason, in: path)

            server = try await TestServer.start(server.program, server.options)
            backup = try RunningBackup(local, of: [server.endpoint], to: store)
            try await backup.claim(3, remotely: isRemote)
            await stop(backup)
            let restored = try await withRestored(path, on: server.program) {
                try await $0.ctl("get a z --keys-only") + $0.ctl("user list")
            }
            #expect(restored.split(separator: "\n") == ["a", "b"] + (deletesUser ? [] : ["ann"]))
        }
    }

    @Test func aRejectedLoginShowsThatTheUsersHaveChanged() async throws {
        try await withMember(arguments: ["--bcrypt-cost=4"]) { server, path in
            for line in ["user add root:a", "user add backup:b", "auth enable"] { _ = try await server.ctl(line) }
            _ = try await server.ctl("--user=root:a user grant-role backup root")
            let backup = try RunningBackup(path + "-local", of: [server.endpoint], ["--user=backup:b"], to: path)
            try await backup.claim(1, remotely: true)
            for line in ["user delete backup", "put k v"] { _ = try await server.ctl("--user=root:a \(line)") }
            #expect(await backup.child.waitForEnd()?.status != 0)
            for location in [path + "-local", path] { try await expectRefusal("may be outdated", in: location) }
        }
    }
}
