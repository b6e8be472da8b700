import Foundation
import MartletBackupFormat
import MartletBackupRestoring
import MartletClient
import Synchronization
import TestSupport
import Testing

/// What the backup calls restorable restores, and what stops it passes without an operator.
@Suite(.needsOwnProcess) struct BackupHealthTests {
    private func expectRestores(_ path: String, _ server: TestServer) async throws {
        let restored = try await withRestored(path, on: server.program) { try await $0.everything() }
        #expect(try await restored == server.everything())
    }

    /// The granted seconds of each key's lease.
    private func leases(in path: String, _ flags: [String] = [], on program: ServerProgram) async throws -> [Int64?] {
        try await withRestored(path, flags, on: program) { server in
            try await withClient([server.endpoint]) { client in
                var found: [Int64?] = []
                for lease in try await client.everything().entries.compactMap(\.lease) {
                    found.append(try await client.status(of: lease)?.timeToLive.components.seconds)
                }
                return found
            }
        }
    }

    @Test func manyNewLeasesKeepTheirTime() async throws {
        try await withMember(arguments: ["--unsafe-no-fsync"]) { server, path in
            let backup = try RunningBackup(path, of: [server.endpoint])
            try await backup.claim(1)
            // They reach it in one response.
            backup.child.signal(.stop)
            let revision = try await withClient([server.endpoint]) { client in
                for block in 0..<15 {
                    var puts: [Transaction.Operation] = []
                    for number in 0..<100 {
                        let lease = try await client.grantLease(timeToLive: .seconds(86_400)).id
                        puts.append(.put("\(block)/\(number)", "", lease: lease))
                    }
                    try await client.commit(Transaction().then(puts))
                }
                return try await client.everything().revision
            }
            backup.child.signal(.resume)
            try await backup.claim(revision)
            #expect(try await leases(in: path, on: server.program) == Array(repeating: 86_400, count: 1500))
        }
    }

    @Test func aLeaseThatIsGrantedAgainHasItsNewTime() async throws {
        try await withMember { server, path in
            let backup = try RunningBackup(path, of: [server.endpoint])
            try await backup.claim(1)
            for (seconds, revision): (Int, Int64) in [(100, 2), (900, 4)] {
                if revision > 2 { _ = try await server.ctl("lease revoke 7") }
                let grant = #"{"ID":7,"TTL":\#(seconds)}"#
                try await shell("curl -sf --noproxy '*' -d '\(grant)' \(server.endpoint)/v3/lease/grant").succeeded()
                _ = try await server.ctl("put k v --lease=7")
                try await backup.claim(revision)
            }
            #expect(try await leases(in: path, on: server.program) == [900])
        }
    }

    /// The lease is gone before the backup asks about the second put.
    @Test func aLeaseKeepsATimeThatWasKnownBefore() async throws {
        try await withMember { server, path in
            var backup = try RunningBackup(path, of: [server.endpoint])
            try await backup.claim(1)
            let id = try await server.ctl("lease grant 900").split(separator: " ")[1]
            _ = try await server.ctl("put k 1 --lease=\(id)")
            try await backup.claim(2)
            await backup.kill()
            for line in ["put k 2 --lease=\(id)", "lease revoke \(id)"] { _ = try await server.ctl(line) }
            backup = try RunningBackup(path, of: [server.endpoint])
            try await backup.claim(4)
            let text = try await withRestored(path, ["--revision=3"], on: server.program) {
                try await $0.ctl("lease timetolive \(id)")
            }
            #expect(text.contains("TTL(900s)"))
        }
    }

    /// A directory in the place of its file keeps a snapshot from being written.
    @Test func usersThatNoSnapshotHasShowInTheAge() async throws {
        try await withMember { server, path in
            let backup = try RunningBackup(path, of: [server.endpoint])
            try await eventually { try await backup.metric("verified_age_seconds") < 60 }
            try await shell("mkdir -p \(path)/snapshot.part/x").succeeded()
            _ = try await server.ctl("user add ann --no-password")
            try await eventually(backup.log) { try await backup.metric("age_seconds") > 4 }
            try FileManager.default.removeItem(atPath: path + "/snapshot.part")
            try await backup.claim(1)
        }
    }

    /// Revision 2 has a lease of 900 s, and the server crashes before the backup asks for that TTL.
    private func backUpUnansweredLease(of server: TestServer, to path: String) async throws -> RunningBackup {
        let backup = try RunningBackup(path, of: [server.endpoint], ["--flush-interval=1h"])
        try await backup.claim(1)
        _ = try await withClient([server.endpoint]) { client in
            try await client.put("k", "", lease: client.grantLease(timeToLive: .seconds(900)).id)
        }
        try await Task.sleep(for: .seconds(1))
        await server.crash()
        // The last change of a cluster that may be gone is written, but not called whole.
        try await backup.reach(2)
        #expect(try await backup.metric("revision") == 1 && backup.log.contains("no answer about leases"))
        return backup
    }

