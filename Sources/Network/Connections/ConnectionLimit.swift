public import Logging
internal import NIOCore
internal import Synchronization

/// How many connections one or more listeners may have open at a time. Connections above the limit wait in the kernel's
/// queue until others are closed, except the first few of each listener. Usable from any thread.
public final class ConnectionLimit: Sendable {
    /// Why listeners do not accept connections now.
    public enum Reason: Sendable {
        /// The limit is reached.
        case limit
        /// The system has no file descriptor or memory for another connection. The error's text.
        case system(String)
    }

    /// Time between two log lines about the limit.
    private static let reportInterval = TimeAmount.minutes(10)

    public let maximum: Int
    private let open = Atomic(0)
    private let lastReport = Mutex<NIODeadline?>(nil)
    private let logger: Logger?

    /// - Parameters:
    ///   - maximum: at least one.
    ///   - logger: logs that the limit is reached; nil: no log.
    public init(maximum: Int, logger: Logger? = nil) {
        precondition(maximum > 0)
        self.maximum = maximum
        self.logger = logger
    }

    /// Connections that are open now, those in a TLS handshake included.
    public var count: Int { open.load(ordering: .relaxed) }

    var isReached: Bool { count >= maximum }

    func opened() { open.add(1, ordering: .relaxed) }
    func closed() { open.subtract(1, ordering: .relaxed) }

    /// Logs that connections wait, once in ``reportInterval``.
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
