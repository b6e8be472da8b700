import Foundation
import MartletBackupStores
import MartletClient
import MartletOperations
import TestSupport
import Testing

/// What a backup and a restore do when no flag tells them.
@Suite(.needsOwnProcess) struct BackupDefaultsTests {
    private func stop(_ backup: RunningBackup) async {
        backup.child.signal(.terminate)
        #expect(await backup.child.waitForEnd()?.status == 0, "\(backup.log)")
    }

    private func restore(_ path: String, _ flags: String...) async throws -> Subprocess.Result {
        try await utl(["backup", "restore", path, "--data-dir", "\(path)-\(UUID())"] + flags)
    }

    @Test func aRefusalEndsOnlyABackupThatTheStoreHasNeverTaken() async throws {
        try await ObjectStore.with { bucket in
            try await withMember { server, path in
                let wrongKey = bucket.environment.merging(["AWS_SECRET_ACCESS_KEY": "wrong"]) { $1 }
                func start(_ url: String, _ environment: [String: String]) throws -> RunningBackup {
                    try RunningBackup(path, of: [server.endpoint], to: url, environment: environment)
                }
                let refused = try start("s3://backups/new", wrongKey)
                #expect(await refused.child.waitForEnd()?.status == 1 && refused.log.contains("SignatureDoesNotMatch"))

                let working = try start("s3://backups/new", bucket.environment)
                try await working.claim(try await put("a", into: server), remotely: true)
                await stop(working)
                let interrupted = try start("s3://backups/new", wrongKey)
                try await eventually(interrupted.log) { interrupted.log.contains("SignatureDoesNotMatch") }
                try await interrupted.claim(try await put("b", into: server))
                await interrupted.kill()

                let moved = try start("s3://missing/new", bucket.environment)
                #expect(await moved.child.waitForEnd()?.status == 1, "\(moved.log)")
            }
        }
    }

    @Test func keepIsRememberedHereAndOnANewHost() async throws {
        try await withMember { server, path in
            for flags in [["--keep=720h"], []] {
                let backup = try RunningBackup(path, of: [server.endpoint], flags, to: path + "-far")
                try await backup.claim(try await put("a", into: server), remotely: true)
                #expect(!flags.isEmpty || backup.log.contains("keeping every state for 720h"))
                await stop(backup)
            }
            let elsewhere = try RunningBackup(path + "-new", of: [server.endpoint], to: path + "-far")
            try await elsewhere.claim(try await put("b", into: server), remotely: true)
            await stop(elsewhere)
            #expect(try contents(path + "-new/keep") == contents(path + "/keep"))
        }
    }

    @Test(arguments: [1, 8 << 30, 9 << 30, 100 << 30] as [Int64]) func anUploadHasAtMostAThousandParts(size: Int64) {
        // Encryption adds 16 bytes to every 64 KiB.
        #expect((size + size / 4096 + 1024) / Int64(S3Store.partBytes(for: size)) < 1000)
    }

