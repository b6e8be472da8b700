import Foundation
import MartletBackupFormat
import MartletBackupRecording
import MartletBackupStores
import TestSupport
import Testing

/// A directory and its copy differ, and no receipt says which is right.
@Suite struct CopierTests {
    /// Copies the directory to `store` beside it, lets `change` work on both, and compares them as a backup does.
    /// - Returns: what reading back has found.
    @discardableResult
    private func compare(_ local: String, after change: (_ store: String) throws -> Void) throws -> [String]? {
        try FileManager.default.copyItem(atPath: local, toPath: local + "-store")
        try change(local + "-store")
        let copier = try Copier(of: local, to: BackupDestination(DirectoryStore(local + "-store"), recipients: []))
        _ = try copier.list()
        let faulty = try copier.readBack()
        try copier.sendMissing(copier.localLines())
        return faulty
    }

    private func file(_ prefix: String, in directory: String) throws -> String {
        try #require(FileManager.default.subpathsOfDirectory(atPath: directory).sorted().first { $0.contains(prefix) })
    }

    @Test(arguments: [false, true]) func aForkOfFormat2IsNotMixed(isMarked: Bool) async throws {
        try await withDirectory { directory in
            let archive = "\(PackageFiles.root)/Tests/Released/backup-19e9dfd.tar.gz"
            try await Subprocess.run("/usr/bin/env", ["tar", "xzf", archive, "-C", directory]).succeeded()
            let local = directory + "/backup"
            let (other, unsent) = try (file("changes-000000000003", in: local), file("changes-000000000062", in: local))
            try compare(local) { store in
                try Data("another line's".utf8).write(to: URL(fileURLWithPath: "\(store)/\(other)"))
                try FileManager.default.removeItem(atPath: "\(store)/\(unsent)")
                guard isMarked else { return }
                try FileManager.default.createDirectory(atPath: local + "/sent", withIntermediateDirectories: true)
                try Data("forked".utf8).write(to: URL(fileURLWithPath: "\(local)/sent/\(other.prefix { $0 != "/" })"))
            }
            #expect(try contents("\(local)-store/\(other)") == Data("another line's".utf8))
            #expect(FileManager.default.fileExists(atPath: "\(local)-store/\(unsent)") != isMarked)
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
                let faulty = try compare(local) { store in
                    try damaged.write(to: URL(fileURLWithPath: "\(isObjectDamaged ? store : local)/\(snapshot)"))
                }
                #expect(faulty == [snapshot])
                #expect(try contents("\(local)-store/\(snapshot)") == sound)
            }
        }
    }
}
