internal import Logging
internal import Synchronization

/// The interval between keepalive pings on the new connections of one client. It begins as configured, and doubles
/// when a server says that the client pings too often, as gRPC's proposal A8 requires.
final class PingInterval: Sendable {
    private let interval: Mutex<Duration?>
    private let logger: Logger

    init(_ configured: Duration?, logger: Logger) {
        interval = Mutex(configured?.bounded)
        self.logger = logger
    }

    /// The interval, or nil if the client sends no pings.
    var current: Duration? { interval.withLock { $0 } }

    /// Records that a server has ended a connection for its pings.
    /// - Parameter refused: the interval of that connection. Several connections with one interval double it once.
    func wasTooShort(_ refused: Duration) {
        let doubled: Duration = (refused * 2).bounded
        let hasGrown: Bool = interval.withLock { interval in
            guard let former = interval, former < doubled else { return false }
            interval = doubled
            return true
        }
        guard hasGrown else { return }
        logger.warning("a server has answered too_many_pings; pinging less often", metadata: ["interval": "\(doubled)"])
    }
}
