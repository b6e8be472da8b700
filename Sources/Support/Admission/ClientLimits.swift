/// The limits on the work that a server admits from its clients. They derive from one request count and from the memory
/// *budget*, `--client-memory-bytes`. ``MemoryLevel`` applies them, and docs/reference/limits.md explains them to
/// operators.
public enum ClientLimits {
    /// The number of requests that may wait in all of a member's queues together, with the default budget.
    public static let requests: Int = 65_536
    /// The number of events from clients and peers that may wait for the member to process them. A batch of requests is
    /// one event.
    public static let mailboxEvents: Int = requests / 4
    /// The number of lease renewals in flight on one event loop at which the loop stops reading keep-alive streams.
    public static let renewalsPerLoop: Int = requests / 16
    /// The maximum number of open HTTP/2 streams on one event loop. Most streams are watches and lock calls, which wait
    /// without occupying the member's request queues.
    public static let streamsPerLoop: Int = 400_000
    /// The number of committed but unapplied entries above which new writes wait before they are proposed. etcd rejects
    /// writes at this point.
    public static let unappliedEntries: Int = 5000
    /// The extra bytes that small writes may have in flight when the member's limit on in-flight writes is reached.
    public static let smallChangesBytes: Int = 256 << 10
    /// The number of snapshot requests that may wait, and likewise of defragmentation requests. All waiting snapshots
    /// share one backend commit, and all waiting defragmentations share one copy of the database.
    public static let awaitedCopies: Int = requests / 64
    /// The number of requests for a hash of the keys that may wait. Each hash reads the whole store.
    public static let awaitedHashes: Int = awaitedCopies / 16
    /// The number of hashes of the backend's file that one event loop computes at a time. Each hash takes a thread.
    public static let fileHashesPerLoop: Int = awaitedHashes / 16

    // MARK: Bytes and times

    public static let defaultBudget: Int = 512 << 20
    /// The memory charged for a call on top of its request: its stream, its entries in several tables, and a short
    /// response.
    public static let callBytes: Int = 8 << 10
    /// The size of one HTTP/2 frame. It also serves as three thresholds: the longest message that counts as short, the
    /// first buffer size granted to a request, and the fewest bytes that a stream must transfer to count as making
    /// progress.
    public static let frameBytes: Int = 16 << 10
    /// The size up to which a read's response is sent without a memory reservation.
    public static let smallResponseBytes: Int = callBytes / 2
    /// The most bytes of a read's response that are fetched from the store at a time.
    public static let largestPart: Int = 1 << 20
    /// The most bytes of a write's response that are read from the store while the write is applied. The rest of a
    /// longer response is read later, in parts of the size chosen for that call.
    public static let applyPartBytes: Int = 4 * smallestPart
    /// The smallest part in which the rest of a long response, or a watch's events, are read from the store. Each part
    /// costs one request to the member.
    public static let smallestPart: Int = 2 * frameBytes
    /// The flow-control window of each stream on a connection that holds more than its share of memory. A short request
    /// still fits into it.
    public static let narrowWindow: Int = 1 << 10
    /// An event loop publishes its memory use to the other loops once that use has changed by this many bytes.
    public static let publishedBytes: Int = 64 << 10
    /// The stall timeout: a stream that makes no progress for this many nanoseconds is *stalled*.
    public static let stallTimeout: Int64 = 5_000_000_000
    /// The nanoseconds that one byte takes at 0.8 Mbit/s. A slower connection may lose its incomplete requests when
    /// memory runs out.
    static let slowestByte: Int64 = 10_000

    /// Returns the nanoseconds after which calls that wait for memory retry. They poll because any event loop may free
    /// memory. The delay grows with the number of waiters, so that retries take a fixed fraction of the loop's time.
    public static func retryDelay(waiters: Int) -> Int64 { 2_000_000 + 10_000 * Int64(waiters) }

    /// Returns the budget in bytes for a value of `--client-memory-bytes`: at least 32 of the largest messages.
    public static func budget(_ setting: Int, largestMessage: Int) -> Int {
        let budget = Budget(bytes: min(max(setting, 32 * largestMessage), 1 << 50))
        assert(budget.shortage - budget.lastReserve >= 2 * largestMessage, "a begun request could not finish")
        assert(budget.unshared > budget.shortage, "clients within their shares would cause a shortage")
        assert(budget.bytes - budget.pool > budget.shortage, "one full pool would cause a shortage in the others")
        assert(largestMessage <= budget.largestResponse, "a part with a single row would be oversized")
        assert(budget.pool / callBytes < budget.requests, "the member would refuse calls that were admitted")
        assert(narrowWindow < frameBytes && frameBytes < budget.streamWindow, "a short request would need credit")
        return budget.bytes
    }

    /// The thresholds that derive from one memory budget, in bytes.
    public struct Budget: Sendable {
        public let bytes: Int

        public init(bytes: Int) { self.bytes = bytes }

        /// The most bytes that any one category of ``MemoryUsage``, such as requests or responses, may hold.
        public var pool: Int { bytes / 4 * 3 }
        /// The bytes of each memory pool (requests, responses) that are not divided among the connections. They let a
        /// connection that has used up its share still finish its oldest request or response.
        var unshared: Int { bytes / 4 }
        /// A memory pool, such as that for requests, counts as exhausted when it has fewer free bytes than this.
        var shortage: Int { bytes / 16 * 3 }
        /// The bytes of a memory pool that long messages must leave free for short messages.
        var lastReserve: Int { bytes / 16 }
        /// The bytes that a connection may always hold, so that lease renewals and health checks succeed.
        var guaranteed: Int { bytes / 32_768 }
        /// The longest response that counts against the memory limit for responses. Longer ones are counted separately,
        /// in ``MemoryUsage/oversized``.
        var largestResponse: Int { bytes / 16 }
        /// The bytes to free at a time by ending stalled streams when memory runs out. A smaller amount would just be
        /// taken by the next slow clients.
        public var evicted: Int { bytes / 2 }
        /// The initial flow-control window of a stream. A client may send this much of a request before the server has
        /// granted memory for it.
        public var streamWindow: Int { min(max(bytes / 2048, 64 << 10), 128 << 10) }
        /// The flow-control window of a connection. It bounds what a client can still send after the server has shrunk
        /// the windows of its streams.
        public var connectionWindow: Int { min(max(bytes / 128, 1 << 20), 4 << 20) }
        /// The limit on the total bytes of responses that the member has only partly read from the store. Above the
        /// limit, the member continues reading only the longest response.
        public var unfinishedResponses: Int { bytes / 4 }
        /// The size limit for responses to reads that the server makes itself, for example for the Lock service or the
        /// web console. Such reads cannot receive a response in parts.
        public var keptRange: Int { min(bytes, defaultBudget) / 32 }
        /// The value of ``ClientLimits/requests`` scaled to this budget. It is a number of requests, not of bytes.
        public var requests: Int { max(ClientLimits.requests, bytes / callBytes) }
    }
}

/// The limit that has refused a request: the label `reason` of `martlet_requests_refused_total`.
public enum RefusalCause: String, CaseIterable, Sendable {
    case streams
    case requestMemory = "request_memory", responseMemory = "response_memory"
    case mailbox, requests, diskBacklog = "disk_backlog", maintenance
}
