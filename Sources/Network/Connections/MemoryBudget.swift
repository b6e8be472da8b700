public import NIOCore
internal import Synchronization

/// The memory that all clients of a process may use together, for unanswered requests and unread responses. Usable from
/// any thread.
///
/// Each event loop counts in its own ``MemoryShare`` and publishes only larger changes, so that `used` may be off by
/// ``MemoryShare/granularity`` for each.
public final class MemoryBudget: Sendable {
    /// The shortest time between two calls of the handlers below.
    private static let reliefInterval = TimeAmount.milliseconds(100)

    /// Bytes.
    public let limit: Int
    fileprivate let used = Atomic(0)
    private let relief = Mutex(Relief())

    private struct Relief {
        var handlers: [ObjectIdentifier: @Sendable () -> Void] = [:]
        var last = NIODeadline.uptimeNanoseconds(0)
        /// Until when a client that holds little counts as waiting for the memory of others.
        var awaitedUntil = NIODeadline.uptimeNanoseconds(0)
    }

    public init(limit: Int) {
        precondition(limit > 0)
        self.limit = limit
    }

    fileprivate func setHandler(of share: ObjectIdentifier, _ handler: (@Sendable () -> Void)?) {
        relief.withLock { $0.handlers[share] = handler }
    }

    fileprivate var isAwaited: Bool { relief.withLock { NIODeadline.now() < $0.awaitedUntil } }

    /// Calls the handlers, unless that has been done just now.
    fileprivate func requestRelief(isAwaited: Bool = false) {
        let handlers = relief.withLock { relief -> [@Sendable () -> Void] in
            let now = NIODeadline.now()
            if isAwaited { relief.awaitedUntil = now + Self.reliefInterval }
            guard now - relief.last >= Self.reliefInterval else { return [] }
            relief.last = now
            return Array(relief.handlers.values)
        }
        for handler in handlers { handler() }
    }
}

/// The part of a ``MemoryBudget`` that one event loop uses. To be used on that loop only.
public final class MemoryShare {
    static let granularity = 64 << 10
    /// The limit divided by this is what each client may always hold, however little is left, so that lease renewals
    /// and health checks succeed: 16 KiB of 512 MiB.
    static let guaranteedParts = 32_768
    /// A client that has read none of its responses for so long may be disconnected when memory is short.
    public static let patience = TimeAmount.seconds(5)

    private let budget: MemoryBudget
    private var used = 0
    private var published = 0

    public init(of budget: MemoryBudget) { self.budget = budget }

    deinit {
        budget.used.subtract(published, ordering: .relaxed)
        budget.setHandler(of: ObjectIdentifier(self), nil)
    }

    /// - Parameter handler: called on any thread when less than a quarter of the limit is left, at most every 100 ms,
    ///   as long as this share exists. It should disconnect the client that has not read for the longest time, if that
    ///   is ``patience`` at least.
    public func whenShort(_ handler: @escaping @Sendable () -> Void) {
        budget.setHandler(of: ObjectIdentifier(self), handler)
    }

    /// Counts newly held bytes; a negative number counts released ones.
    public func add(_ bytes: Int) {
        used += bytes
        guard abs(used - published) >= Self.granularity else { return }
        budget.used.add(used - published, ordering: .relaxed)
        published = used
    }

    /// Bytes that remain for the whole process.
    public var left: Int { budget.limit - budget.used.load(ordering: .relaxed) - (used - published) }

    /// What a response of `bytes` counts as. It is in memory before it is counted, so a refusal would save little. One
    /// of any size therefore fits while the budget is nearly free, and a second one that can wait does so.
    public func charge(forResponse bytes: Int) -> Int { min(bytes, budget.limit / 20 * 7) }

    /// Whether memory is short enough to disconnect clients that do not read.
    public var isShort: Bool { left < budget.limit / 4 || budget.isAwaited }

    /// Whether one client may hold `share` bytes, of which `more` are not counted yet: at most as much as then remains
    /// for the others. So one client may have half of the limit, a hundred greedy ones a hundredth each, and small
    /// requests always find room (dynamic thresholds, Choudhury and Hahne 1998).
    public func hasRoom(for share: Int, adding more: Int = 0) -> Bool {
        let left = left - more
        if left < budget.limit / 4 { budget.requestRelief() }
        return share <= max(left, budget.limit / Self.guaranteedParts)
    }

    /// Like ``hasRoom(for:adding:)``, for output that can wait. It is stricter, so that what cannot wait still finds
    /// room.
    public func hasRoomToSpare(for share: Int, adding more: Int) -> Bool {
        let (left, limit) = (left - more, budget.limit)
        if share <= max(left - limit / 8, left / 16, limit / Self.guaranteedParts / 2) { return true }
        if left < limit / 4 || share / 2 < more { budget.requestRelief(isAwaited: true) }
        return false
    }
}
