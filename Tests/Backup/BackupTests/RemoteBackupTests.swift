import Foundation
import MartletBackupFormat
import MartletBackupStores
import MartletClient
import MartletStreams
import TestSupport
import Testing

/// A backup that is copied to a bucket or another directory.
@Suite(.serialized, .needsOwnProcess) struct RemoteBackupTests {
    private static let url = "s3://backups/etcd"

    @Test func comesBackFromTheBucketAndTheKeyAlone() async throws {
        guard has("age", "zstd") else { return }
        try await ObjectStore.with { bucket in
            try await withMember { server, path in
                let (key, other) = (try await newKey(at: path + ".key"), try await newKey(at: path + ".other"))
                let (flags, store) = (["--encrypt-to", key.recipient], try bucket.store("etcd"))
                guard let clock = try await ClockStep.make(in: server.options.dataDirectory, for: "backup") else {
                    return
                }
                // The store refuses a signature with such a time.
                try clock.set(path, ahead: -7200)
                var backup = try RunningBackup(
                    path, of: [server.endpoint], flags, to: Self.url,
                    environment: bucket.environment.merging(clock.environment(path)) { $1 })
                for keys in ["a", "bc"] { try await backup.claim(try await put(keys, into: server), remotely: true) }
                try await eventually(backup.log) { try await backup.metric("verified_age_seconds").isFinite }
                let rules = try String(
                    contentsOfFile: PackageFiles.root + "/deploy/prometheus/backup-alerts.yml", encoding: .utf8)
                for name in rules.matches(of: /martlet_backup_([a-z_]+)/) {
                    #expect(try await !backup.metric(String(name.1)).isNaN, "\(name.1)")
                }

                bucket.child.signal(.stop)
                let revision = try await put("de", into: server)
                try await backup.claim(revision)
                try await eventually { try await backup.metric("remote_age_seconds") > 4 }
                #expect(try await backup.metric("remote_revision") == 4)
                bucket.child.signal(.resume)
                try await backup.claim(revision, remotely: true)
                let before = try await server.everything()
                await backup.kill()
                try FileManager.default.removeItem(atPath: path)
                let restored = try await withRestored(
                    Self.url, ["--identity", other.file, "--identity", key.file], on: server.program,
                    environment: bucket.environment
                ) { try await $0.everything() }
                #expect(restored == before)

                let stored = try store.list()
                for file in stored where Heartbeat(path: file) == nil {
                    try Data(store.open(file).all()).write(to: URL(fileURLWithPath: path + ".file"))
                    try await shell("age -d -i \(key.file) \(path).file | zstd -t").succeeded()
                }
                func refusal(_ flags: String) async throws -> String {
                    let line = "martletutl backup restore \(Self.url) --data-dir \(path).new \(flags)"
                    return try await shell(line, environment: bucket.environment).errorText
                }
                #expect(try await refusal("").contains("--identity"))
                #expect(try await refusal("--identity \(other.file)").contains("encrypted for another key"))
                let victim = try #require(stored.filter { $0.contains("changes") }.max())
                var bytes = try store.open(victim).all()
                bytes[bytes.count - 20] ^= 1
                try store.write(Pieces(bytes), size: 1, to: victim)
                #expect(try await refusal("--identity \(key.file)").contains("\(victim) cannot be used: its encrypted"))

                // A forgotten flag does not harm what is there, and expiry works in the bucket.
                backup = try RunningBackup(path, of: [server.endpoint], to: Self.url, environment: bucket.environment)
                try await put("f", into: server)
                #expect(await backup.child.waitForEnd()?.status == 1 && backup.log.contains("--encrypt-to is not set"))
                #expect(try store.list().sorted() == stored.sorted())
                backup = try RunningBackup(
                    path, of: [server.endpoint], flags + ["--keep=0s", "--snapshot-interval=1s"], to: Self.url,
                    environment: bucket.environment)
                try await backup.claim(revision + 1, remotely: true)
                let own = Set(try store.list()).subtracting(stored).filter { $0.contains("snapshot") }
                try await eventually(backup.log) { try own.isDisjoint(with: store.list()) }
                #expect(!own.isEmpty)
            }
        }
    }

    @Test func anEncryptedClusterThatIsAheadIsNotHealthy() async throws {
        guard has("age") else { return }
        try await withMember { server, path in
            let flags: [String] = ["--encrypt-to", try await newKey(at: path + ".key").recipient, "--keep=16s"]
            let backup: RunningBackup = try RunningBackup(path, of: [server.endpoint], flags, to: path + "-far")
            try await eventually(backup.log) { try await backup.metric("verified_age_seconds").isFinite }
            try await withMember { other, otherPath in
                let stray: RunningBackup = try RunningBackup(otherPath, of: [other.endpoint], flags, to: path + "-far")
                try await stray.claim(try await put("abcd", into: other), remotely: true)
                try await put("a", into: server)
                try await eventually(backup.log) { backup.log.contains("is of another cluster") }
                #expect(try await backup.metric("verified_age_seconds") == .infinity)
                await stray.kill()
            }
        }
    }

