import Base
import Foundation
import MartletBackupFormat
import MartletBackupRecording
import MartletClient
import TestSupport
import Testing

/// `martletutl backup restore` with its targets, and with damaged files.
@Suite(.needsOwnProcess) struct BackupRestoreTests {
    /// A snapshot at revision 1, and a file for each of the revisions 2 to 5. Key `b` has a lease of 500 s. Key `c` has
    /// one that had ended when the backup saw it.
    /// - Parameter body: gets the backup, and a time behind each revision.
    private func withBackup(_ body: (String, TestServer, [Int64: String]) async throws -> Void) async throws {
        guard let martlet = Programs.martlet(for: "backup") else { return }
        try await withDirectory { directory in
            let server = try await TestServer.start(martlet, .init(dataDirectory: directory + "/data"))
            var backup = try RunningBackup(directory + "/backup", of: [server.endpoint])
            var times: [Int64: String] = [:]
            func note(_ revision: Int64) async throws {
                try await backup.reach(revision)
                times[revision] = RFC3339.text(milliseconds: Int64(Date().timeIntervalSince1970 * 1000))
                try await Task.sleep(for: .milliseconds(2))
            }
            try await note(1)
            try await withClient([server.endpoint]) { client in
                try await note(client.put("a", "1"))
                try await note(client.put("b", "2", lease: client.grantLease(timeToLive: .seconds(500)).id))
                try await note(client.put("a", "3"))
                await backup.kill()
                let lease = try await client.grantLease(timeToLive: .seconds(400)).id
                try await client.put("c", "4", lease: lease)
                try await client.revoke(lease)
                backup = try RunningBackup(backup.directory, of: [server.endpoint])
                try await note(6)
            }
            backup.child.signal(.terminate)
            _ = await backup.child.waitForEnd()
            try await body(backup.directory, server, times)
            await server.crash()
        }
    }

    private func restore(_ path: String, _ flags: String...) async throws -> Subprocess.Result {
        defer { try? FileManager.default.removeItem(atPath: path + ".new") }
        let result = try await utl(["backup", "restore", path, "--data-dir", path + ".new"] + flags)
        #expect(FileManager.default.fileExists(atPath: path + ".new") == (result.status == 0) && !result.signalled)
        #expect(!FileManager.default.fileExists(atPath: path + ".new.restoring"))
        return result
    }

