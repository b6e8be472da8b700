import Base
import Foundation
import MartletBackupFormat
import MartletBackupRecording
import MartletClient
import TestSupport
import Testing

/// What `backup run` does when something happens to it, or to its cluster.
@Suite(.needsOwnProcess) struct BackupRunTests {
    @Test func resumesAfterItsKillAndTheMembers() async throws {
        try await withMember { server, path in
            for keys in ["", "abc", "de"] {
                let revision = try await put(keys, into: server)
                let backup = try RunningBackup(path, of: [server.endpoint])
                #expect(try await backup.reach(revision).map(\.firstRevision) == [1])
                await backup.kill()
            }
            _ = try await server.ctl("compaction 4")
            let backup = try RunningBackup(path, of: [server.endpoint])
            try await backup.reach(try await put("f", into: server))
            let second = try await Subprocess.run(
                tool("martletctl"), ["backup", "run", path, "--endpoints", server.endpoint])
            #expect(second.status == 1 && second.errorText.contains("another backup is running"))
            await server.crash()
            server = try await TestServer.start(server.program, server.options)
            let stretches = try await backup.reach(try await put("g", into: server))
            #expect(stretches.map(\.snapshots) == [1] && stretches[0].firstRevision == 1)
            backup.child.signal(.terminate)
            #expect(await backup.child.waitForEnd()?.status == 0)
            for file in try files("", in: path) + [path] {
                #expect(
                    try (FileManager.default.attributesOfItem(atPath: file)[.posixPermissions] as? Int ?? 7) & 0o77 == 0
                )
            }
        }
    }

    @Test(arguments: ["compacted", "is ", "gone back", "other changes"]) func neverJoinsTwoHistories(cause: String)
        async throws
    {
        try await withMember { server, path in
            var backup = try RunningBackup(path, of: [server.endpoint])
            try await backup.reach(1)
            try await put("ab", into: server)
            _ = try await server.ctl("snapshot save \(path).db")
            try await backup.reach(try await put("cd", into: server))
            await backup.kill()
            let before = try await server.everything()
            if cause == "compacted" {
                _ = try await server.ctl("compaction \(try await put("xyz", into: server))")
            } else {
                // Without a bump, the same URL and token give the same cluster ID.
                await server.crash()
                var options = server.options
                options.dataDirectory += "-restored"
                try await utl([
                    "snapshot", "restore", path + ".db", "--data-dir", options.dataDirectory, "--name=m1",
                    "--initial-cluster", "m1=" + options.peerURL, "--initial-advertise-peer-urls", options.peerURL,
                    "--initial-cluster-token", cause == "is " ? "other" : "etcd-cluster", "--bump-revision=0",
                ]).succeeded()
                server = try await TestServer.start(server.program, options)
                // The backup's last revision is the same in both; the one before it is not.
                if cause != "gone back" { try await put("xd" + String(repeating: "y", count: 60), into: server) }
            }
            let after = try await server.everything()
            backup = try RunningBackup(path, of: [server.endpoint])
            let stretches = try await backup.reach(after.revision, histories: 2)
            #expect(
                backup.log.contains("new history: the cluster \(cause == "is " ? "" : "has ")\(cause)"), "\(backup.log)"
            )
            #expect(stretches[0].lastRevision == before.revision && stretches[1].firstRevision == after.revision)
            for (stretch, wanted) in zip(stretches, [before, after]) {
                let found = try await withRestored(path, ["--history", stretch.history], on: server.program) {
                    try await $0.everything()
                }
                #expect(found == wanted)
            }
            // Only the history of the same cluster expires.
            await backup.kill()
            var retention = Retention()
            _ = try retention.removeExpired(in: BackupWriter(path), time: .max, runTime: .max)
            #expect(try files("history-", in: path).count == (cause == "compacted" ? 1 : 2))
        }
    }

    @Test(arguments: [true, false]) func replacesALostSnapshot(whileRunning: Bool) async throws {
        try await withMember { server, path in
            var backup = try RunningBackup(path, of: [server.endpoint])
            try await backup.reach(try await put("ab", into: server))
            let first = try #require(try files("snapshot-", in: path).first)
            if whileRunning {
                try FileManager.default.removeItem(atPath: first)
            } else {
                await backup.kill()
                try contents(first).dropLast(20).write(to: URL(fileURLWithPath: first))
                backup = try RunningBackup(path, of: [server.endpoint])
            }
            try await eventually(backup.log) { try files("snapshot-", in: path).contains { $0 != first } }
            #expect(backup.log.contains("taking another snapshot"))
            let restored = try await withRestored(path, on: server.program) { try await $0.everything() }
            #expect(try await restored == server.everything())
        }
    }

    @Test func recordsTheUsersWhenTheyChange() async throws {
        try await withMember { server, path in
            for line in ["user add root:a", "user grant-role root root", "user add guest:b", "auth enable"] {
                _ = try await server.ctl(line)
            }
            let refused = try RunningBackup(path + "-guest", of: [server.endpoint], ["--user=guest:b"])
            #expect(await refused.child.waitForEnd()?.status == 1)
            #expect(refused.log.contains("permission denied"))
            let backup = try RunningBackup(path, of: [server.endpoint], ["--user=root:a"])
            try await backup.claim(1)
            _ = try await server.ctl("user add late:c --user=root:a")
            try await eventually(backup.log) { backup.log.contains("recorded the users") }
            let users = try await withRestored(path, on: server.program) { try await $0.ctl("user list --user=root:a") }
            #expect(users == "guest\nlate\nroot\n")
        }
    }

    /// A change of users stores no snapshot, but the next start does. The snapshot of the first restart is thinned.
    @Test func marksStandInForSnapshots() async throws {
        try await withMember { server, path in
            var backup = try RunningBackup(path, of: [server.endpoint], to: path + "-far")
            try await backup.claim(1, remotely: true)
            var states: [(revision: Int64, users: String, lease: Substring)] = []
            for user in ["ann", "bob"] {
                let (revision, lease) = (
                    try await put("k", into: server), try await server.ctl("lease grant 900").split(separator: " ")[1]
                )
                _ = try await server.ctl("user add \(user) --no-password")
                try await eventually(backup.log) { backup.log.contains("recorded the users") }
                states.append((revision, try await server.ctl("user list"), lease))
                try await backup.claim(try await put("k", into: server), remotely: true)
                #expect(try files("snapshot-", in: path).count == states.count)
                try await utl(["backup", "list", path + "-far", "--verify"]).succeeded()
                await backup.kill()
                backup = try RunningBackup(path, of: [server.endpoint], to: path + "-far")
                try await eventually(backup.log) { backup.log.contains("took a snapshot") }
            }
            await backup.kill()
            var thinning = Thinning(keeping: 1, span: 3_600_000)
            let writer = try BackupWriter(path)
            #expect(try thinning.thin(writer.location.timelines(), in: writer).removed == 1)
            for (revision, users, lease) in states {
                let found = try await withRestored(path, ["--revision=\(revision)"], on: server.program) {
                    try await $0.ctl("user list") + $0.ctl("lease timetolive \(lease)")
                }
                #expect(found.hasPrefix(users + "lease ") && found.contains("TTL(900s)"))
            }
        }
    }

    @Test func retentionKeepsTheNewestRestore() async throws {
        try await withMember { server, path in
            let backup = try RunningBackup(path, of: [server.endpoint], ["--snapshot-interval=1s", "--keep=0s"])
            try await backup.reach(try await put("a", into: server))
            let first = try files("changes-", in: path) + files("snapshot-", in: path)
            try Data().write(to: URL(fileURLWithPath: path + "/notes"))
            try await eventually(backup.log) {
                try await put("b", into: server)
                return !first.contains(where: FileManager.default.fileExists)
            }
            try await backup.reach(try await put("c", into: server))
            await backup.kill()
            #expect(FileManager.default.fileExists(atPath: path + "/notes"))
            let restored = try await withRestored(path, on: server.program) { try await $0.everything() }
            #expect(try await restored == server.everything())
        }
    }

    @Test func theAgeGrowsWhileTheClusterIsAway() async throws {
        try await withMember { server, path in
            let backup = try RunningBackup(path, of: [server.endpoint])
            try await backup.claim(try await put("ab", into: server))
            await server.crash()
            try await eventually { try await backup.metric("age_seconds") > 3 }
            server = try await TestServer.start(server.program, server.options)
            // No change is needed for that.
            try await eventually { try await backup.metric("age_seconds") < 2 }
            #expect(try await backup.metric("failures_total") > 0)
        }
    }

    /// One revision exceeds the limit for a response, so it comes in fragments. etcd 3.4 has no `AuthStatus`.
    @Test(arguments: [true, false]) func aRevisionInFragmentsStaysWhole(fromMartlet: Bool) async throws {
        try await withMember(fromMartlet ? Programs.martlet(for: "backup") : Programs.etcd34(for: "backup")) {
            server, path in
            let backup = try RunningBackup(path, of: [server.endpoint], ["--max-recv-bytes=2500000"])
            try await backup.reach(1)
            let revision = try await withClient([server.endpoint]) { client in
                for number: UInt8 in 0..<8 {
                    try await client.put(ByteString(bytes: [UInt8](repeating: number, count: 400_000)), "")
                }
                try await client.delete(.all)
                return try await client.put("last", "1")
            }
            try await backup.reach(revision, histories: 1)
            #expect(backup.log.contains("in fragments"))
            let restored = try await withRestored(path, on: server.program) { try await $0.everything() }
            #expect(try await restored == server.everything())
        }
    }

    @Test func theDeletionOfManyKeysComesInOneResponse() async throws {
        try await withMember(Programs.etcd35(for: "backup")) { server, path in
            try await withClient([server.endpoint]) { client in
                let padding = String(repeating: "k", count: 1700)
                for round in 0..<80 {
                    let keys = (0..<128).map { ByteString(bytes: "\(round)/\($0)/\(padding)".utf8) }
                    try await client.commit(Transaction().then(keys.map { .put($0, "") }))
                }
                try await client.compact(before: 81)
                let backup = try RunningBackup(path, of: [server.endpoint])
                try await backup.reach(client.put("a", "1"))
                try await client.delete(.all)
                try await backup.reach(client.put("b", "1"), histories: 1)
                #expect(backup.log.contains("without a limit") && !backup.log.contains("in fragments"))
                await backup.kill()
                // Its watch repeats the deletion.
                let next = try RunningBackup(path, of: [server.endpoint])
                try await next.reach(client.put("c", "1"), histories: 1)
                #expect(next.log.contains("without a limit") && !next.log.contains("in fragments"))
            }
            let restored = try await withRestored(path, on: server.program) { try await $0.everything() }
            #expect(try await restored == server.everything())
        }
    }

    /// As `rclone copy` does it: a listing, and then the files in any order, some of which are gone by then.
    @Test func aCopyMadeWhileItRunsCanBeRestored() async throws {
        try await withMember { server, path in
            let backup = try RunningBackup(path, of: [server.endpoint], ["--snapshot-interval=1s", "--keep=30s"])
            try await backup.reach(1)
            try await withClient([server.endpoint]) { client in
                let load = Task {
                    for number in 0... { try await client.put(ByteString(bytes: "\(number % 50)".utf8), "v") }
                }
                defer { load.cancel() }
                try await eventually {
                    try files("snapshot-", in: path).count > 1 && files("changes-", in: path).count > 9
                }
                let durable = try #require(try await RunningBackup.list(path).last).lastRevision
                let copy = path + "-copy"
                var random = SeededGenerator(seed: newSeed(for: "the order of a backup's copy"))
                for file in try files("", in: path).shuffled(using: &random) {
                    let target = URL(fileURLWithPath: copy + file.dropFirst(path.count))
                    guard let bytes = try? contents(file) else { continue }
                    try FileManager.default.createDirectory(
                        at: target.deletingLastPathComponent(), withIntermediateDirectories: true)
                    try bytes.write(to: target)
                }
                let revision = try #require(try await RunningBackup.list(copy).last).lastRevision
                load.cancel()
                let restored = try await withRestored(copy, ["--revision=\(revision)"], on: server.program) {
                    try await $0.everything()
                }
                #expect(try await restored.entries == client.page(.all, limit: 100, at: revision).entries)
                #expect(restored.revision >= durable)
            }
        }
    }
}
