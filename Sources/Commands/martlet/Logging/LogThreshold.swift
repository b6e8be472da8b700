package import Logging
internal import Synchronization

/// The lowest level that the process logs. `SIGUSR1` changes it between the configured one and debug.
package final class LogThreshold: Sendable {
    private let configured: Logger.Level
    private let isDebugging = Atomic(false)

    package init(_ configured: Logger.Level) { self.configured = configured }

    package var level: Logger.Level { isDebugging.load(ordering: .relaxed) ? min(.debug, configured) : configured }

    /// - Returns: the level from now on.
    package func toggleDebugging() -> Logger.Level {
        isDebugging.logicalXor(true, ordering: .relaxed)
        return level
    }
}