    @Test func targetsLeasesAndFlags() async throws {
        try await withBackup { path, server, times in
            // The backup was killed at revision 4, and does not know when the next one was written.
            #expect(try await restore(path, "--time", times[4] ?? "").errorText.contains("was not recorded"))
            for (revision, time) in times where revision != 4 {
                #expect(try await restore(path, "--time", time).succeeded().hasPrefix("restored revision \(revision) "))
            }
            try await withRestored(path, ["--revision=5", "--lease-ttl=77s"], on: server.program) { restored in
                let leases = try await restored.everything().entries.compactMap(\.lease)
                for (lease, seconds) in zip(leases, [500, 77]) {
                    #expect(try await restored.ctl("lease timetolive \(lease)").contains("TTL(\(seconds)s)"))
                }
                #expect(try await restored.ctl("get a --rev=2") == "a\n1\n" && leases.count == 2)
            }
            try await withRestored(path, ["--bump-revision=1000", "--mark-compacted"], on: server.program) { restored in
                let (page, original) = (try await restored.everything(), try await server.everything())
                #expect(page.revision == 1006 && page.entries == original.entries)
                #expect(try await restored.ctl("lease list").hasPrefix("found 1 leases"))
            }
            var clusters: [Substring?] = []
            // The time for unknown leases changes the state only at revision 5.
            let ttl = "--lease-ttl=9s"
            for (target, bump) in [("3", 9), ("3 \(ttl)", 9), ("4", 9), ("3", 4), ("3", 5), ("5", 9), ("5 \(ttl)", 9)] {
                let flags = "--revision \(target) --bump-revision=\(bump) --mark-compacted"
                let result = try await shell("martletutl backup restore \(path) --data-dir \(path).\(UUID()) \(flags)")
                clusters.append(try result.succeeded().firstMatch(of: /to cluster (\w+)/)?.1)
            }
            let low = try await restore(path, "--revision=3", "--bump-revision=3")
            #expect(low.status == 1 && low.errorText.contains("clients may have seen 6"))
            #expect(clusters[0] == clusters[1] && Set(clusters).count == clusters.count - 1)
            for (flag, error) in [
                ("--revision=7", "revisions 1 to 6"), ("--revision=0", "above 0"), ("--history=x", "there is no x"),
                ("--time=2001-01-01T00:00:00Z", "revisions 1 to 6"), ("--time=2001-02-30T00:00:00Z", "such as"),
                ("--time=9001-01-01T00:00:00Z", "future"), ("--time=noon", "such as"),
                ("--lease-ttl=0s", "--lease-ttl"),
                ("--initial-cluster=default=http://localhost:2380,b=http://localhost:2381", "same --revision"),
            ] { #expect(try await restore(path, flag).errorText.contains(error), "\(flag)") }
        }
    }

    @Test(arguments: [false, true]) func aCompactedRestoreHasNoRoomForReplacedValues(inSnapshot: Bool) async throws {
        try await withMember { server, path in
            let first = try await put("ad", into: server)
            let early = inSnapshot ? nil : try RunningBackup(path, of: [server.endpoint])
            try await early?.claim(first)
            let revision = try await withClient([server.endpoint]) { client in
                for round: UInt8 in 0..<40 {
                    try await client.put("b", ByteString(bytes: [UInt8](repeating: round, count: 500_000)))
                    try await client.put("c", "\(round)")
                    if round % 7 == 0 { try await client.delete(.key("c")) }
                }
                try await client.delete(.key("d"))
                try await client.delete(.key("a"))
                return try await client.everything().revision
            }
            let backup = try early ?? RunningBackup(path, of: [server.endpoint])
            try await backup.claim(revision)
            try await withRestored(path, ["--bump-revision=1000", "--mark-compacted"], on: server.program) { restored in
                let (page, original) = (try await restored.everything(), try await server.everything())
                #expect(page.revision == revision + 1000 && page.entries == original.entries)
                let status = try await withClient([restored.endpoint]) { try await $0.status() }
                #expect(status.databaseBytes < 5 << 20)
            }
        }
    }

    @Test func damagedAndMissingFilesAreNamed() async throws {
        try await withBackup { path, server, times in
            let changes = try files("changes-", in: path)
            let (victim, whole) = (changes[2], try contents(changes[2]))
            // The name of a missing file is known up to its revisions.
            let named = try #require(victim.firstMatch(of: /.*changes-\d+-\d+/)).output
            var flipped = whole
            flipped[whole.count - 6] ^= 1
            for bytes in [flipped, whole.dropLast(), Data(), try contents(changes[1]), nil] {
                try bytes?.write(to: URL(fileURLWithPath: victim)) ?? FileManager.default.removeItem(atPath: victim)
                for result in [try await restore(path), try await restore(path, "--time", times[6] ?? "")] {
                    #expect(result.errorText.contains(named) && result.errorText.contains(" --revision 3\n"))
                }
                let listing = try await utl(["backup", "list", path, "--verify"])
                #expect(listing.status == 1 && listing.errorText.contains(named) && listing.text.contains(", 1, 3, "))
            }
            try await restore(path, "--revision=3").succeeded()

            // A running backup closes the gap with a snapshot.
            let backup = try RunningBackup(path, of: [server.endpoint])
            try await backup.reach(6)
            await backup.kill()
            #expect(try await restore(path).succeeded().contains("snapshot at revision 6"))

            // An older snapshot stands in for a damaged one, and retention keeps it.
            try whole.write(to: URL(fileURLWithPath: victim))
            let snapshots = try files("snapshot-", in: path)
            let sound = try contents(snapshots[1])
            try sound.dropLast(9).write(to: URL(fileURLWithPath: snapshots[1]))
            func expire(time: Int64 = .max, runTime: Int64 = .max) throws -> (removed: Int, damaged: [BackupDamage]) {
                var retention = Retention()
                return try retention.removeExpired(in: BackupWriter(path), time: time, runTime: runTime)
            }
            let expiry = try expire()
            #expect(expiry.removed == 0 && expiry.damaged.map(\.path) == [snapshots[1]])
            let result = try await restore(path)
            #expect(try result.succeeded().hasPrefix("restored revision 6") && result.errorText.contains(snapshots[1]))
            try sound.write(to: URL(fileURLWithPath: snapshots[1]))
            #expect(try expire(time: 0).removed == 0 && expire(runTime: 0).removed == 0)
            #expect(try expire().removed == changes.count + 2, "with a snapshot and its mark")
            try await restore(path).succeeded()
            try FileManager.default.removeItem(atPath: snapshots[1])
            #expect(try await restore(path).errorText.contains("the snapshot is missing"))
        }
    }
}
