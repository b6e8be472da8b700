import ClusterSimulation
import Foundation
import TestSupport
import Testing

/// `martlet-sim` as its users see it.
@Suite(.needsOwnProcess) struct ProgramTests {
    private func simulate(_ arguments: [String]) async throws -> Subprocess.Result {
        let program = URL(fileURLWithPath: CommandLine.arguments[0]).deletingLastPathComponent().path + "/martlet-sim"
        return try await Subprocess.run(
            program, arguments, environment: ["SWIFT_BACKTRACE": "enable=no"], timeout: .seconds(300))
    }

    private func hash(_ result: Subprocess.Result) throws -> Substring {
        #expect(result.status == 0, "\(result.text) \(result.errorText)")
        let line = try #require(result.text.split(separator: "\n").last)
        return try #require(line.split(separator: " ").last { $0.hasPrefix("hash=") })
    }

    /// Swift seeds its hash tables anew in each process: no order of theirs may show.
    @Test func sameHashInEveryProcess() async throws {
        let arguments = ["--scenario", "everything", "--seconds", "5", "--seed"]
        let hashes = try await [
            hash(simulate(["run"] + arguments + ["7"])), hash(simulate(["run"] + arguments + ["7"])),
            hash(simulate(["run"] + arguments + ["8"])),
        ]
        #expect(hashes[0] == hashes[1] && hashes[0] != hashes[2], "\(hashes)")
    }

    @Test func countsRuns() async throws {
        let directory = try PackageFiles.temporaryDirectory("scenarios")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let path = directory + "/short.yaml"
        try "- {name: a, about: b, seconds: 1, workloads: {lists: 1}}".write(
            toFile: path, atomically: false, encoding: .utf8)
        let result = try await simulate(["soak", "--file", path, "--runs", "7", "--seed", "3", "--jobs", "2"])
        #expect(result.status == 0 && result.text.contains("soak: runs=7 failed=0 "), "\(result.text)")
        #expect(result.text.hasSuffix("seeds=3...9\n"), "\(result.text)")
    }

    /// This bug violates an assertion with the first entries, which ends the process.
    @Test(.enabled(if: SeededBug.areAvailable, "debug builds only")) func assertionsAreShrunkAndTraced() async throws {
        let arguments = ["run", "--scenario", "crashes", "--seed", "1"]
        let result = try await simulate(arguments + ["--bug", "storeIndexLate", "--shrink", "--trace", "-"])
        #expect(result.signalled && result.errorText.contains("would be applied again"), "\(result.errorText)")
        #expect(result.text.contains("to repeat it: martlet-sim \(arguments.joined(separator: " ")) --seconds 0."))
        #expect(result.text.contains("--faults none") && result.text.contains("m0 starts"), "\(result.text)")
    }

    @Test(.enabled(if: SeededBug.areAvailable, "debug builds only")) func assertionsLeaveATimeline() async throws {
        let directory = try PackageFiles.temporaryDirectory("timeline")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let path = directory + "/run.svg"
        let arguments = ["run", "--scenario", "crashes", "--seed", "1", "--bug", "storeIndexLate", "--timeline", path]
        let result = try await simulate(arguments)
        #expect(result.signalled, "\(result.text)")
        let drawing = try String(contentsOfFile: path, encoding: .utf8)
        #expect(drawing.contains(#"<rect class="follower""#) && drawing.hasSuffix("</svg>\n"))
    }

    @Test func histories() async throws {
        let directory = try PackageFiles.temporaryDirectory("history")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let path = directory + "/history.jsonl"
        _ = try hash(await simulate(["run", "--scenario", "calm", "--seconds", "3", "--seed", "1", "--history", path]))
        let right = try await simulate(["check", path])
        #expect(right.status == 0 && right.text.hasSuffix("linearizable\n"), "\(right.text)")
        // A value that was never written.
        let wrong = #"{"client":99,"key":0,"action":"get","call":1000000,"return":1000001,"found":999999}"#
        let text = try String(contentsOfFile: path, encoding: .utf8)
        try (text + wrong).write(toFile: path, atomically: false, encoding: .utf8)
        let result = try await simulate(["check", path])
        #expect(result.status == 1 && result.text.contains("VIOLATION"), "\(result.text)")
    }

    @Test func explainsMistakes() async throws {
        for (arguments, text) in [
            (["run", "--scenario", "nothing"], "no scenario nothing; there are calm, crashes"),
            (["run", "--file", "/nowhere.yaml"], "cannot read /nowhere.yaml"),
            (["check", "/nowhere"], "cannot read /nowhere"), (["run", "--seconds", "0"], "--seconds is more than 0"),
            (["bugs", "--jobs", "0"], "--jobs is between 1 and 256"),
        ] {
            let result = try await simulate(arguments)
            #expect(result.status != 0 && result.errorText.contains(text), "\(result.errorText)")
        }
    }
}
