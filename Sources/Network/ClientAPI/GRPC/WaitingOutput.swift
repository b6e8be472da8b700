internal import MartletAdmission
internal import MartletHTTP2
internal import NIOCore

/// The calls whose next response is not produced until their client's share of the memory has room for it. Used on one
/// event loop only.
///
/// Any event loop may free the memory, so the calls ask again at intervals.
final class WaitingOutput<Connection: CallConnection> {
    private struct Waiter {
        var connection: Connection
        var bytes: Int
        var resume: () -> Void
    }

    private let eventLoop: any EventLoop
    private var waiters: [CallKey: Waiter] = [:]
    /// Oldest first; may still name calls that have ended.
    private var order: [CallKey] = []
    private var isScheduled: Bool = false

    init(eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    var count: Int { waiters.count }

    /// Calls `resume` once `bytes` are reserved for the call, unless it is removed before.
    func wait(_ key: CallKey, on connection: Connection, bytes: Int, resume: @escaping () -> Void) {
        let waiter: Waiter = Waiter(connection: connection, bytes: bytes, resume: resume)
        if waiters.updateValue(waiter, forKey: key) == nil { order.append(key) }
        schedule()
    }

    func remove(_ key: CallKey) { waiters[key] = nil }

    private func schedule() {
        guard !isScheduled else { return }
        isScheduled = true
        let delay: TimeAmount = .nanoseconds(ClientLimits.retryDelay(waiters: order.count))
        eventLoop.assumeIsolated().scheduleTask(in: delay) { [weak self] in self?.resumeThoseWithRoom() }
    }

    private func resumeThoseWithRoom() {
        isScheduled = false
        var ready: [Waiter] = []
        order.removeAll { key in
            guard let waiter = waiters[key] else { return true }
            guard waiter.connection.reserve(waiter.bytes, for: key.stream) else { return false }
            waiters[key] = nil
            ready.append(waiter)
            return true
        }
        if !order.isEmpty { schedule() }
        for waiter in ready { waiter.resume() }
    }
}
