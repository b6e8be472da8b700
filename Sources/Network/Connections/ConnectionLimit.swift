public import Logging
internal import NIOCore
internal import Synchronization

/// Limits how many connections one or more listeners may have open at a time. Connections above the limit wait in the
/// kernel's queue until others are closed, but each listener always accepts its first few. Usable from any thread.
public final class ConnectionLimit: Sendable {
    /// Why listeners do not accept connections now.
    public enum Reason: Sendable {
        /// The maximum number of connections is open.
        case limit
        /// The system has no file descriptor or memory for another connection. The value is the text of the error.
        case system(String)
    }

    /// The minimum time between two warnings that new connections have to wait.
    private static let reportInterval = TimeAmount.minutes(10)

    public let maximum: Int
    private let open = Atomic(0)
    private let lastReport = Mutex<NIODeadline?>(nil)
    private let logger: Logger?

    /// - Parameters:
    ///   - maximum: the number of connections that may be open; at least one.
    ///   - logger: gets a warning when the limit is reached. Pass nil for no warnings.
    public init(maximum: Int, logger: Logger? = nil) {
        precondition(maximum > 0)
        self.maximum = maximum
        self.logger = logger
    }

    /// The number of open connections, including those in a TLS handshake.
    public var count: Int { open.load(ordering: .relaxed) }

    var isReached: Bool { count >= maximum }

    func opened() { open.add(1, ordering: .relaxed) }
    func closed() { open.subtract(1, ordering: .relaxed) }

    /// Logs that new connections have to wait, at most once per ``reportInterval``.
    func report(_ reason: Reason) {
        guard let logger else { return }
        let isDue = lastReport.withLock { last in
            let now = NIODeadline.now()
            if let last, now - last < Self.reportInterval { return false }
            last = now
            return true
        }
        guard isDue else { return }
        var fields: Logger.Metadata = [
            "open-connections": .stringConvertible(count), "limit": .stringConvertible(maximum),
            "remedy": "raise the limit of open files: LimitNOFILE= in systemd, --ulimit nofile= in Docker, ulimit -n",
        ]
        switch reason {
        case .limit: logger.warning("too many connections; new ones wait until others are closed", metadata: fields)
        case .system(let error):
            fields["error"] = .string(error)
            logger.warning("cannot accept connections; new ones wait", metadata: fields)
        }
    }
}
