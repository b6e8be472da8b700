import Foundation
import MartletBackupFormat
import MartletBackupRecording
import MartletBackupRestoring
import MartletBackupStores
import MartletClient
import Synchronization
import TestSupport
import Testing

/// Histories that have no revision in common, so that only their keys can tell two clusters apart.
@Suite(.needsOwnProcess) struct AncestryTests {
    private static let quick = ["--unsafe-no-fsync", "--heartbeat-interval=10", "--election-timeout=100"]
    private static let bump = ["--bump-revision=1000", "--mark-compacted"]
    private static let many = String(repeating: "x", count: 40)

    /// Compacts the cluster, and backs it up until it has a snapshot.
    private func backUp(_ keys: String, of server: TestServer, in path: String, to store: String? = nil) async throws {
        let revision = try await put(keys, into: server)
        if !keys.isEmpty { _ = try await server.ctl("compaction --physical \(revision)") }
        let backup = try RunningBackup(path, of: [server.endpoint], to: store)
        try await backup.claim(revision, remotely: store != nil)
        backup.child.signal(.terminate)
        #expect(await backup.child.waitForEnd()?.status == 0)
    }

    private func empty(_ server: inout TestServer) async throws {
        await server.crash()
        try FileManager.default.removeItem(atPath: server.options.dataDirectory)
        server = try await TestServer.start(server.program, server.options)
    }

    /// - Parameter keys: nil for a refusal.
    private func expectNewest(_ keys: String?, in path: String) async throws {
        let result = try await shell("martletctl backup get \(path) '' --prefix --keys-only | tr -d '\\n'")
        #expect((result.status == 0 ? result.text : nil) == keys, "\(result.errorText)")
        #expect(result.errorText.contains("--history") == (keys == nil))
        #expect(try await utl(["backup", "list", path, "--verify"]).status == (keys == nil ? 1 : 0))
    }

    /// Each letter is a put. Before the second history, `z` is deleted, and `x` gets many puts.
    @Test(arguments: [
        ("abc", false, "", true),
        ("abcx", false, "b", true),
        ("azbc", false, "", true),
        // The newest key is gone, and then all keys.
        ("abcz", false, "", true),
        ("z", false, "abc", true),
        // Twins: with other keys, and with the same first key.
        ("abc", true, "wxy", false),
        ("abc", true, "a", false),
        // With the same first write, but it lacks a later one of that key, or `x` has too many versions.
        ("aa", true, "az", false),
        ("axb", true, "a", false),
    ])
    func aHistoryExpiresUnlessItsKeysContradict(first: String, isEmptied: Bool, keys: String, expires: Bool)
        async throws
    {
        try await withMember(arguments: Self.quick) { server, path in
            try await backUp(first, of: server, in: path)
            if isEmptied { try await empty(&server) }
            try await put(keys, into: server)
            _ = try await server.ctl("del z")
            try await backUp(Self.many, of: server, in: path)
            try await expectNewest(isEmptied ? nil : "abcx", in: path)
            var retention = Retention()
            _ = try retention.removeExpired(in: BackupWriter(path), time: .max, runTime: .max)
            #expect(try files("snapshot-", in: path).count == (expires ? 1 : 2))
        }
    }

    /// The first history has a damaged last change file, or no sound snapshot, so that nothing can be compared.
    @Test(arguments: [("changes-", false, true), ("changes-", true, false), ("snapshot-", true, false)])
    func aDamagedHistoryIsComparedAsFarAsItIsSound(kind: String, isEmptied: Bool, expires: Bool) async throws {
        try await withMember(arguments: Self.quick) { server, path in
            try await backUp("abc", of: server, in: path)
            let backup = try RunningBackup(path, of: [server.endpoint])
            try await backup.claim(try await put("d", into: server))
            await backup.kill()
            let damaged = try files(kind, in: path).suffix(kind == "changes-" ? 1 : .max).map { URL(filePath: $0) }
            for file in damaged { try Data(contentsOf: file).dropLast().write(to: file) }
            let before = try files("snapshot-", in: path).count
            if isEmptied { try await empty(&server) }
            try await backUp(Self.many, of: server, in: path)
            var retention = Retention()
            _ = try retention.removeExpired(in: BackupWriter(path), time: .max, runTime: .max)
            #expect(try files("snapshot-", in: path).count == (expires ? 1 : before + 1))
        }
    }

    @Test func aStoreThatDeniesAccessGivesNoVerdict() async throws {
        try await withMember(arguments: Self.quick) { server, path in
            try await backUp("abc", of: server, in: path)
            _ = try await server.ctl("snapshot save \(path).db")
            let (local, store) = (DirectoryStore(path), MemoryStore())
            for file in try local.list() { try store.write(local.open(file), size: 0, to: file) }
            let location = BackupLocation(store)
            let end = try TimelineEnd(#require(location.timelines().last))
            #expect(try !BackupRestore(location).isContradicted(end, by: path + ".db", upTo: nil))
            store.contents.withLock { $0.isDenying = true }
            #expect(throws: BackupDamage.self) {
                try BackupRestore(location).isContradicted(end, by: path + ".db", upTo: nil)
            }
        }
    }

