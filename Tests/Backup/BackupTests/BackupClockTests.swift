import Base
import Foundation
import MartletBackupFormat
import MartletClient
import TestSupport
import Testing

/// The clock of the backup's host steps.
@Suite(.needsOwnProcess) struct BackupClockTests {
    private typealias ClockStep = TestSupport.ClockStep

    private static let month = 30 * 86_400

    private func withClock(_ body: (inout TestServer, _ path: String, ClockStep) async throws -> Void) async throws {
        try await withMember { server, path in
            guard
                let clock = try await ClockStep.make(
                    in: URL(fileURLWithPath: path).deletingLastPathComponent().path, for: "backup")
            else { return }
            try await body(&server, path, clock)
        }
    }

    private func now(_ seconds: Int = 0) async throws -> String {
        defer { usleep(2000) }
        return RFC3339.text(milliseconds: Int64((Date().timeIntervalSince1970 + Double(seconds)) * 1000))
    }

    private func get(_ path: String, at time: String) async throws -> Subprocess.Result {
        try await shell("martletctl backup get \(path) '' --prefix --keys-only --time \(time) | tr -d '\\n'")
    }

    @Test(arguments: [-month, month]) func noStepRemovesAFile(step: Int) async throws {
        try await withClock { server, path, clock in
            let flags = ["--snapshot-interval=1s", "--keep=1h"]
            var backup = try RunningBackup(path, of: [server.endpoint], flags)
            for keys in ["", "a", "b"] { try await backup.claim(try await put(keys, into: server)) }
            await backup.kill()
            let before = try files("snapshot-", in: path) + files("changes-", in: path)
            backup = try RunningBackup(
                path, of: [server.endpoint], ["--snapshot-interval=1s", "--keep=40s"],
                environment: clock.environment(path))
            for ahead in [step, 0, step] {
                try clock.set(path, ahead: ahead)
                // Their number does not grow for ever: older ones are thinned.
                let known = Set(try files("snapshot-", in: path))
                try await eventually(backup.log) { try Set(files("snapshot-", in: path)).subtracting(known).count > 2 }
            }
            #expect(try files("snapshot-", in: path).contains(before[0]) && !backup.log.contains("expired"))
            #expect(
                try await withRestored(path, ["--revision=2"], on: server.program) { try await $0.ctl("get a") } != "")
        }
    }

    @Test func aClockThatWasAheadHidesNoAge() async throws {
        try await withClock { server, path, clock in
            let backup = try RunningBackup(path, of: [server.endpoint], environment: clock.environment(path))
            try await backup.claim(1)
            try clock.set(path, ahead: 1800)
            try await backup.claim(try await put("a", into: server))
            #expect(try await backup.metric("snapshot_age_seconds") < 1000)
            try clock.set(path, ahead: 0)
            await server.crash()
            try await eventually { try await backup.metric("age_seconds") > 3 }
        }
    }

    /// To a restore, a confirmation that is later than the next write looks like that of a reverted cluster.
    @Test func aHeartbeatConfirmsNoTimeThatIsStillToCome() async throws {
        try await withClock { server, path, clock in
            try clock.set(path, ahead: 1800)
            let backup = try RunningBackup(path, of: [server.endpoint], environment: clock.environment(path))
            try await backup.claim(try await put("a", into: server))
            server.pause()
            try clock.set(path, ahead: 0)
            backup.child.signal(.terminate)
            _ = await backup.child.waitForEnd()
            await server.crash()
            let beat = try #require(FileManager.default.subpaths(atPath: path)?.compactMap(Heartbeat.init).first)
            #expect(beat.isFinal && backup.log.contains("clock stepped"), "\(backup.log)")
            #expect(beat.confirmed <= beat.time)
        }
    }

    @Test func aTimeIsFoundOrRefusedWithAWord() async throws {
        try await withClock { server, path, clock in
            var backup = try RunningBackup(path, of: [server.endpoint], environment: clock.environment(path))
            var times: [String: String] = [:]
            func write(_ key: String, ahead: Int) async throws {
                try clock.set(path, ahead: ahead)
                try await backup.reach(try await put(key, into: server))
                times[key] = try await now(ahead)
                // Steps are noticed a moment late.
                try await Task.sleep(for: .milliseconds(600))
            }
            try await backup.reach(1)
            try await write("a", ahead: 0)
            #expect(try await !get(path, at: times["a"] ?? "").errorText.contains("clock"), "the control")
            try await write("b", ahead: 1800)
            try await write("c", ahead: 0)
            try await write("d", ahead: 0)
            // A boot with an old clock.
            await backup.kill()
            try clock.set(path, ahead: -Self.month)
            backup = try RunningBackup(path, of: [server.endpoint], environment: clock.environment(path))
            try await write("e", ahead: -Self.month)
            try await write("f", ahead: 0)
            for (key, keys) in [("a", "a"), ("c", "abc"), ("f", "abcdef")] {
                // Only "f" was written after the last step.
                #expect(try await (get(path, at: times[key] ?? "").status == 0) == (key == "f"))
                let history = try await RunningBackup.list(path)[0].history
                let result = try await get(path, at: "\(times[key] ?? "") --history \(history)")
                #expect(try result.succeeded() == keys && result.errorText.contains("clock stepped"), "\(key)")
            }
            #expect(try await get(path, at: now(-86_400)).errorText.contains("was not recorded"))
            // To two seconds before "f", however long the commands have taken.
            let written = try #require(times["f"].flatMap { RFC3339.milliseconds(of: $0) })
            let back = Int(written / 1000) - Int(Date().timeIntervalSince1970) - 2
            try await write("g", ahead: back)
            try await Task.sleep(for: .seconds(2))
            // Also while nothing has been written since the clock showed it again.
            #expect(try await get(path, at: times["f"] ?? "").errorText.contains("has shown that time more than once"))
            try await write("h", ahead: back)
            #expect(try await get(path, at: times["f"] ?? "").errorText.contains("has shown that time more than once"))
            let verified = try await utl(["backup", "list", path, "--verify"])
            #expect(verified.status == 0, "\(verified.errorText)")
        }
    }
}
