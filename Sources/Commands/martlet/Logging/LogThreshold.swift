package import Logging
internal import Synchronization

/// The lowest level that the process logs. `SIGUSR1` toggles it between the configured level and debug.
package final class LogThreshold: Sendable {
    private let configured: Logger.Level
    private let isDebugging = Atomic(false)

    package init(_ configured: Logger.Level) { self.configured = configured }

    package var level: Logger.Level { isDebugging.load(ordering: .relaxed) ? min(.debug, configured) : configured }

    /// Switches between the configured level and debug, and returns the new level.
    package func toggleDebugging() -> Logger.Level {
        isDebugging.logicalXor(true, ordering: .relaxed)
        return level
    }
}