    @Test(arguments: [false, true]) func aMovedHostNeedsNoEarlierKey(isTwin: Bool) async throws {
        try await withMember(arguments: Self.quick) { server, path in
            let former = try RunningBackup(path + "-old", of: [server.endpoint], to: path)
            try await former.claim(try await put("abc", into: server), remotely: true)
            former.child.signal(.terminate)
            _ = await former.child.waitForEnd()
            if isTwin { try await empty(&server) }
            try await put("def", into: server)
            _ = try await server.ctl("del a z")
            try await put(Self.many, into: server)
            let backup = try RunningBackup(path + "-new", of: [server.endpoint], ["--snapshot-interval=1s"], to: path)
            try await eventually(backup.log) { backup.log.contains("took a snapshot") }
            #expect(backup.log.contains("contradict") == isTwin)
            _ = try await server.ctl("compaction --physical \(try await put("x", into: server))")
            let revision = try await put("x", into: server)
            try await eventually(backup.log) {
                try files("snapshot-0000000000\(revision)", in: path).contains { $0.hasSuffix(".zst") }
            }
            backup.child.signal(.terminate)
            _ = await backup.child.waitForEnd()
            try await expectNewest(isTwin ? nil : "x", in: path)
            for (keep, left) in [("1h", 2), ("0s", isTwin ? 2 : 1)] {
                let pruned = try await shell("martletctl backup prune \(path) --yes --keep \(keep)")
                #expect(pruned.status == (isTwin ? 1 : 0), "\(pruned.errorText)")
                let listed = try BackupLocation(directory: path).timelines()
                #expect(listed.count == left)
            }
        }
    }

    /// Both clusters have the put of `a`, and no write that contradicts the other.
    @Test(arguments: ["", "user add mallory --no-password"]) func aTwinIsToldByItsUsers(command: String) async throws {
        try await withMember(arguments: Self.quick) { server, path in
            _ = try await server.ctl("user add alice --no-password")
            try await backUp("abc", of: server, in: path)
            try await empty(&server)
            if !command.isEmpty { _ = try await server.ctl(command) }
            try await put("add", into: server)
            _ = try await server.ctl("del d")
            try await backUp(Self.many, of: server, in: path)
            try await expectNewest(nil, in: path)
            var retention = Retention()
            _ = try retention.removeExpired(in: BackupWriter(path), time: .max, runTime: .max)
            #expect(try files("snapshot-", in: path).count == 2)
        }
    }

    @Test(arguments: [("xyz", false), ("ayz", true)])
    func aRestoredStrangerIsRefused(keys: String, isBumped: Bool) async throws {
        try await withMember(arguments: Self.quick) { server, path in
            try await backUp(keys + Self.many, of: server, in: path + "-stranger")
            try await empty(&server)
            try await backUp("abc", of: server, in: path)
            try await withRestored(path + "-stranger", isBumped ? Self.bump : [], on: server.program) {
                try await backUp("q", of: $0, in: path + "-host", to: path)
            }
            try await expectNewest(nil, in: path)
        }
    }

    @Test(arguments: [false, true]) func aRestoreAfterTheLossOfAllKeysNeedsNoFlag(isEmptied: Bool) async throws {
        try await withMember(arguments: Self.quick) { server, path in
            try await backUp("abc", of: server, in: path)
            let history = try await RunningBackup.list(path)[0].history
            if isEmptied { try await empty(&server) } else { _ = try await server.ctl("del a z") }
            try await backUp("xy", of: server, in: path)
            try await withRestored(path, ["--history", history] + Self.bump, on: server.program) {
                try await backUp("d", of: $0, in: path + "-host", to: path)
            }
            try await expectNewest("abcd", in: path)
            let listed = try await shell("martletutl backup list \(path) | tail -1 | cut -d, -f2").succeeded()
            let report = try await utl(["backup", "restore", path, "--data-dir", path + "-data"]).succeeded()
            #expect(report.contains("changes of cluster" + listed))
        }
    }

