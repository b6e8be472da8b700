internal import Platform

/// Decides who may write while a store is above its quota. This is a pure state machine; see docs/internals/storage.md,
/// "The reserve".
///
/// Each kind of write has a ceiling, and a writer may hold only a part of the space that is free below it. So a runaway
/// writer stops while there is headroom for the others, and no number of them takes the space above their ceiling.
struct ReserveShares {
    /// The effect of a put on the size of its key's value.
    struct Change {
        var length: Int
        /// The bytes by which the put grows the value, which remain after the next compaction. It is nil for a new key.
        var growth: Int?

        /// The effect of a lease grant. A lease's row is short, and lasts as long as the lease.
        static let lease: Change = Change(length: 1, growth: 1)

        /// Whether the put is small enough to be the renewal of a Kubernetes node lease or leader election, or the
        /// marking of an object as deleted.
        var isRenewal: Bool { length <= 32 << 10 && growth ?? .max <= 128 }
    }

    enum Verdict: Comparable {
        case admitted
        /// The write is admitted only if its connection's own share has headroom too.
        case needsConnection
        case refused
    }

    private struct Connection {
        let since: Instant
        var last: Instant
        var bytes: Int = 0
    }

    /// Connections younger than this share one account, so that reconnecting gains nothing.
    private static let probation: Duration = .seconds(10)
    private static let idleLimit: Duration = .seconds(60)
    private static let connectionLimit: Int = 4096

    private let size: Int
    private var connections: [ClientKey: Connection] = [:]
    private var newcomersBytes: Int = 0

    init(size: Int) { self.size = size }

    /// Decides whether a write fits into its prefix's share of the reserve.
    /// - Parameters:
    ///   - held: The bytes of the reserve that the prefix would hold after the write.
    ///   - used: The bytes of the reserve that are in use.
    func judge(_ change: Change, held: Int, used: Int) -> Verdict {
        guard let growth = change.growth, growth <= 1024 else {
            return held <= (size / 2 - used) / 2 ? .admitted : .refused
        }
        if held <= (size / 4 * 3 - used) / 2 { return .admitted }
        // A write that shrinks its value gets a higher ceiling, since no runaway writer can shrink for ever. So a
        // Kubernetes finalizer can be removed even if its prefix has used up its share.
        if growth < 0, held <= size / 8 * 7 - used { return .admitted }
        return change.isRenewal ? .needsConnection : .refused
    }

    /// Returns whether a renewal may exceed its prefix's share, and if so charges it to its connection. The usage of
    /// both counts, so a busy connection stops before the quiet ones under the same prefix, and many busy ones stop
    /// together.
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

    /// Decays the bytes charged to connections, at about the pace at which compactions free them, and forgets idle
    /// connections. The caller invokes this once a second.
    mutating func age(at now: Instant) {
        newcomersBytes = newcomersBytes * 31 / 32
        connections = connections.compactMapValues {
            now - $0.last < Self.idleLimit ? Connection(since: $0.since, last: $0.last, bytes: $0.bytes * 31 / 32) : nil
        }
    }
}
