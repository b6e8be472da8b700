public import MartletAdmission
public import NIOCore
internal import Synchronization

/// The numbers of calls in progress whose responses hold key-value pairs. ``MemoryBudget`` uses these numbers to divide
/// its memory among such calls.
public struct ReadCounts: Equatable, Sendable {
    /// The number of reads of single keys.
    public var short: Int = 0
    /// The number of reads of key ranges, and of responses that are sent in parts.
    public var long: Int = 0

    public init() {}
}

/// Counts the memory that the clients of all event loops hold together, against the configured limit. Each event loop
/// reports its part through a ``MemoryShare``. Usable from any thread.
public final class MemoryBudget: Sendable {
    public let parts: ClientLimits.Budget
    private let requests: Atomic<Int> = Atomic(0)
    private let responses: Atomic<Int> = Atomic(0)
    private let uncredited: Atomic<Int> = Atomic(0)
    private let oversized: Atomic<Int> = Atomic(0)
    private let shortReads: Atomic<Int> = Atomic(0)
    private let longReads: Atomic<Int> = Atomic(0)
    /// For each ``MemoryShare``, the most bytes that any one of its clients holds in streams that make no progress.
    fileprivate let stalled: Mutex<[ObjectIdentifier: Int]> = Mutex([:])

    public init(limit: Int) { parts = ClientLimits.Budget(bytes: limit) }

    /// Adds to the number of reads in progress. Pass negative counts for reads that have ended.
    public func add(_ reads: ReadCounts) {
        shortReads.add(reads.short, ordering: .relaxed)
        longReads.add(reads.long, ordering: .relaxed)
    }

    /// Returns how many bytes of a response to read from the store at a time; see ``MemoryLevel``. The size shrinks as
    /// more reads are in progress. A burst of single-key reads does not shrink it for a read with `isLong`.
    /// - Parameter uncounted: the caller's reads in progress that it has not passed to ``add(_:)`` yet.
    public func partSize(isLong: Bool = true, uncounted: ReadCounts = ReadCounts(), holding own: Int = 0) -> Int {
        let long: Int = longReads.load(ordering: .relaxed) + uncounted.long
        let short: Int = isLong ? 0 : shortReads.load(ordering: .relaxed) + uncounted.short
        return MemoryLevel(parts, held: held).partSize(readers: long + short, holding: own)
    }

    fileprivate var held: MemoryUsage {
        MemoryUsage(
            requests: requests.load(ordering: .relaxed), responses: responses.load(ordering: .relaxed),
            uncredited: uncredited.load(ordering: .relaxed), oversized: oversized.load(ordering: .relaxed))
    }

    fileprivate func add(_ change: MemoryUsage) {
        requests.add(change.requests, ordering: .relaxed)
        responses.add(change.responses, ordering: .relaxed)
        uncredited.add(change.uncredited, ordering: .relaxed)
        oversized.add(change.oversized, ordering: .relaxed)
    }
}

/// Tracks the part of a ``MemoryBudget`` that some clients of one event loop hold. When memory runs out, it evicts the
/// clients that have stopped sending or reading. Used on that event loop only.
public final class MemoryShare {
    /// A client that could be evicted: the bytes of scarce memory that its streams hold without making progress, and a
    /// closure that frees those bytes.
    public typealias Stalled = (bytes: Int, evict: () -> Void)

    /// Returns the clients that have streams which make no progress. It is called at intervals while this `MemoryShare`
    /// holds any memory.
    public var findStalled: (MemoryLevel) -> [Stalled] = { _ in [] }

    private let budget: MemoryBudget
    private let eventLoop: any EventLoop
    private var published: MemoryUsage = MemoryUsage()
    private var unpublished: MemoryUsage = MemoryUsage()
    private var isWatching: Bool = false

    public init(of budget: MemoryBudget, on eventLoop: any EventLoop) {
        self.budget = budget
        self.eventLoop = eventLoop
    }

    deinit {
        budget.add(MemoryUsage() - published)
        let id = ObjectIdentifier(self)
        budget.stalled.withLock { $0[id] = nil }
    }

    public var level: MemoryLevel { MemoryLevel(budget.parts, held: budget.held + unpublished) }

    public func add(_ change: MemoryUsage) {
        unpublished = unpublished + change
        if !isWatching { watch() }
        guard unpublished.magnitude >= ClientLimits.publishedBytes else { return }
        budget.add(unpublished)
        published = published + exchange(&unpublished, with: MemoryUsage())
    }

    private func watch() {
        isWatching = published + unpublished != MemoryUsage()
        guard isWatching else { return budget.stalled.withLock { $0[ObjectIdentifier(self)] = nil } }
        eventLoop.assumeIsolated().scheduleTask(in: .nanoseconds(ClientLimits.stallTimeout / 20)) { [weak self] in
            self?.evictLargest()
            self?.watch()
        }
    }

    /// Evicts the clients that hold the most memory in streams that make no progress. The first call that finds such
    /// clients evicts none. It only publishes the largest amount, so that other event loops have time to report clients
    /// that hold more.
    private func evictLargest() {
        let found: [Stalled] = findStalled(level).filter { $0.bytes > 0 }.sorted { $0.bytes > $1.bytes }
        let id = ObjectIdentifier(self)
        let own = found.first?.bytes ?? 0
        let largest: Int? = budget.stalled.withLock { $0.updateValue(own, forKey: id) ?? 0 > 0 ? $0.values.max() : nil }
        var freed: Int = 0
        for client in found where client.bytes > (largest ?? .max) / 2 && freed < budget.parts.evicted {
            client.evict()
            freed += client.bytes
        }
    }
}
