internal import Platform

/// Decides who may write while a store is above its quota. This is a pure state machine; see docs/internals/storage.md,
/// "The reserve".
///
/// The reserve is extra space above the quota. Each kind of write may fill it only up to a ceiling, and one writer may
/// take only a part of the free space below that ceiling. A writer that keeps adding data thus stops while the others
/// still have room. Even many such writers cannot pass their ceiling.
struct ReserveShares {
    /// The effect of a put on the size of its key's value.
    struct Change {
        var length: Int
        /// The bytes by which the put grows the value, which remain after the next compaction. It is nil for a new key.
        var growth: Int?

        /// A lease grant, which counts as a put of minimal growth. A lease's row is short, and lasts only as long as
        /// the lease.
        static let lease: Change = Change(length: 1, growth: 1)

        /// Whether the put is small enough to be the renewal of a Kubernetes node lease or leader election, or the
        /// marking of an object as deleted.
        var isRenewal: Bool { length <= 32 << 10 && growth ?? .max <= 128 }
    }

    enum Verdict: Comparable {
        case admitted
        /// The write's key prefix has used up its share of the space above the quota. The write is admitted only if its
        /// connection still has room in its own share.
        case needsConnection
        case refused
    }

    private struct Connection {
        let since: Instant
        var last: Instant
        var bytes: Int = 0
    }

    /// Connections younger than this share one allowance of space above the quota, so that reconnecting gains nothing.
    private static let probation: Duration = .seconds(10)
    private static let idleLimit: Duration = .seconds(60)
    private static let connectionLimit: Int = 4096

    private let size: Int
    private var connections: [ClientKey: Connection] = [:]
    private var newcomersBytes: Int = 0

    init(size: Int) { self.size = size }

    /// Decides whether a write fits into its key prefix's share of the reserve, the extra space above the quota.
    /// - Parameters:
    ///   - held: The bytes of the reserve that the prefix would hold after the write.
    ///   - used: The bytes of the reserve that are in use.
    func judge(_ change: Change, held: Int, used: Int) -> Verdict {
        guard let growth = change.growth, growth <= 1024 else {
            return held <= (size / 2 - used) / 2 ? .admitted : .refused
        }
        if held <= (size / 4 * 3 - used) / 2 { return .admitted }
        // A write that shrinks its value may use more of the space above the quota, because no value can shrink for
        // ever. So a Kubernetes finalizer can be removed even if its key prefix has used up its share.
        if growth < 0, held <= size / 8 * 7 - used { return .admitted }
        return change.isRenewal ? .needsConnection : .refused
    }

    /// Returns whether a small update may exceed its key prefix's share of the space above the quota, and if so charges
    /// it to its connection. What the prefix and the connection have used both count. So a busy connection stops before
    /// the quiet ones under the same prefix, and many busy ones stop together.
    mutating func charge(_ client: ClientKey, _ cost: Int, held: Int, used: Int, at now: Instant) -> Bool {
        let known: Connection? = connections[client].flatMap { now - $0.since >= Self.probation ? $0 : nil }
        guard held / 2 * 3 + ((known?.bytes ?? newcomersBytes) + cost) * 2 <= size - used else { return false }
        if known == nil { newcomersBytes += cost } else { connections[client]?.bytes += cost }
        return true
    }

    /// Records that a connection wants to write.
    mutating func note(_ client: ClientKey, at now: Instant) {
        guard connections[client] != nil || connections.count < Self.connectionLimit else { return }
        connections[client, default: Connection(since: now, last: now)].last = now
    }

    /// Reduces the bytes that count against each connection, about as fast as compactions free them. Also forgets idle
    /// connections. Call this once a second.
    mutating func age(at now: Instant) {
        newcomersBytes = newcomersBytes * 31 / 32
        connections = connections.compactMapValues {
            now - $0.last < Self.idleLimit ? Connection(since: $0.since, last: $0.last, bytes: $0.bytes * 31 / 32) : nil
        }
    }
}
