internal import NIOCore

/// Closes the accepted connections of peers on which nothing is being served, so that they keep no other peer out. Used
/// on its event loop only.
///
/// etcd keeps up to 1,024 idle connections to each peer, and relies on the peer to close them.
final class IdleConnections {
    /// The time for a handshake and the first request over a long link, during which a connection keeps its place.
    private static let leastAge: TimeAmount = .seconds(1)

    private struct Idle {
        var channel: any Channel
        /// From then on the connection gives way to new ones.
        var yieldsAt: NIODeadline
        /// `distantFuture` while a request is awaited or arriving: handshakes and requests have timeouts of their own.
        var closesAt: NIODeadline
        /// It may be a busy connection of a gRPC client, which this type does not see.
        var yieldsLast: Bool = false
    }

    private let eventLoop: any EventLoop
    /// Below the listeners' limit, so that they do not pause while there is an idle connection.
    private let capacity: Int
    private var open: Set<ObjectIdentifier> = []
    private var idle: [ObjectIdentifier: Idle] = [:]
    private var timer: (task: Scheduled<Void>, due: NIODeadline)?

    /// - Parameter limit: the connections that the listeners accept.
    init(limit: Int, eventLoop: any EventLoop) {
        self.eventLoop = eventLoop
        capacity = limit - max(1, limit / 16)
    }

    /// - Parameter servesGRPC: whether the port does.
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

    /// The connection has not delivered a whole request yet.
    func awaitsRequest(_ channel: any Channel) {
        add(Idle(channel: channel, yieldsAt: eventLoop.now + Self.leastAge, closesAt: .distantFuture))
    }

    func markBusy(_ channel: any Channel) { idle[ObjectIdentifier(channel)] = nil }

    /// The socket has taken the whole response.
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
        // Not at once: the caller may be about to serve the next request on this connection.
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

    /// Closes the connections whose time is over, and then the longest idle ones while there are too many.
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
