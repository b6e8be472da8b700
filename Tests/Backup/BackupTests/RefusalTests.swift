import Foundation
import MartletBackupFormat
import MartletBackupStores
import MartletClient
import TestSupport
import Testing

/// The programs in doubt, and the commands that they and the manual print.
@Suite(.needsOwnProcess) struct RefusalTests {
    private func stop(_ backup: RunningBackup) async {
        backup.child.signal(.terminate)
        #expect(await backup.child.waitForEnd()?.status == 0)
    }

    @Test func aDeletedUserComesBackOnlyWithThePrintedCommand() async throws {
        try await withMember { server, path in
            _ = try await server.ctl("user add gone --no-password")
            let backup = try RunningBackup(path, of: [server.endpoint])
            try await eventually { try await backup.metric("verified_age_seconds") < 60 }
            try await shell("mkdir -p \(path)/snapshot.part/x").succeeded()
            _ = try await server.ctl("user delete gone")
            try await backup.reach(try await put("a", into: server))
            await backup.kill()
            #expect(try await utl(["backup", "list", path, "--verify"]).status == 1)
            let target = path + " it's $new"
            let refusal = try await utl(["backup", "restore", "--revision=2", "--data-dir", target, path])
            #expect(refusal.status == 1 && !FileManager.default.fileExists(atPath: target))
            try await shell(String(try #require(refusal.errorText.split(separator: "\n").last))).succeeded()
            #expect(FileManager.default.fileExists(atPath: target + "/member"))
            let secret = try await shell(
                "martletctl --user=a:secret backup get \(path) a --revision 9 --password secret")
            #expect(secret.errorText.contains("--user a backup get") && !secret.errorText.contains("secret"))
        }
    }

    @Test func theLossOfTheLastFilesAfterAKillBringsNoUserBack() async throws {
        try await withMember { server, path in
            _ = try await server.ctl("user add gone --no-password")
            let backup = try RunningBackup(path, of: [server.endpoint])
            try await eventually { try await backup.metric("verified_age_seconds") < 60 }
            let store = BackupLocation(directory: path).store
            let earlier = try store.list()
            _ = try await server.ctl("user delete gone")
            try await eventually(backup.log) { backup.log.contains("recorded the users") }
            await backup.kill()
            for file in try store.list() where BackupName.parse(path: file) != nil && !earlier.contains(file) {
                try store.remove(file)
            }
            let refusal = try await utl(["backup", "restore", "--data-dir", path + "-restored", path])
            #expect(refusal.status == 1 && refusal.errorText.contains("--accept-older-users"))
        }
    }

    @Test func aRevertThatReusesAnAuthRevisionBringsNoUserBack() async throws {
        try await withMember { server, path in
            let data = server.options.dataDirectory
            for name in ["alice", "bob"] { _ = try await server.ctl("user add \(name) --no-password") }
            _ = try await put("a", into: server)
            for (command, name, keys) in [
                ("cp -a \(data) \(path).image", "alice", ""),
                ("rm -r \(data) && mv \(path).image \(data)", "bob", String(repeating: "b", count: 40)),
            ] {
                await server.crash()
                try await shell(command).succeeded()
                server = try await TestServer.start(server.program, server.options)
                _ = try await server.ctl("user delete \(name)")
                // The writes take the raft index beyond the recorded one.
                _ = try await put(keys, into: server)
                let backup = try RunningBackup(path, of: [server.endpoint])
                try await backup.claim(2 + Int64(keys.count))
                await stop(backup)
            }
            #expect(try await RunningBackup.list(path).count == 1)
            #expect(try await withRestored(path, on: server.program) { try await $0.ctl("user list") } == "alice\n")
        }
    }

    /// The two histories have one cluster ID, and no revision in common.
    @Test(arguments: [false, true]) func aTwinIsToldFromAMovedHost(isTwin: Bool) async throws {
        try await withMember(arguments: ["--unsafe-no-fsync"]) { server, path in
            for (host, keys) in [("a", "abc"), ("b", String(repeating: "x", count: 60))] {
                let revision = try await put(keys, into: server)
                let backup = try RunningBackup(path + host, of: [server.endpoint], to: path)
                try await backup.claim(revision, remotely: true)
                await stop(backup)
                guard isTwin, host == "a" else { continue }
                await server.crash()
                try FileManager.default.removeItem(atPath: server.options.dataDirectory)
                server = try await TestServer.start(server.program, server.options)
            }
            let result = try await shell("martletctl backup get \(path) x")
            #expect(result.status == (isTwin ? 1 : 0), "\(result.errorText)")
            #expect(result.errorText.ranges(of: "--history").count == (isTwin ? 2 : 0))
            #expect(try await restoreTwoMembers(from: path, inDoubt: isTwin).status == 0)
        }
    }

    @Test func theCommandsOfTheRestorePageRun() async throws {
        let page = try String(contentsOfFile: PackageFiles.root + "/docs/operating/restore.md", encoding: .utf8)
        let commands = page.replacing("\\\n", with: "").matches(of: /\n *\$ (martlet.*)/).map { String($0.1) }
        #expect(commands.count >= 4)
        try await withMember { server, path in
            let backup = try RunningBackup(path + "/backups", of: [server.endpoint])
            try await backup.claim(1)
            _ = try await server.ctl("put /app/mode quiet")
            _ = try await server.ctl(#"put __martlet/tenants/shop {"prefix":"/shop/"}"#)
            try await shell("echo secret >\(path)/root.txt").succeeded()
            try await backup.claim(3)
            let time = try await shell("date -u +%FT%T.%3NZ").text.dropLast()
            await stop(backup)
            _ = try await server.ctl("snapshot save \(path)/backup.db")
            for command in commands {
                var line = command.replacing("2026-03-01T14:29:59Z", with: time)
                if line.contains("backup restore"), line.contains("m2=") {
                    let refusal = try await shell("cd \(path) && rm -rf restored && \(line)")
                    line += " " + (try #require(refusal.errorText.firstMatch(of: /--bump-revision \d+/)).output)
                }
                try await shell("cd \(path) && rm -rf restored && \(line)").succeeded()
            }
        }
    }

    /// Runs the command that a restore without a target prints.
    private func restoreTwoMembers(from path: String, inDoubt: Bool = false) async throws -> Subprocess.Result {
        let members = "--initial-cluster=default=http://localhost:2380,b=http://localhost:2381"
        let refusal = try await utl(["backup", "restore", path, "--data-dir", path + "new", members])
        #expect(refusal.errorText.contains("several clusters") == inDoubt)
        let command = try #require(refusal.errorText.split(separator: "\n").last)
        return try await shell(String(command))
    }

    @Test func severalMembersGetTheChangesOfAWriterWithoutSnapshot() async throws {
        try await withMember(arguments: ["--unsafe-no-fsync"]) { server, path in
            for host in ["a", "b"] {
                let revision = try await put("abc", into: server)
                let backup = try RunningBackup(path + host, of: [server.endpoint], to: path)
                try await backup.claim(revision, remotely: true)
                await stop(backup)
            }
            try await shell("rm \(path)/*/snapshot-000000000007-*").succeeded()
            #expect(try await restoreTwoMembers(from: path).succeeded().contains("restored revision 7 "))
        }
    }

    @Test func theUsersOfEtcd34NeedTheFlag() async throws {
        try await withMember(Programs.etcd34(for: "backup")) { server, path in
            let backup = try RunningBackup(path, of: [server.endpoint])
            try await backup.claim(try await put("a", into: server))
            let restore = ["backup", "restore", path, "--data-dir"]
            try await utl(restore + [path + "-without"]).succeeded()
            for line in ["user add ann:a", "user delete ann"] {
                _ = try await server.ctl(line)
                try await backup.claim(try await put("b", into: server))
                let refusal = try await utl(restore + [path + "-with"])
                #expect(refusal.status == 1 && refusal.errorText.contains("etcd 3.4"))
            }
            try await utl(restore + [path + "-with", "--accept-older-users"]).succeeded()
        }
    }

    @Test func aLaterSnapshotConfirmsTheUsersOfEtcd34() async throws {
        try await withMember(Programs.etcd34(for: "backup")) { server, path in
            for (line, revision) in [("user add ann:a", 2), ("user list", 3), ("user delete ann", 4)] {
                _ = try await server.ctl(line)
                try await put("a", into: server)
                let backup = try RunningBackup(path, of: [server.endpoint], ["--snapshot-interval=1s"])
                try await eventually(backup.log) { backup.log.contains("took a snapshot at revision \(revision)") }
                await stop(backup)
            }
            let restore = ["backup", "restore", path, "--data-dir"]
            try await utl(restore + [path + "-2", "--revision=2"]).succeeded()
            #expect(try await utl(restore + [path + "-3", "--revision=3"]).errorText.contains("--accept-older-users"))
        }
    }

    @Test func theLostSnapshotOfAFormerHostFailsTheChecks() async throws {
        try await withMember { server, path in
            let former = try RunningBackup(path + "a", of: [server.endpoint], to: path)
            try await former.claim(try await put("ab", into: server), remotely: true)
            await stop(former)
            try await shell("rm \(path)/*/snapshot-*").succeeded()
            let backup = try RunningBackup(path + "b", of: [server.endpoint], to: path)
            try await backup.claim(try await put("c", into: server), remotely: true)
            try await eventually(backup.log) { backup.log.contains("verified that") }
            #expect(try await utl(["backup", "list", path, "--verify"]).status == 1)
            try await shell("martletctl backup get \(path) c").succeeded()
            #expect(backup.log.contains("the oldest snapshot is missing"))
            #expect(try await backup.metric("verified_age_seconds") == .infinity)
        }
    }
}
