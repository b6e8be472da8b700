import Foundation
import TestSupport
import Testing

/// A process that traps.
@Suite(.needsOwnProcess) struct TrapTests {
    @Test("It says where at once, and shows nothing of its memory") func backtrace() async throws {
        guard let program = Programs.martlet(for: "traps") else { return }
        let directory = try PackageFiles.temporaryDirectory("trap")
        defer { try? FileManager.default.removeItem(atPath: directory) }
        // What the tests were started with is none of the server's business.
        let options = TestServer.Options(
            dataDirectory: directory + "/data", wrapper: ["/usr/bin/env", "-u", "SWIFT_BACKTRACE"])
        let server = try await TestServer.start(program, options)
        kill(server.pid, SIGILL)
        #expect(await server.waitForEnd()?.signalled == true)
        // Each line is one write, so another thread's log lines can come between them.
        let report = try Regex("(?s)\nProgram crashed: SIGILL\n(.*\n)?Backtrace:( 0x[0-9a-f]+)+\n")
        #expect(await becomesTrue { server.log.contains(report) }, "\(server.log)")
        #expect(!server.log.contains("Registers:") && !server.log.contains("rax"))
    }
}
