import Foundation
import TestSupport
import Testing

/// A process that traps.
@Suite struct TrapTests {
    @Test("It says where at once, and shows nothing of its memory") func backtrace() async throws {
        guard let program = Programs.martlet(for: "traps") else { return }
        let directory = try PackageFiles.temporaryDirectory("trap")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        // What the tests were started with is none of the server's business.
        let options = TestServer.Options(
            dataDirectory: directory + "/data", wrapper: ["/usr/bin/env", "-u", "SWIFT_BACKTRACE"])
        let server = try await TestServer.start(program, options)
        kill(server.pid, SIGILL)
        let deadline = ContinuousClock.now + .seconds(2)
        while !server.log.contains("Backtrace took"), ContinuousClock.now < deadline {
            try await Task.sleep(for: .milliseconds(10))
        }
        let log = server.log
        #expect(log.contains("Backtrace took") && log.contains("Program crashed"))
        #expect(!log.contains("Registers:") && !log.contains("rax"))
        // A real trap would have ended it; the second signal does.
        kill(server.pid, SIGILL)
        #expect(await server.waitForEnd(timeout: .seconds(5))?.signalled == true)
    }
}
