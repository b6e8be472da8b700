import Foundation
import MartletClient
import TestSupport
import Testing

/// A backup that a release has written, as `Tests/Released` records it.
@Suite struct ReleasedBackupTests {
    @Test(arguments: ["24c0f6e"]) func restoresWhole(release: String) async throws {
        guard let martlet = Programs.martlet(for: "released backups") else { return }
        try await withDirectory { directory in
            let archive = "\(PackageFiles.root)/Tests/Released/backup-\(release).tar.gz"
            try await Subprocess.run("/usr/bin/env", ["tar", "xzf", archive, "-C", directory]).succeeded()
            let recorded = try JSONSerialization.jsonObject(with: contents(directory + "/keys-by-revision.json"))
            let revisions = try #require(recorded as? [String: [[String: Any]]])
            #expect(revisions.count == 2)
            for (revision, rows) in revisions {
                let found = try await withRestored(directory + "/backup", ["--revision", revision], on: martlet) {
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
}
