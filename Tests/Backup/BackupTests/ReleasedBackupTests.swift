import Foundation
import MartletClient
import TestSupport
import Testing

/// A backup that a release has written, as `Tests/Released` records it.
@Suite(.needsOwnProcess) struct ReleasedBackupTests {
    @Test(arguments: [
        "24c0f6e", "0.1.0", "19e9dfd", "0.2.0", "8653fc1", "0.3.0", "08192d7", "0.4.0", "5180584", "0.5.0",
        "3ead727", "0.6.0",
    ])
    func restoresWhole(release: String) async throws {
        guard let martlet = Programs.martlet(for: "released backups") else { return }
        try await withDirectory { directory in
            try await unpack(release, into: directory)
            let recorded = try JSONSerialization.jsonObject(with: contents(directory + "/keys-by-revision.json"))
            let revisions = try #require(recorded as? [String: [[String: Any]]])
            #expect(revisions.count >= 2)
            let history = try #require(try await RunningBackup.list(directory + "/backup").first).history
            try await continueWhatItHolds(directory + "/backup", on: martlet)
            for (revision, rows) in revisions {
                let found = try await withRestored(
                    directory + "/backup", ["--revision", revision, "--history", history], on: martlet
                ) {
                    try await $0.everything().entries
                }
                expect(found, toBe: rows)
            }
        }
    }

    @Test(arguments: ["0.4.0", "0.5.0", "0.6.0"]) func restoresItsUsers(release: String) async throws {
        guard let martlet = Programs.martlet(for: "released backups") else { return }
        try await withDirectory { directory in
            try await unpack(release, into: directory)
            let recorded = try JSONDecoder().decode(
                [String: [String]].self, from: contents(directory + "/users-by-revision.json"))
            #expect(Set(recorded.values).count >= 2)
            for (revision, users) in recorded {
                let found = try await withRestored(directory + "/backup", ["--revision", revision], on: martlet) {
                    try await $0.ctl("user list")
                }
                #expect(found.split(separator: "\n").map(String.init) == users, "revision \(revision)")
            }
        }
    }

    /// The second history has the writer's verdict that it continues the first.
    @Test(arguments: ["0.5.0", "0.6.0"]) func restoresAcrossAGap(release: String) async throws {
        guard let martlet = Programs.martlet(for: "released backups") else { return }
        try await withDirectory { directory in
            try await unpack(release, into: directory)
            let recorded = try JSONSerialization.jsonObject(with: contents(directory + "/keys-after-gap.json"))
            #expect(try await RunningBackup.list(directory + "/with-gap").count == 2)
            let found = try await withRestored(directory + "/with-gap", on: martlet) {
                try await $0.everything().entries
            }
            expect(found, toBe: try #require(recorded as? [[String: Any]]))
        }
    }

    private func expect(_ entries: [KeyValue], toBe rows: [[String: Any]]) {
        let texts = entries.map { entry in
            [entry.key.data, entry.value.data].map { $0.base64EncodedString() }
                + [entry.createRevision, entry.modRevision, entry.version].map { "\($0)" }
        }
        let fields = ["key", "value", "create_revision", "mod_revision", "version"]
        #expect(texts == rows.map { row in fields.map { "\(row[$0] ?? "")" } })
    }

    private func unpack(_ release: String, into directory: String) async throws {
        let archive = "\(PackageFiles.root)/Tests/Released/backup-\(release).tar.gz"
        try await Subprocess.run("/usr/bin/env", ["tar", "xzf", archive, "-C", directory]).succeeded()
    }

    /// A backup of the restored cluster adds a history of the present version, which is the newest then.
    private func continueWhatItHolds(_ path: String, on martlet: ServerProgram) async throws {
        try await withRestored(path, on: martlet) { server in
            let backup = try RunningBackup(path, of: [server.endpoint])
            try await backup.reach(try await put("y", into: server), histories: 2)
            await backup.kill()
        }
        let value = try await withRestored(path, on: martlet) { try await $0.ctl("get y") }
        #expect(value == "y\n1\n")
        try await utl(["backup", "list", path, "--verify"]).succeeded()
    }
}
