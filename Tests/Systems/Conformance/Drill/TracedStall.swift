import Foundation
import TestSupport

/// Delays the syncs of running servers through strace. `DiskStall` does not reach etcd, which does without libc.
final class TracedStall {
    /// Longer than any row.
    static let forever: Duration = .seconds(1_000)

    private let directory: String
    /// By the server's process ID.
    private var tracers: [Int32: ChildProcess] = [:]
    private var traces: [String] = []

    init(directory: String) { self.directory = directory }

    deinit { for tracer in tracers.values { tracer.signal(.kill) } }

    var hasDelayedSync: Bool {
        traces.contains { (try? String(contentsOfFile: $0, encoding: .utf8))?.contains("sync(") == true }
    }

    /// Returns when all servers are traced; throws after 10 s.
    func begin(_ servers: [TestServer], delay: Duration) async throws {
        let calls = "fsync,fdatasync"
        for server in servers {
            let trace = "\(directory)/trace\(traces.count)"
            traces.append(trace)
            tracers[server.pid] = try ChildProcess(
                "/usr/bin/env",
                [
                    "strace", "-f", "-qq", "-o", trace, "-e", "trace=\(calls)", "-e", "signal=none",
                    "-e", "inject=\(calls):delay_enter=\(Int(delay / .microseconds(1)))", "-p", "\(server.pid)",
                ], outputPath: "/dev/null", errorPath: "/dev/null")
        }
        let deadline = ContinuousClock.now + .seconds(10)
        while !servers.allSatisfy(Self.isTraced) {
            guard .now < deadline else { throw Drill.Failed(description: "strace does not attach to a member") }
            try await Task.sleep(for: .milliseconds(10))
        }
    }

    /// The syncs that wait go on at once. A server that is not traced is left alone.
    func end(_ servers: [TestServer]) async throws {
        let ending = servers.compactMap { tracers.removeValue(forKey: $0.pid) }
        let haveLasted = ending.allSatisfy(\.isRunning)
        for tracer in ending { tracer.signal(.kill) }
        for tracer in ending { _ = await tracer.waitForEnd(timeout: .seconds(5)) }
        guard haveLasted else { throw Drill.Failed(description: "strace or its member has ended during the fault") }
    }

    private static func isTraced(_ server: TestServer) -> Bool {
        let status = try? String(contentsOfFile: "/proc/\(server.pid)/status", encoding: .utf8)
        return status?.contains("TracerPid:\t0\n") == false
    }
}
