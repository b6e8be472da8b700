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
        _ = await becomesTrue { server.log.contains("Backtrace took") || !server.isRunning }
        let log = server.log
        #expect(log.contains("Backtrace took") && log.contains("Program crashed"))
        #expect(!log.contains("Registers:") && !log.contains("rax"))
        // What makes a report slow is the other threads, and the names of the functions.
        #expect(log.ranges(of: "\nThread ").count == 1 && !log.contains(/0x[0-9a-f]{16} .* in\s/), "\(log)")
        // A real trap would have ended it; the second signal does.
        kill(server.pid, SIGILL)
        #expect(await server.waitForEnd()?.signalled == true)
    }
}
