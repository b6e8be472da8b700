internal import NIOCore

/// Closes idle connections on the peer port, so that they do not use up the connection limit and lock other peers out.
/// Used on its event loop only.
///
/// etcd keeps up to 1,024 idle connections to each peer, and relies on the peer to close them.
final class IdleConnections {
    /// How long a connection may wait for a request before it can be closed to make room for others. This allows for a
    /// handshake and the first request over a high-latency link.
    private static let leastAge: TimeAmount = .seconds(1)

    private struct Idle {
        var channel: any Channel
        /// The time from which the connection may be closed to admit new ones.
        var yieldsAt: NIODeadline
        /// The time at which the connection is closed as idle. It is `distantFuture` while a request is awaited or
        /// arriving, because handshakes and requests have their own timeouts.
        var closesAt: NIODeadline
        /// Whether to close this connection last when room is needed. It is set on ports that also serve gRPC, because
        /// gRPC traffic is invisible here and the connection may not really be idle.
        var yieldsLast: Bool = false
    }

    private let eventLoop: any EventLoop
    /// The number of open connections above which idle ones are closed. It is below the listeners' connection limit, so
    /// that an idle connection never keeps a new one from being accepted.
    private let capacity: Int
    private var open: Set<ObjectIdentifier> = []
    private var idle: [ObjectIdentifier: Idle] = [:]
    private var timer: (task: Scheduled<Void>, due: NIODeadline)?

    /// - Parameter limit: the maximum number of connections that the listeners accept.
    init(limit: Int, eventLoop: any EventLoop) {
        self.eventLoop = eventLoop
        capacity = limit - max(1, limit / 16)
    }

    /// Starts to track a newly accepted connection.
    /// - Parameter servesGRPC: whether the connection's port also serves gRPC.
    func accepted(_ channel: any Channel, servesGRPC: Bool) {
        let id = ObjectIdentifier(channel)
        open.insert(id)
        channel.closeFuture.assumeIsolated().whenComplete { [weak self] _ in
            self?.open.remove(id)
            self?.idle[id] = nil
        }
        awaitsRequest(channel)
        idle[id]?.yieldsLast = servesGRPC
    }

    /// Records that the connection has not yet delivered a complete request.
    func awaitsRequest(_ channel: any Channel) {
        add(Idle(channel: channel, yieldsAt: eventLoop.now + Self.leastAge, closesAt: .distantFuture))
    }

    func markBusy(_ channel: any Channel) { idle[ObjectIdentifier(channel)] = nil }

    /// Records that the socket has accepted the whole response, so the connection is idle.
    func answered(_ channel: any Channel) {
        add(Idle(channel: channel, yieldsAt: eventLoop.now, closesAt: eventLoop.now + PeerLimits.idleTimeout))
    }

    func stop() {
        timer.take()?.task.cancel()
        open = []
        idle = [:]
    }

    private func add(_ entry: Idle) {
        guard open.contains(ObjectIdentifier(entry.channel)) else { return }
        idle[ObjectIdentifier(entry.channel)] = entry
        // Close connections from a timer and not here, because the caller may be about to serve the next request on
        // this connection.
        schedule(open.count > capacity ? eventLoop.now : entry.closesAt)
    }

    private func schedule(_ due: NIODeadline) {
        guard due < timer?.due ?? .distantFuture else { return }
        timer?.task.cancel()
        let task = eventLoop.assumeIsolated().scheduleTask(deadline: due) { [weak self] in
            self?.timer = nil
            self?.closeExpiredAndSurplus()
        }
        timer = (task, due)
    }

    /// Closes the connections whose idle timeout has expired. If too many are still open, it also closes those that
    /// have been idle longest.
    private func closeExpiredAndSurplus() {
        let now = eventLoop.now
        for entry in idle.values.filter({ $0.closesAt <= now }) { close(entry.channel) }
        if open.count > capacity {
            let yielding = idle.values.filter { $0.yieldsAt <= now }.sorted {
                $0.yieldsLast == $1.yieldsLast ? $0.yieldsAt < $1.yieldsAt : $1.yieldsLast
            }
            for entry in yielding.prefix(open.count - capacity) { close(entry.channel) }
        }
        let isCrowded = open.count > capacity
        if let next = idle.values.lazy.map({ isCrowded ? $0.yieldsAt : $0.closesAt }).min() { schedule(next) }
    }

    private func close(_ channel: any Channel) {
        open.remove(ObjectIdentifier(channel))
        idle[ObjectIdentifier(channel)] = nil
        channel.close(promise: nil)
    }
}
