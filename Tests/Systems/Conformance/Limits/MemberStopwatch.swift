import Foundation
import TestSupport

/// Measures how long a member keeps a client waiting.
///
/// For a debug build only the member's processor time counts, so other programs on the machine add nothing. A release
/// build is judged by the elapsed time, and needs a quiet machine.
struct MemberStopwatch: Sendable {
    private static let isOptimised = ProcessInfo.processInfo.environment["MARTLET_BINARY"] != nil

    /// The arguments of a member under load. A member gives up a request after 5 s and two election timeouts, and the
    /// default is too short for a debug build on a busy machine.
    static let arguments: [String] = isOptimised ? [] : ["--election-timeout=45000"]

    private let server: TestServer
    private let start: ContinuousClock.Instant = .now
    private let processorTimeAtStart: Duration?

    init(_ server: TestServer) {
        self.server = server
        processorTimeAtStart = Self.isOptimised ? nil : server.processorTime
    }

    var elapsed: Duration {
        let passed: Duration = .now - start
        guard let processorTimeAtStart, let processorTime = server.processorTime else { return passed }
        // Several threads together can use more time than has passed.
        return min(passed, processorTime - processorTimeAtStart)
    }
}
