/// The numbers by which a server takes in its clients' work. They follow from one count of requests and from the
/// *budget*, `--client-memory-bytes`. ``MemoryLevel`` has the rules; docs/reference/limits.md is for operators.
public enum ClientLimits {
    /// The requests that may wait in a member, in all its queues together, with the default budget.
    public static let requests: Int = 65_536
    /// Events from clients and peers that may wait for the member's next iteration. A batch of requests is one event.
    public static let mailboxEvents: Int = requests / 4
    /// Renewals of leases in progress on one event loop, from which on their streams are not read.
    public static let renewalsPerLoop: Int = requests / 16
    /// Open HTTP/2 streams of one event loop. Most are watches and locks, which wait outside the member.
    public static let streamsPerLoop: Int = 400_000
    /// Committed entries that may wait to be applied before changes wait with their proposal. etcd refuses them then.
    public static let unappliedEntries: Int = 5000
    /// Bytes of small changes that may be under way beside the member's window of changes.
    public static let smallChangesBytes: Int = 256 << 10
    /// Snapshots, and defragmentations, that may wait. All that wait share one commit or one copy.
    public static let awaitedCopies: Int = requests / 64
    /// Hashes of the keys that may wait. Each reads the whole store.
    public static let awaitedHashes: Int = awaitedCopies / 16
    /// Hashes of the backend's file that one event loop computes at a time. Each takes a thread.
    public static let fileHashesPerLoop: Int = awaitedHashes / 16

    // MARK: Bytes and times

    public static let defaultBudget: Int = 512 << 20
    /// What a call takes besides its request: its stream, its entries in several tables, and a short response.
    public static let callBytes: Int = 8 << 10
    /// One HTTP/2 frame: the longest *short* message, the first credit, and the least that counts as progress.
    public static let frameBytes: Int = 16 << 10
    /// The response to a read that is sent without a reservation.
    public static let smallResponseBytes: Int = callBytes / 2
    /// The largest *window* of a reader: the bytes of its response that are read at a time.
    public static let largestWindow: Int = 1 << 20
    /// The window of a change's response while the change is applied. A longer response continues in its call's own.
    public static let appliedWindow: Int = 4 * smallestPart
    /// The least window for the further parts of a response, and for a watch. Each part costs a request to the member.
    public static let smallestPart: Int = 2 * frameBytes
    /// The window of a stream while its connection is above its share. Short calls still arrive whole.
    public static let narrowWindow: Int = 1 << 10
    /// An event loop tells the others of its bytes when they have changed by so many.
    public static let publishedBytes: Int = 64 << 10
    /// Nanoseconds without progress after which a stream is *stalled*.
    public static let patience: Int64 = 5_000_000_000
    /// Nanoseconds for a byte at 0.8 Mbit/s. A slower connection *trickles*.
    static let slowestByte: Int64 = 10_000

    /// Nanoseconds after which waiters ask again, since any event loop may free memory. It grows with their number,
    /// so that a crowd takes a fixed part of the loop's time.
    public static func retryDelay(waiters: Int) -> Int64 { 2_000_000 + 10_000 * Int64(waiters) }

    /// The budget for a setting.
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

    /// The parts of a budget, in bytes.
    public struct Budget: Sendable {
        public let bytes: Int

        public init(bytes: Int) { self.bytes = bytes }

        /// The most of one pool of ``Holdings``.
        public var pool: Int { bytes / 4 * 3 }
        /// What the shares leave free of a pool, for the oldest request or response of each connection.
        var unshared: Int { bytes / 4 }
        /// A pool with less free has run out.
        var shortage: Int { bytes / 16 * 3 }
        /// What long messages leave free for short ones.
        var lastReserve: Int { bytes / 16 }
        /// What a connection may always hold, so that renewals of leases and health checks succeed.
        var guaranteed: Int { bytes / 32_768 }
        /// A longer response is *oversized*.
        var largestResponse: Int { bytes / 16 }
        /// What one round of evictions frees. Less would only go to the next slow clients.
        public var evicted: Int { bytes / 2 }
        /// What a client may send of a request without credit.
        public var streamWindow: Int { min(max(bytes / 2048, 64 << 10), 128 << 10) }
        /// What a client may still send after its streams' windows were narrowed.
        public var connectionWindow: Int { min(max(bytes / 128, 1 << 20), 4 << 20) }
        /// Of responses that the member is still reading; above it, the member continues only the longest one.
        public var unfinishedResponses: Int { bytes / 4 }
        /// The window for the server's own reads, such as those of a lock or of the console, which take no parts.
        public var keptRange: Int { min(bytes, defaultBudget) / 32 }
        /// ``ClientLimits/requests`` for this budget: a count.
        public var requests: Int { max(ClientLimits.requests, bytes / callBytes) }
    }
}

/// The limit that has refused a request: the label `reason` of `martlet_requests_refused_total`.
public enum RefusalCause: String, CaseIterable, Sendable {
    case streams
    case requestMemory = "request_memory", responseMemory = "response_memory"
    case mailbox, requests, diskBacklog = "disk_backlog", maintenance
}