    @Test func aRestoreEndsFarAboveAllThatClientsHaveSeen() async throws {
        try await withMember { server, path in
            let backup = try RunningBackup(path, of: [server.endpoint])
            try await backup.claim(1)
            try await backup.claim(try await put("abcde", into: server))
            await stop(backup)
            let data = path + "-restored"
            let start = Date()
            try await utl(["backup", "restore", path, "--revision=3", "--data-dir", data]).succeeded()
            let restored = try await TestServer.start(server.program, .init(dataDirectory: data))
            let page = try await restored.everything()
            #expect(isByTheClock(page.revision, since: start) && page.entries.count == 2)
            await #expect(throws: ClientError.self, "the old revisions count as compacted") {
                try await withClient([restored.endpoint]) { try await $0.get("a", at: 3) }
            }
            await restored.crash()

            let low = try await restore(path, "--revision=3", "--bump-revision=3")
            let higher = try #require(low.errorText.firstMatch(of: /--revision=3 --bump-revision (\d+)\n/))
            #expect(low.status == 1 && 3 + (Int64(higher.1) ?? 0) > page.revision)
            let members = "--initial-cluster=default=http://localhost:2380,b=http://localhost:2381"
            let several = try await restore(path, "--revision=6", members)
            let common = try #require(several.errorText.firstMatch(of: /--bump-revision (\d+)/))
            #expect(several.status == 1 && 6 + (Int64(common.1) ?? 0) > page.revision)
            try await restore(path, "--revision=6", members, "--bump-revision=\(common.1)").succeeded()
        }
    }

    @Test func dataThatAreAheadOfTheClockGetABillionMore() {
        #expect(RevisionBump.start(above: 1 << 60) == 1 << 60 + 1_000_000_000)
        // A file's name can claim any revision.
        #expect(RevisionBump.start(above: .max - 1) == .max)
    }

    @Test func aWrongClockDoesNotTakeTheRevisionBack() {
        let (known, day): (Int64, Int64) = (6_000_000_000_000, 86_400 * 100_000)
        // These clocks have not been set, so they give nothing or their host's uptime.
        #expect(RevisionBump.start(above: 5, byClock: 0) == 1_000_000_005)
        #expect(RevisionBump.start(above: 5, byClock: 60 * 100_000) == 1_000_000_005)
        #expect(RevisionBump.start(above: known, byClock: known - day) == known + 1_000_000_000)
        #expect(RevisionBump.start(above: known, byClock: known + day) == known + day)
    }

    /// The data know nothing of the cluster that was made from them before, but its clients have seen its revisions.
    @Test(arguments: ["restore", "snapshot", "recover", "salvage"])
    func aSecondAttemptStartsAboveTheFirst(way: String) async throws {
        try await withMember { server, path in
            let backup = try RunningBackup(path, of: [server.endpoint])
            try await backup.claim(try await put("ab", into: server))
            await stop(backup)
            _ = try await server.ctl("snapshot save \(path).db")
            await server.crash()
            func newCluster(in data: String) async throws -> TestServer {
                switch way {
                case "restore":
                    try await utl(["backup", "restore", path, "--data-dir", data]).succeeded()
                case "snapshot":
                    try await utl(["snapshot", "restore", path + ".db", "--data-dir", data]).succeeded()
                case "recover":
                    try FileManager.default.copyItem(atPath: server.options.dataDirectory, toPath: data)
                    try await utl(["recover", data, "--yes"]).succeeded()
                default:
                    try await utl(["salvage", server.options.dataDirectory, data + ".db"]).succeeded()
                    try await utl(["snapshot", "restore", data + ".db", "--data-dir", data]).succeeded()
                }
                return try await TestServer.start(server.program, .init(dataDirectory: data))
            }
            let first = try await newCluster(in: path + "-first")
            let seen = try await put("cdefg", into: first)
            await first.crash()
            let second = try await newCluster(in: path + "-second")
            #expect(try await second.everything().revision > seen)
            await second.crash()
        }
    }

    @Test func aTimeAfterTheBackupHasStoppedIsRefused() async throws {
        try await withMember { server, path in
            let backup = try RunningBackup(path, of: [server.endpoint])
            try await backup.claim(try await put("a", into: server))
            await stop(backup)
            try await put("b", into: server)
            let now = try await shell("date -u +%FT%T.%3NZ").text.dropLast()
            let refusal = try await restore(path, "--time", String(now))
            #expect(refusal.status == 1 && refusal.errorText.contains("--revision 2"), "\(refusal.errorText)")
        }
    }

    @Test func puttingBackNamesEveryValueThatItOverwritesAndEveryLaterKey() async throws {
        try await withMember { server, path in
            let backup = try RunningBackup(path, of: [server.endpoint])
            let letters = "abcdefghijklmnopqrstuvwxyz"
            try await backup.claim(try await put(letters, into: server))
            await stop(backup)
            for line in ["del a z", "put z changed", "put zz later"] { _ = try await server.ctl(line) }
            let plan = try await server.ctl("backup get \(path) a zzz --put-back --yes")
            #expect(plan.contains("restore  z (") && plan.contains("overwrites 1 present value"), "\(plan)")
            #expect(plan.contains("leave    zz (it is not in the backup)"))
            #expect(try await server.everything().entries.count == letters.count + 1)
        }
    }
}
