internal import MartletAdmission
public import NIOCore

/// Those who wait for what any thread may bring, such as free memory, and therefore ask again at intervals. Used on one
/// event loop only.
public final class Waiters<Key: Hashable> {
    private let eventLoop: any EventLoop
    private var attempts: [Key: () -> Bool] = [:]
    /// Oldest first; may still name waiters that were removed.
    private var order: [Key] = []
    private var isScheduled: Bool = false

    public init(eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    /// Calls `attempt` until it succeeds, or the key is removed or waits anew.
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

    /// Whoever succeeds and waits again comes behind those who were passed over.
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