    @Test(arguments: [false, true]) func aLeaseWithoutAnAnswerGetsASnapshot(restarting: Bool) async throws {
        try await withMember { server, path in
            var backup = try await backUpUnansweredLease(of: server, to: path)
            if restarting {
                await backup.kill()
                backup = try RunningBackup(path, of: [server.endpoint])
            }
            server = try await TestServer.start(server.program, server.options)
            try await backup.claim(2)
            #expect(try await leases(in: path, on: server.program) == [900])
        }
    }

    /// The server returns and takes more puts. A second backup, which gets `environment`, adds them and a snapshot.
    /// - Returns: the last revision.
    @discardableResult private func backUpPastUnansweredLease(
        of server: inout TestServer, to path: String, afterGap: Bool = false, environment: [String: String] = [:]
    ) async throws -> Int64 {
        try await backUpUnansweredLease(of: server, to: path).kill()
        server = try await TestServer.start(server.program, server.options)
        let revision = try await put("abc", into: server)
        if afterGap { _ = try await server.ctl("compact \(revision)") }
        let backup = try RunningBackup(path, of: [server.endpoint], environment: environment)
        try await backup.claim(revision)
        #expect(backup.log.contains("beginning a new history") == afterGap)
        await backup.kill()
        return revision
    }

    /// The target lies between the change without an answer and that snapshot. A gap puts it into the next history.
    @Test(arguments: [false, true]) func aLeaseWithoutAnAnswerHasItsTimeBeforeTheSnapshot(afterGap: Bool) async throws {
        try await withMember { server, path in
            try await backUpPastUnansweredLease(of: &server, to: path, afterGap: afterGap)
            #expect(try await leases(in: path, ["--revision=2"], on: server.program) == [900])
        }
    }

    @Test(arguments: [false, true]) func aClockSetBackHidesNoLaterTimeToLive(afterGap: Bool) async throws {
        try await withMember { server, path in
            let folder = URL(fileURLWithPath: path).deletingLastPathComponent().path
            guard let clock = try await ClockStep.make(in: folder, for: "backup") else { return }
            try clock.set(path, ahead: -3600)
            try await backUpPastUnansweredLease(
                of: &server, to: path, afterGap: afterGap, environment: clock.environment(path))
            #expect(try await leases(in: path, ["--revision=2"], on: server.program) == [900])
        }
    }

    /// A client may have granted the ID again meanwhile, with another TTL.
    @Test func aTimeToLiveFromALaterSnapshotGetsAWarning() async throws {
        try await withMember { server, path in
            let revision = try await backUpPastUnansweredLease(of: &server, to: path)
            for target in [2, revision] {
                let restore = try await utl(
                    ["backup", "restore", path, "--revision=\(target)", "--data-dir", "\(path)-\(target)"])
                try restore.succeeded()
                #expect(restore.errorText.contains("have got that of the next snapshot: 1") == (target == 2))
            }
        }
    }

    @Test func aStoreThatFailsOnALaterMarkStillRestores() async throws {
        try await withMember { server, path in
            try await backUpPastUnansweredLease(of: &server, to: path)
            let store = MemoryStore()
            for name in try FileManager.default.subpathsOfDirectory(atPath: path) {
                guard let bytes = try? Data(contentsOf: URL(fileURLWithPath: "\(path)/\(name)")) else { continue }
                store.contents.withLock { $0.objects[name] = Array(bytes) }
            }
            let marks = Set(store.list().filter { $0.contains("/mark-") })
            var (restore, warnings) = (BackupRestore(BackupLocation(store)), [String]())
            restore.target = .revision(2)
            let (point, entries) = try restore.entries(in: [([0], [0])], warn: { warnings.append($0) }) { _, total in
                // The one change has been replayed. The check of the users, which comes before, needs the marks too.
                if total == 1 { store.contents.withLock { $0.failing = marks } }
            }
            #expect(entries.map(\.count) == [1] && point.unknownLeases.count == 1)
            #expect(warnings.contains { $0.contains("later snapshots cannot be read") })
        }
    }

    @Test func damagedLeasesOfAMarkLendNoTimeToLive() {
        let (cut, negative): ([UInt8], [UInt8]) = ([0x08], [0x08, 4, 0x10] + Array(repeating: 0xFF, count: 9) + [1])
        let values = [cut, negative] + [(1, 900), (2, 0), (3, .max)].map { ChangeBatch.leaseRow($0, seconds: $1) }
        let rows = values.map { MarkedState.Row(bucket: Array("lease".utf8), key: [1], value: $0) }
        #expect(MarkedState(revision: 2, time: 0, steps: 0, rows: rows).timesToLive == [1: 900])
    }

    @Test(arguments: ["missing", "damaged", "directory"]) func healsALossBehindItsSnapshot(loss: String) async throws {
        try await withMember { server, path in
            let flags = loss == "damaged" ? ["--verify-interval=1s"] : []
            let backup = try RunningBackup(path, of: [server.endpoint], flags)
            for keys in ["", "a", "b", "c"] { try await backup.reach(try await put(keys, into: server)) }
            try await eventually(backup.log) { try await backup.metric("verified_age_seconds").isFinite }
            let victim = try #require(try files("changes-", in: path).first)
            if loss == "damaged" {
                try contents(victim).dropLast().write(to: URL(fileURLWithPath: victim))
            } else {
                try FileManager.default.removeItem(atPath: loss == "missing" ? victim : path)
            }
            try await eventually(backup.log) { backup.log.contains("taking another snapshot") }
            try await backup.claim(try await put("d", into: server))
            #expect(try await backup.metric("failures_total") > 0)
            try await expectRestores(path, server)
        }
    }

