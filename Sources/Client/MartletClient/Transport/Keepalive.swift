internal import NIOCore

/// Decides when a connection sends a ping, and when it counts as dead. It has no timer of its own: report each read to
/// `heard(at:)`, and call `check` at the time `due(hasCalls:)`.
///
/// A connection without calls sends no pings, because etcd closes a connection that does. It is closed after
/// a while instead, since a NAT or a load balancer may drop it unnoticed, and a write on it would then be in doubt.
struct Keepalive {
    enum Action {
        case none
        case ping
        case drain
        case abort
    }

    /// The silence after which the connection sends a ping; nil for never.
    let interval: Duration?
    private let timeout: Duration
    private let idleTimeout: Duration
    private var lastRead: ContinuousClock.Instant
    /// When the connection is dead unless the server has answered; nil while no answer is expected.
    private var answerDue: ContinuousClock.Instant?

    /// Begins with the wait for the server's first frame.
    init(_ configuration: EtcdClient.Configuration, interval: Duration?, now: ContinuousClock.Instant) {
        self.interval = interval
        timeout = configuration.keepaliveTimeout.bounded
        idleTimeout = configuration.idleTimeout
        lastRead = now
        answerDue = now + configuration.connectTimeout
    }

    mutating func heard(at now: ContinuousClock.Instant) {
        lastRead = now
        answerDue = nil
    }

    /// Returns when `check` has something to do unless a read comes first, or nil for never.
    func due(hasCalls: Bool) -> ContinuousClock.Instant? {
        answerDue ?? (hasCalls ? interval.map { lastRead + $0 } : lastRead + idleTimeout)
    }

    mutating func check(hasCalls: Bool, now: ContinuousClock.Instant) -> Action {
        guard let due = due(hasCalls: hasCalls), due <= now else { return .none }
        guard answerDue == nil else { return .abort }
        guard hasCalls else { return .drain }
        answerDue = now + timeout
        return .ping
    }
}

extension EtcdClient.Configuration {
    /// How long a new connection may wait for the server's first frame. Without keepalive, this is Go's 20 seconds.
    var connectTimeout: Duration { keepaliveInterval.map { $0.bounded + keepaliveTimeout.bounded } ?? .seconds(20) }
}

extension Duration {
    /// This duration, clamped so that it is not negative and can be added to an instant without overflow.
    var bounded: Duration { max(.zero, min(self, .seconds(1 << 30))) }
}
