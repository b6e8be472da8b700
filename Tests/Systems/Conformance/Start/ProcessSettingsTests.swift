import Foundation
import TestSupport
import Testing

/// What a unit or an operator does to the server's process.
@Suite(.needsOwnProcess) struct ProcessSettingsTests {
    private func withServer(under wrapper: [String], _ body: (TestServer) async throws -> Void) async throws {
        guard let program = Programs.martlet(for: "settings of the process") else { return }
        let directory = try PackageFiles.temporaryDirectory("process")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let server = try await TestServer.start(
            program, TestServer.Options(dataDirectory: directory + "/data", wrapper: wrapper))
        try await body(server)
        kill(server.pid, SIGTERM)
        _ = await server.waitForEnd()
        #expect(server.log.contains("received signal; shutting down"))
    }

    @Test func allThreadsKeepThePriority() async throws {
        try await withServer(under: ["/usr/bin/nice", "-n", "1"]) { server in
            let tasks = "/proc/\(server.pid)/task"
            let values = try FileManager.default.contentsOfDirectory(atPath: tasks).compactMap { task in
                (try? String(contentsOfFile: "\(tasks)/\(task)/stat", encoding: .utf8))?.split(separator: " ")[18]
            }
            #expect(values.count > 8 && Set(values).count == 1, "\(values)")
        }
    }

    @Test func signalsThatEtcdSurvivesEndNoMember() async throws {
        try await withServer(under: []) { server in
            for signal in [SIGUSR2, SIGALRM, SIGVTALRM, SIGPROF, SIGXCPU, SIGIO, SIGPWR, 40] {
                kill(server.pid, signal)
            }
        }
    }

    /// Root is exempt from a limit on processes, so the threads' stacks are made too large instead.
    @Test func aStartWithoutThreadsSaysSo() async throws {
        guard let program = Programs.martlet(for: "a limit on threads") else { return }
        let directory = try PackageFiles.temporaryDirectory("threads")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let client = [program.path + "ctl", "--endpoints=unix://\(directory)/none", "get", "a"]
        for command in [[program.path, "--data-dir", directory], client] {
            let limits = ["--stack=\(1 << 30)", "--as=\(6 << 30)"]
            let result = try await Subprocess.run("/usr/bin/prlimit", limits + command)
            #expect(result.status == 1 && result.errorText.contains("raise TasksMax"), "\(result)")
        }
    }
}
