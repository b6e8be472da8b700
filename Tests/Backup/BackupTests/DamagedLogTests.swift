import Foundation
import MartletClient
import TestSupport
import Testing

/// The tools that read a log say so if it has lost entries that the database lacks.
@Suite(.needsOwnProcess) struct DamagedLogTests {
    private static let segment: String = "/member/wal/0000000000000000-0000000000000000.wal"

    /// Runs `body` on a killed member whose last 40 puts are in its log alone, with the offset of the 20th.
    private func withKilledMember(_ body: (TestServer, _ directory: String, _ offset: Int) async throws -> Void)
        async throws
    {
        try await withMember(arguments: ["--backend-batch-interval=1h"]) { server, _ in
            await server.stop()
            server = try await TestServer.start(server.program, server.options)
            try await server.awaitCheckpoint()
            try await withClient([server.endpoint]) { client in
                let value = ByteString(String(repeating: "v", count: 1000))
                for number in 1...40 { try await client.put("key-\(number)", value) }
            }
            await server.crash()
            let directory = server.options.dataDirectory
            let found = try contents(directory + Self.segment).range(of: Data("key-20".utf8))
            try await body(server, directory, try #require(found).lowerBound)
        }
    }

    private func overwrite(_ directory: String, at offset: Int, with bytes: Data) throws {
        let file = try FileHandle(forUpdating: URL(fileURLWithPath: directory + Self.segment))
        try file.seek(toOffset: UInt64(offset))
        try file.write(contentsOf: bytes)
        try file.close()
    }

    @Test func everyToolNamesAHole() async throws {
        try await withKilledMember { server, directory, offset in
            #expect(try await !utl(["recover", directory, "--dry-run"]).succeeded().contains("missing"))
            try overwrite(directory, at: offset / 4096 * 4096, with: Data(count: 4096))

            let copy = try await utl(["backup", "copy", "--data-dir", directory, "--backup-dir", directory + "2"])
            #expect(copy.status == 1 && copy.errorText.contains("records are missing"), "\(copy.errorText)")
            let status = try await utl(["snapshot", "status", directory + "/member/snap/db"])
            #expect(status.errorText.contains("records are missing"), "\(status.errorText)")
            let plan = try await utl(["recover", directory, "--dry-run", "-w", "json"])
            #expect(plan.errorText.contains("records are missing") && !plan.errorText.contains("nothing is lost"))
            #expect(plan.text.contains("lostUpTo"), "\(plan.text)")

            let report = try await utl(["recover", directory, "--yes", "--bump-revision=0"]).succeeded()
            let recovered = try await TestServer.start(server.program, server.options)
            let kept = try await recovered.everything().entries.count
            await recovered.crash()
            #expect((15..<20).contains(kept))
            // The last save may stand behind the hole without proof of its sync.
            let lack = report.firstMatch(of: /Recovered.*\n.*from (\d+) to at least (\d+)/)
            let (first, last) = (lack.flatMap { Int($0.1) } ?? 0, lack.flatMap { Int($0.2) } ?? 0)
            let named: Int = last - first + 1
            #expect((39...40).contains(kept + named), "\(report)")
        }
    }

    enum Damage: CaseIterable { case flippedByte, cut, emptyLastSegment }

    @Test(arguments: Damage.allCases) func recoverKeepsWhatLiesBeforeTheDamageAndWarns(damage: Damage) async throws {
        try await withKilledMember { server, directory, offset in
            switch damage {
            case .flippedByte: try overwrite(directory, at: offset + 100, with: Data("w".utf8))
            case .cut: try #require(truncate(directory + Self.segment, offset + 100) == 0)
            case .emptyLastSegment:
                try Data(count: 4096).write(
                    to: URL(fileURLWithPath: directory + "/member/wal/0000000000000001-0000000000000040.wal"))
            }
            let report = try await utl(["recover", directory, "--yes", "--bump-revision=0"]).succeeded()
            #expect(report.contains("Warning: "), "\(report)")
            let recovered = try await TestServer.start(server.program, server.options)
            let kept = try await recovered.everything().entries.count
            await recovered.crash()
            #expect(kept == (damage == .emptyLastSegment ? 40 : 19))
        }
    }

    @Test func aSegmentThatTheDatabaseHasIsNotRead() async throws {
        try await withKilledMember { server, directory, _ in
            let log = directory + "/member/wal/"
            try FileManager.default.moveItem(
                atPath: directory + Self.segment, toPath: log + "0000000000000001-0000000000000001.wal")
            try Data(repeating: 0xFF, count: 4096).write(to: URL(fileURLWithPath: directory + Self.segment))
            let report = try await utl(["recover", directory, "--yes", "--bump-revision=0"]).succeeded()
            #expect(!report.contains("Warning: "), "\(report)")
            let recovered = try await TestServer.start(server.program, server.options)
            let kept = try await recovered.everything().entries.count
            await recovered.crash()
            #expect(kept == 40)
        }
    }

    @Test func aLogThatCannotBeReadLeavesTheDatabase() async throws {
        try await withKilledMember { server, directory, _ in
            try Data(count: 4096).write(to: URL(fileURLWithPath: directory + Self.segment))
            let refusal = try await utl(["recover", directory, "--yes"])
            #expect(refusal.status == 1 && refusal.errorText.contains("no record in file"), "\(refusal.errorText)")
            let advice = try #require(refusal.errorText.split(separator: "`").dropFirst().first)
            let arguments = advice.split(separator: " ").dropFirst().map(String.init)
            try await utl(arguments + ["--data-dir", directory + "-restored"]).succeeded()
        }
    }
}
