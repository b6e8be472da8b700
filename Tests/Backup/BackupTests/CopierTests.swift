import Foundation
import MartletBackupFormat
import MartletBackupRecording
import MartletBackupStores
import Synchronization
import TestSupport
import Testing

/// A directory and its copy differ, and no receipt says which is right.
@Suite(.needsOwnProcess) struct CopierTests {
    /// Copies the directory to `store` beside it, lets `change` work on both, and compares them as a backup does.
    /// - Returns: what reading back has found, what is left behind, and the warnings of two comparisons behind each of
    ///   two listings.
    private func compare(_ local: String, after change: (_ store: String) throws -> Void) throws -> (
        faulty: [String]?, left: [String], warnings: [String]
    ) {
        try FileManager.default.copyItem(atPath: local, toPath: local + "-store")
        try change(local + "-store")
        let warnings: Mutex<[String]> = Mutex([])
        let copier = try Copier(
            of: local, to: BackupDestination(DirectoryStore(local + "-store"), recipients: []),
            warn: { text in warnings.withLock { $0.append(text) } })
        _ = try copier.list()
        let faulty = try copier.readBack(copier.localTimelines())
        for _ in 0..<2 {
            for _ in 0..<2 {
                try copier.sendSnapshot(copier.localTimelines())
                try copier.sendBacklog(copier.localTimelines())
            }
            _ = try copier.list()
        }
        return (faulty, try copier.state.leftBehind(of: copier.localTimelines()), warnings.withLock { $0 })
    }

    private func file(_ prefix: String, in directory: String) throws -> String {
        try #require(FileManager.default.subpathsOfDirectory(atPath: directory).sorted().first { $0.contains(prefix) })
    }

    /// Without links nothing shows that the store has not forked.
    @Test func aHistoryOfFormat2GetsNoFile() async throws {
        try await withDirectory { directory in
            let archive = "\(PackageFiles.root)/Tests/Released/backup-19e9dfd.tar.gz"
            try await Subprocess.run("/usr/bin/env", ["tar", "xzf", archive, "-C", directory]).succeeded()
            let local = directory + "/backup"
            let (other, unsent) = try (file("changes-000000000003", in: local), file("changes-000000000062", in: local))
            let found = try compare(local) { store in
                try Data("another line's".utf8).write(to: URL(fileURLWithPath: "\(store)/\(other)"))
                try FileManager.default.removeItem(atPath: "\(store)/\(unsent)")
            }
            #expect(try contents("\(local)-store/\(other)") == Data("another line's".utf8))
            #expect(found.left.contains(unsent))
            #expect(!FileManager.default.fileExists(atPath: "\(local)-store/\(unsent)"))
        }
    }

    @Test func aFileThatCannotBeOpenedIsNotTakenForDamaged() async throws {
        try await withMember { _, local in
            let store = try DirectoryStore(creating: local + "-store")
            try FileManager.default.createSymbolicLink(atPath: local + "-store/loop", withDestinationPath: "loop")
            for (name, isUnavailable) in [("loop", true), ("absent", false)] {
                let damage = #expect(throws: BackupDamage.self) { try store.open(name) }
                #expect(damage?.isUnavailable == isUnavailable)
            }
        }
    }

    /// A store may take small objects, and refuse an upload in parts.
    @Test func onlyASnapshotShowsThatTheStoreTakesTheBackup() async throws {
        try await withMember { server, local in
            let backup = try RunningBackup(local, of: [server.endpoint])
            try await backup.reach(try await put("k", into: server))
            try await eventually {
                try BackupLocation(directory: local).timelines().contains { !$0.heartbeats.isEmpty }
            }
            await backup.kill()
            let store = try DirectoryStore(creating: local + "-store")
            let copier = try Copier(of: local, to: BackupDestination(store, recipients: []))
            _ = try copier.list()
            try copier.sendHeartbeats(copier.localTimelines().flatMap(\.heartbeats))
            #expect(try !store.list().isEmpty && !FileManager.default.fileExists(atPath: local + "/accepted-by"))
            try copier.sendContinuation(copier.localTimelines())
            try copier.sendSnapshot(copier.localTimelines())
            #expect(FileManager.default.fileExists(atPath: local + "/accepted-by"))
        }
    }

    @Test(arguments: [false, true]) func theSoundSideStays(isObjectDamaged: Bool) async throws {
        try await withMember { server, _ in
            try await withDirectory { directory in
                let local = directory + "/backup"
                let backup = try RunningBackup(local, of: [server.endpoint])
                try await backup.reach(try await put("k", into: server))
                await backup.kill()
                let snapshot = try file("snapshot-", in: local)
                let sound = try contents("\(local)/\(snapshot)")
                var damaged = sound
                damaged[sound.count / 2] ^= 1
                let found = try compare(local) { store in
                    try damaged.write(to: URL(fileURLWithPath: "\(isObjectDamaged ? store : local)/\(snapshot)"))
                }
                #expect(found.faulty == [snapshot] && found.left.isEmpty)
                #expect(found.warnings.map { $0.contains(snapshot) } == (isObjectDamaged ? [] : [true, true]))
                #expect(try contents("\(local)-store/\(snapshot)") == sound)
            }
        }
    }
}
