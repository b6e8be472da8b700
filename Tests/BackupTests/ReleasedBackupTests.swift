import Foundation
import MartletClient
import MartletOperations
import TestSupport
import Testing

/// A backup that a release has written, as `Tests/Released` records it.
@Suite struct ReleasedBackupTests {
    @Test(arguments: ["24c0f6e", "0.1.0"]) func restoresWhole(release: String) async throws {
        guard let martlet = Programs.martlet(for: "released backups") else { return }
        try await withDirectory { directory in
            let archive = "\(PackageFiles.root)/Tests/Released/backup-\(release).tar.gz"
            try await Subprocess.run("/usr/bin/env", ["tar", "xzf", archive, "-C", directory]).succeeded()
            let recorded = try JSONSerialization.jsonObject(with: contents(directory + "/keys-by-revision.json"))
            let revisions = try #require(recorded as? [String: [[String: Any]]])
            #expect(revisions.count == 2)
            let history = try #require(try await RunningBackup.list(directory + "/backup").first).history
            try await continueWhatItHolds(directory + "/backup", on: martlet)
            for (revision, rows) in revisions {
                let found = try await withRestored(
                    directory + "/backup", ["--revision", revision, "--history", history], on: martlet
                ) {
                    try await $0.everything().entries
                }
                let texts = found.map { entry in
                    [entry.key.data, entry.value.data].map { $0.base64EncodedString() }
                        + [entry.createRevision, entry.modRevision, entry.version].map { "\($0)" }
                }
                let fields = ["key", "value", "create_revision", "mod_revision", "version"]
                #expect(texts == rows.map { row in fields.map { "\(row[$0] ?? "")" } })
            }
        }
    }

    /// Its cluster is gone, so the history is continued by hand. A backup of the restored cluster adds another.
    private func continueWhatItHolds(_ path: String, on martlet: ServerProgram) async throws {
        do {
            let writer = try BackupWriter(path)
            let end = try #require(try writer.end())
            var (batch, changes) = (ChangeBatch(after: end.position), RevisionChanges(end.position.revision + 1))
            changes.put([0x7A], [0x31], created: changes.revision, version: 1, lease: 0)
            batch.append(changes, at: end.time + 1)
            batch.position.runTime = 1
            try writer.write(batch, timesToLive: [:], history: end.history)
        }
        try await withRestored(path, on: martlet) { server in
            let value = try await server.ctl("get z")
            #expect(value == "z\n1\n")
            let backup = try RunningBackup(path, of: [server.endpoint])
            try await backup.reach(try await put("y", into: server), histories: 2)
            await backup.kill()
        }
        try await utl(["backup", "list", path, "--verify"]).succeeded()
    }
}
