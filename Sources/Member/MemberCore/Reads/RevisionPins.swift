internal import Base
internal import MartletMVCC
internal import Platform

/// Tracks the revisions that responses sent in parts still need, so that compaction keeps their history. A pin ends
/// when the sink drops its cursor.
///
/// When the member needs to remove that history, it *revokes* the pin: the sink then reads the rest of the response
/// into memory, if it has the capacity.
struct RevisionPins {
    private struct Entry {
        weak var pin: RevisionPin?
        let sink: SinkID
        /// The time at which the sink last requested a part.
        var lastPart: Instant
        /// The time at which the pin was first revoked, or at which the sink last requested a part in order to buffer
        /// it.
        var revokedAt: Instant?
    }

    /// The interval at which revocations are repeated, since a response may not have reached the sink yet, or may not
    /// have fitted into memory.
    private static let revocationInterval: Duration = .milliseconds(250)

    private var entries: [ObjectIdentifier: Entry] = [:]
    /// When `entries` reaches this size, the entries of ended responses are purged.
    private var purgeCount: Int = 0
    private var lastRevocation: Instant?

    /// The number of live pins. Takes O(n).
    var count: Int { entries.values.count { $0.pin != nil } }

    /// Returns whether fewer than `limit` pins are live. Takes O(1) while the entries, including those of ended
    /// responses, are fewer than `limit`.
    func hasFewer(than limit: Int) -> Bool { entries.count < limit || count < limit }

    /// Registers the pin of a response. Takes amortised O(1).
    mutating func insert(_ pin: RevisionPin?, of sink: SinkID, at now: Instant) {
        guard let pin else {
            preconditionFailure("the rest of a response would be compacted before its client takes it")
        }
        if entries.count >= purgeCount {
            entries = entries.filter { $0.value.pin != nil }
            purgeCount = 2 * entries.count + 16
        }
        entries[ObjectIdentifier(pin)] = Entry(pin: pin, sink: sink, lastPart: now)
    }

    func contains(_ pin: RevisionPin?) -> Bool { pin.map { entries[ObjectIdentifier($0)]?.pin === $0 } ?? false }

    /// Records that the sink has requested a further part of the response that holds `pin`.
    mutating func notePart(of pin: RevisionPin?, for address: RequestToken, at now: Instant) {
        guard let pin else { return }
        entries[ObjectIdentifier(pin)]?.lastPart = now
        if address.partSize == ClientRequest.unlimitedPartSize { entries[ObjectIdentifier(pin)]?.revokedAt = now }
    }

    /// Whether any response needs history from before `revision`.
    func isNeeded(before revision: Int64) -> Bool {
        entries.values.contains { $0.pin.map { $0.revision < revision } ?? false }
    }

    /// Revokes the pins on history from before `revision`, and abandons the responses that still hold on to theirs.
    /// - Parameter idleTimeout: How long a client may take no part of a response that does not fit into memory.
    /// - Returns: The number of abandoned responses.
    mutating func revoke(before revision: Int64, idleTimeout: Duration, _ context: MemberContext) -> Int {
        let now: Instant = context.now
        guard lastRevocation.map({ now - $0 >= Self.revocationInterval }) ?? true else { return 0 }
        lastRevocation = now
        var abandoned: Int = 0
        for (key, entry) in entries {
            guard let pin = entry.pin, pin.revision < revision else { continue }
            let revokedAt: Instant = entry.revokedAt ?? now
            if now - revokedAt >= MemberLimits.pinRevocationTimeout,
                now - entry.lastPart >= idleTimeout
            {
                entries[key] = nil
                abandoned += 1
            } else {
                entries[key]?.revokedAt = revokedAt
                context.responses.revoke(through: pin.revision, at: entry.sink)
            }
        }
        return abandoned
    }
}