    @Test func theChangesOfATwinAreNotAddedToTheOriginal() async throws {
        try await withMember(arguments: Self.quick) { server, path in
            try await backUp("ab", of: server, in: path)
            try await empty(&server)
            _ = try await server.ctl("compaction \(try await put("xy", into: server))")
            let backup = try RunningBackup(path + "-twin", of: [server.endpoint], to: path)
            try await backup.claim(3, remotely: true)
            try await backup.claim(try await put("z", into: server), remotely: true)
            await backup.kill()
            try FileManager.default.removeItem(atPath: try #require(files("snapshot-", in: path).last))
            try await expectNewest(nil, in: path)
        }
    }

    /// A grant takes a raft entry and no revision. With more of those than its snapshot has revisions, a restored
    /// cluster looks like one that was emptied or reverted.
    @Test(arguments: [(3, false, false), (3, true, true), (40, false, true)])
    func aRestoreShowsByItsRaftIndex(revisions: Int, isBumped: Bool, shows: Bool) async throws {
        try await withMember(arguments: Self.quick) { server, path in
            try await backUp(String(repeating: "a", count: revisions), of: server, in: path)
            try await withRestored(path, isBumped ? Self.bump : [], on: server.program) { restored in
                for _ in 1...5 { _ = try await restored.ctl("lease grant 600") }
                try await backUp("b", of: restored, in: path)
            }
            try await expectNewest(shows ? "ab" : nil, in: path)
            let history = try #require(try await RunningBackup.list(path).last).history
            try await withRestored(path, ["--history", history], on: server.program) { restored in
                let keys = try await restored.ctl("get a z --keys-only")
                #expect(keys.split(separator: "\n") == ["a", "b"])
            }
        }
    }

    @Test func aRestoredClusterMayRewriteAllKeys() async throws {
        try await withMember(arguments: Self.quick) { server, path in
            try await backUp("a", of: server, in: path)
            try await withRestored(path, Self.bump, on: server.program) {
                try await backUp("b", of: $0, in: path)
                try await backUp("a", of: $0, in: path)
            }
            var retention = Retention()
            #expect(try retention.removeExpired(in: BackupWriter(path), time: .max, runTime: .max).removed > 0)
            try await expectNewest("ab", in: path)
        }
    }

    /// Each writer begins a history at the compacted revision, for which it has no checksum.
    @Test func twoWritersOfAnIdleCompactedClusterNeedNoFlag() async throws {
        try await withMember(arguments: Self.quick) { server, path in
            try await backUp("ab", of: server, in: path + "-a", to: path)
            try await backUp("b", of: server, in: path + "-b", to: path)
            _ = try await server.ctl("compaction \(try await put("c", into: server))")
            let first = try RunningBackup(path + "-b", of: [server.endpoint], to: path)
            try await first.claim(5, remotely: true)
            try await backUp("", of: server, in: path + "-a", to: path)
            // The history that began first ends last, so no later one is compared with it.
            let stopped = Date()
            try await eventually {
                let elapsed = Date().timeIntervalSince(stopped)
                return try await first.metric("age_seconds") < elapsed
            }
            first.child.signal(.terminate)
            _ = await first.child.waitForEnd()
            try await expectNewest("abc", in: path)
        }
    }

    @Test func aRefusalForTheKeysRaisesTheAlert() async throws {
        try await withMember(arguments: Self.quick) { server, path in
            try await backUp("abc", of: server, in: path)
            try await empty(&server)
            _ = try await server.ctl("compaction \(try await put(Self.many, into: server))")
            let backup = try RunningBackup(path, of: [server.endpoint])
            try await eventually(backup.log) { backup.log.contains(/verified that|several clusters/) }
            #expect(try await backup.metric("verified_age_seconds") == .infinity)
            #expect(backup.log.contains("several clusters"))
        }
    }

    /// The former host's files are encrypted, so only the checksum in its heartbeat can contradict the new history.
    @Test(arguments: [false, true]) func anEncryptedHistoryExpiresUnlessItsLastWriteDiffers(isTwin: Bool) async throws {
        guard has("age") else { return }
        try await withMember(arguments: Self.quick) { server, path in
            let (old, new) = (try await newKey(at: path + ".old"), try await newKey(at: path + ".new"))
            let former = try RunningBackup(
                path + "-old", of: [server.endpoint], ["--encrypt-to", old.recipient], to: path)
            try await former.claim(try await put("abc", into: server), remotely: true)
            former.child.signal(.terminate)
            _ = await former.child.waitForEnd()
            if isTwin { try await empty(&server) }
            let revision = try await put(Self.many, into: server)
            let flags = ["--encrypt-to", new.recipient, "--keep=0s"]
            let backup = try RunningBackup(path + "-new", of: [server.endpoint], flags, to: path)
            try await backup.claim(revision, remotely: true)
            try await eventually(backup.log) {
                try isTwin
                    ? backup.log.contains("is of another cluster")
                    : BackupLocation(directory: path).timelines().count == 1
            }
            #expect(try files("snapshot-", in: path).count == (isTwin ? 2 : 1))
            let result = try await shell("martletctl backup get \(path) a --identity \(new.file)")
            #expect(result.text == (isTwin ? "" : "a\n1\n") && result.errorText.contains("several clusters") == isTwin)
        }
    }

    /// The twin has the put of `a`, and other writes at the revisions of `b` and `c`.
    @Test(arguments: [false, true]) func pruneFollowsTheVerdictOfANewHost(isTwin: Bool) async throws {
        try await withMember(arguments: Self.quick) { server, path in
            try await backUp("abc", of: server, in: path + "-old", to: path)
            if isTwin {
                try await empty(&server)
                try await put("ade", into: server)
            }
            try await backUp(Self.many, of: server, in: path + "-new", to: path)
            let pruned = try await shell("martletctl backup prune \(path) --yes --keep 0s")
            #expect(pruned.status == (isTwin ? 1 : 0), "\(pruned.errorText)")
            #expect(try files("snapshot-", in: path).count == (isTwin ? 2 : 1))
        }
    }
}
