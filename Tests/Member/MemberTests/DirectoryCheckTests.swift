import Foundation
import MartletMemberCore
import MartletMemberRuntime
import MartletPlatformLinux
import PlatformSim
import TestSupport
import Testing

@Suite("Check of a data directory") struct DirectoryCheckTests {
    @Test("Every golden directory is found in order", arguments: FixtureTests.directories)
    func golden(_ test: FixtureTests.Case) throws {
        guard let fixture = try FixtureArchive("etcd-\(test.version)/\(test.archive).tar.gz") else { return }
        let check = DirectoryCheck(fixture.path, on: LinuxDisk())
        #expect(!check.hasProblems, "\(check.findings)")
        #expect(check.findings.count { $0.level == .ok } >= 5, "\(check.findings)")
    }

    @Test(
        "Damage is found and told with its place",
        arguments: [
            ("torn-sector", false, "unexpected EOF"), ("crc-middle", true, "crc mismatch: expected: "),
            ("snap-bitflip", false, "crc mismatch"), ("db-both-metas", true, "checksum"),
            ("db-missing", true, "missing"),
            ("db-newer-meta", true, "behind the snapshot at 138"),
        ])
    func damaged(name: String, isProblem: Bool, text: String) throws {
        guard let fixture = try FixtureArchive("etcd-3.5.1/corrupt/\(name).tar.gz"),
            let damage = try FixtureArchive.damage(name, version: "3.5.1")
        else { return }
        let parent = URL(fileURLWithPath: fixture.path).deletingLastPathComponent().path
        let found = try FileManager.default.contentsOfDirectory(atPath: parent).first {
            FileManager.default.fileExists(atPath: "\(parent)/\($0)/member")
        }
        let check = DirectoryCheck("\(parent)/\(try #require(found))", on: LinuxDisk())
        #expect(check.hasProblems == isProblem, "\(check.findings)")
        var texts = [text]
        if let offset = damage["record_offset"] { texts.append("at position: \(offset)") }
        if name == "crc-middle" { texts.append("expected: \(try checksum(at: damage["record_offset"]))") }
        #expect(
            check.findings.contains { finding in
                finding.level != .ok && texts.allSatisfy { finding.text.contains($0) }
            }, "\(check.findings)")
    }

    /// The checksum of a record in the log that was damaged, from its dump.
    private func checksum(at offset: Int?) throws -> String {
        let file = "etcd-3.5.1/crash.wal.tsv"
        let fixtures = try #require(PackageFiles.fixtures(for: file))
        let lines = try String(contentsOfFile: "\(fixtures)/\(file)", encoding: .utf8).split(separator: "\n")
        let records = lines.map { $0.split(separator: "\t") }.filter { $0.count > 5 }
        return String(try #require(records.first { Int($0[1]) == offset })[5])
    }

    @Test("What a member left after a crash is in order, too")
    func ownDirectory() throws {
        let run = CrashRun(on: SimDisk(), changes: 60, seed: 5, stops: false)
        let check = DirectoryCheck("data", on: run.disk.crash(.loseUnsynced))
        #expect(!check.hasProblems, "\(check.findings)")
    }
}
