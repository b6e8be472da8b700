internal import MartletAdmission
public import NIOCore

/// Lets callers wait for a condition that any thread may bring about, such as free memory. Each caller registers a
/// closure under a key, and the closure is retried at intervals. Used on one event loop only.
public final class Waiters<Key: Hashable> {
    private let eventLoop: any EventLoop
    private var attempts: [Key: () -> Bool] = [:]
    /// The keys of the waiters, oldest first. The list may still hold keys that were removed.
    private var order: [Key] = []
    private var isScheduled: Bool = false

    public init(eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    /// Calls `attempt` at intervals until it returns true, or until the key is removed or registered again.
    public func wait(_ key: Key, until attempt: @escaping () -> Bool) {
        if attempts.updateValue(attempt, forKey: key) == nil { order.append(key) }
        schedule()
    }

    public func remove(_ key: Key) { attempts[key] = nil }

    private func schedule() {
        guard !order.isEmpty, !exchange(&isScheduled, with: true) else { return }
        let delay: TimeAmount = .nanoseconds(ClientLimits.retryDelay(waiters: order.count))
        eventLoop.assumeIsolated().scheduleTask(in: delay) { [weak self] in self?.retry() }
    }

    /// Calls each waiter's closure once. A waiter that succeeds and registers again is queued after the waiters that
    /// failed.
    private func retry() {
        let passedOver: [Key] = exchange(&order, with: []).filter { key in
            guard let attempt = attempts.removeValue(forKey: key), !attempt() else { return false }
            return attempts.updateValue(attempt, forKey: key) == nil
        }
        order = passedOver + order
        isScheduled = false
        schedule()
    }
}