    @Test func expiryMakesRoomOnAFullDisk() async throws {
        try await SmallFileSystem.with(for: "backup") { disk in
            try await withMember { server, _ in
                let path = disk.directory + "/backup"
                func putNoise(_ count: Int) async throws -> Int64 {
                    let value = ByteString(bytes: (0..<count).map { _ in UInt8.random(in: 0...255) })
                    return try await withClient([server.endpoint]) { try await $0.put("k", value) }
                }
                _ = try await putNoise(300_000)
                var backup = try RunningBackup(path, of: [server.endpoint], ["--snapshot-interval=1s"])
                try await backup.reach(2)
                try await eventually(backup.log) { try files("snapshot-", in: path).count > 2 }
                await backup.kill()
                for part in ["received.part", "snapshot.part"] {
                    try? FileManager.default.removeItem(atPath: "\(path)/\(part)")
                }
                try disk.fill()
                let last = try await putNoise(50_000)
                // The control: while nothing expires there is no room.
                backup = try RunningBackup(path, of: [server.endpoint], [])
                try await eventually(backup.log) { backup.log.contains("no space left") }
                await backup.kill()
                backup = try RunningBackup(path, of: [server.endpoint], ["--keep=5s"])
                try await backup.claim(last)
                try await expectRestores(path, server)
            }
        }
    }

    /// The member's log has a disk of its own, so it goes on with the changes.
    @Test func leavesAMemberThatGivesNoSnapshots() async throws {
        guard let martlet = Programs.martlet(for: "backup") else { return }
        try await SmallFileSystem.with(for: "backup") { disk in
            try await withDirectory { directory in
                var all = (0..<3).map { number in
                    TestServer.Options(
                        dataDirectory: "\(number == 0 ? disk.directory : directory)/m\(number)",
                        arguments: ["--wal-dir=\(directory)/wal\(number)"])
                }
                let initialMembers = all.indices.map { "m\($0)=\(all[$0].peerURL)" }.joined(separator: ",")
                for number in all.indices {
                    (all[number].name, all[number].initialCluster) = ("m\(number)", initialMembers)
                }
                var servers = try all.map { try TestServer(martlet, $0) }
                for server in servers { _ = try await server.everything() }
                await servers[1].crash()
                let backup = try RunningBackup(
                    directory + "/backup", of: servers.prefix(2).map(\.endpoint), ["--snapshot-interval=1s"])
                try await backup.claim(1)
                servers[1] = try await TestServer.start(martlet, all[1])
                try disk.fill()
                try await withClient([servers[2].endpoint]) { client in
                    try await eventually(backup.log) {
                        _ = try? await client.put("k", ByteString(bytes: [UInt8](repeating: 1, count: 100_000)))
                        let later = backup.log.components(separatedBy: "watching \(servers[1].endpoint)").dropFirst()
                        return later.last?.contains("took a snapshot") == true
                    }
                }
                #expect(backup.log.contains("no snapshot from \(servers[0].endpoint)"))
                for server in servers { await server.crash() }
            }
        }
    }

    @Test(arguments: [true, false]) func passesValuesAboveItsLimit(fromMartlet: Bool) async throws {
        let program = fromMartlet ? Programs.martlet(for: "backup") : Programs.etcd35(for: "backup")
        try await withMember(program, arguments: ["--max-request-bytes=\(32 << 20)"]) { server, path in
            let backup = try RunningBackup(path, of: [server.endpoint])
            try await backup.claim(1)
            let limits = "--command-timeout=\(patience.components.seconds)s --max-request-bytes \(32 << 20)"
            let ctl = "martletctl --endpoints \(server.endpoint) \(limits)"
            try await shell("head -c \(17 << 20) /dev/zero | \(ctl) put large && \(ctl) del large").succeeded()
            try await backup.claim(3)
            #expect(backup.log.contains("in fragments without a limit"))
            let found = try await shell("martletctl backup get \(path) large --revision 2 --print-value-only | wc -c")
            #expect(try found.succeeded() == "\(17 << 20 + 1)\n")
        }
    }

    @Test func goesOnAfterARecoveryWithAuthentication() async throws {
        try await withMember(arguments: ["--bcrypt-cost=4"]) { server, path in
            try await put(String(repeating: "k", count: 100), into: server)
            for line in ["user add root:a", "auth enable"] { _ = try await server.ctl(line) }
            let backup = try RunningBackup(path, of: [server.endpoint], ["--user=root:a"])
            try await backup.claim(101)
            await server.stop()
            try await utl(["recover", server.options.dataDirectory, "--yes", "--bump-revision=1000000000"]).succeeded()
            server = try await TestServer.start(server.program, server.options)
            try await backup.claim(1_000_000_101)
        }
    }
}