    @Test func aDirectoryGetsEncryptedFilesAndLostOnesAgain() async throws {
        guard has("age") else { return }
        try await withMember { server, path in
            let (keys, far) = ([try await newKey(at: path + ".a"), try await newKey(at: path + ".b")], path + "-far")
            let flags = keys.flatMap { ["--encrypt-to", $0.recipient] }
            let backup = try RunningBackup(path, of: [server.endpoint], flags + ["--keep=16s"], to: far)
            for keys in ["", "a", "b"] { try await backup.claim(try await put(keys, into: server), remotely: true) }
            let victim = try #require(try files("changes-", in: far).first)
            try FileManager.default.removeItem(atPath: victim)
            try await eventually(backup.log) { FileManager.default.fileExists(atPath: victim) }
            try await put("c", into: server)
            try await backup.claim(4)
            backup.child.signal(.terminate)
            #expect(await backup.child.waitForEnd()?.status == 0)
            #expect(try files("", in: far).dropFirst().allSatisfy { $0.hasSuffix(".age") || $0.contains("/alive-") })
            for key in keys {
                let page = try await withRestored(far, ["--identity", key.file], on: server.program) {
                    try await $0.everything()
                }
                #expect(try await page == server.everything())
            }
            for (line, error) in [
                (far, "--encrypt-to is not set"), ("\(far) --encrypt-to ''", "must not be empty"),
                ("\(far) --encrypt-to \(keys[0].recipient) --local-dir \(far)/in", "in clear would lie"),
            ] { #expect(try await shell("martletctl backup run \(line)").errorText.contains(error), "\(line)") }
        }
    }

    /// As the revert of a virtual machine with the member and the local directory does it: the copy in `path-far` has
    /// the keys a to d, and the cluster only the first.
    private func withRevert(
        _ body: (_ server: TestServer, _ path: String) async throws -> Void
    ) async throws {
        try await withMember { server, path in
            let options = server.options
            for (keys, line) in [("a", "cp -a $it $it.image"), ("bcd", "rm -r $it; mv $it.image $it")] {
                try await record(keys, of: server, in: path)
                await server.stop()
                try await shell("for it in \(path) \(options.dataDirectory); do \(line); done").succeeded()
                server = try await TestServer.start(server.program, options)
            }
            try await body(server, path)
        }
    }

    private func record(_ keys: String, of server: TestServer, in path: String) async throws {
        let backup = try RunningBackup(path, of: [server.endpoint], to: path + "-far")
        for key in keys { try await backup.claim(try await put("\(key)", into: server), remotely: true) }
        await backup.kill()
    }

    @Test func aQuietClusterIsRestoredAfterARevert() async throws {
        try await withRevert { server, path in
            let far = path + "-far"
            let backup = try RunningBackup(path, of: [server.endpoint], to: far)
            try await eventually(backup.log) { try files("snapshot-", in: far).count { !$0.hasSuffix(".part") } == 2 }
            await backup.kill()
            // The line that the cluster has lost is the longer one.
            let refusal = try await utl([
                "backup", "restore", far, "--data-dir", path + ".new",
                "--initial-cluster=default=http://localhost:2380,b=http://localhost:2381",
            ])
            let named = try #require(refusal.errorText.firstMatch(of: /--history \S+ --revision \d+/)).output
            #expect(refusal.status == 1)
            for flags in [[], named.split(separator: " ").map(String.init)] {
                let page = try await withRestored(far, flags, on: server.program) { try await $0.everything() }
                #expect(page.entries.map(\.key) == ["a"], "\(flags)")
            }
        }
    }

    @Test func aHostThatGoesBackInTimeMixesNoChanges() async throws {
        try await withRevert { server, path in
            let far = path + "-far"
            try await put("vw", into: server)
            for keys in ["xy", "z"] { try await record(keys, of: server, in: path) }
            #expect(
                try await withRestored(far, on: server.program) { try await $0.everything() } == server.everything())
            let old = try await withRestored(
                far, ["--history", RunningBackup.list(far)[0].history], on: server.program
            ) { try await $0.everything() }
            #expect(old.entries.map(\.key) == ["a", "b", "c", "d"])
        }
    }

    @Test func aStopWaitsForTheLastSnapshot() async throws {
        try await withMember { server, path in
            let backup = try RunningBackup(path, of: [server.endpoint], ["--snapshot-interval=1s"], to: path + "-far")
            try await eventually(backup.log) { backup.log.ranges(of: "took a snapshot").count > 1 }
            backup.child.signal(.terminate)
            #expect(await backup.child.waitForEnd()?.status == 0)
            try await utl(["backup", "list", path + "-far", "--verify"]).succeeded()
        }
    }

    @Test func aNewRecipientRestoresAtOnce() async throws {
        guard has("age") else { return }
        try await withMember { server, path in
            for name in ["a", "b"] {
                let (key, far) = (try await newKey(at: path + name), path + "-far")
                let backup = try RunningBackup(path, of: [server.endpoint], ["--encrypt-to", key.recipient], to: far)
                try await backup.claim(try await put(name, into: server), remotely: true)
                await backup.kill()
                let page = try await withRestored(far, ["--identity", key.file], on: server.program) {
                    try await $0.everything()
                }
                #expect(try await page == server.everything())
            }
        }
    }

    /// Changes still arrive, but a listing fails at a file in the place of a history.
    @Test func aStoreThatCannotBeComparedIsNotCalledCurrent() async throws {
        try await withMember { server, path in
            let (far, obstacle) = (path + "-far", path + "-far/history-20200101T000000000Z")
            let backup = try RunningBackup(path, of: [server.endpoint], ["--keep=16s"], to: far)
            try await backup.claim(1, remotely: true)
            try Data().write(to: URL(fileURLWithPath: obstacle))
            try await eventually(backup.log) { try await backup.metric("remote_age_seconds") > 4 }
            try FileManager.default.removeItem(atPath: obstacle)
            try await backup.claim(1, remotely: true)
            #expect(try await shell("cd \(far); martletctl backup run s3:/backups").errorText.contains("s3://"))
        }
    }
}
