internal import Base
internal import MartletMVCC
internal import Platform

/// Tracks the revisions that large responses still need while they are sent in parts, so that compaction keeps that
/// history. Each such response holds a *pin*, which ends when its event loop drops the response's cursor.
///
/// When the member needs to remove the history, it *revokes* the pin. The event loop then reads the rest of the
/// response into memory, if it has the capacity.
struct RevisionPins {
    private struct Entry {
        weak var pin: RevisionPin?
        let sink: SinkID
        /// The time at which the client's event loop last requested a part of the response.
        var lastPart: Instant
        /// The time at which the event loop was first asked to buffer the rest of the response. Each part that it
        /// requests for that purpose resets this time.
        var revokedAt: Instant?
    }

    /// How often the event loops are asked again to buffer the responses that hold old history. A response may not have
    /// reached its loop yet, or may not have fitted into memory.
    private static let revocationInterval: Duration = .milliseconds(250)

    private var entries: [ObjectIdentifier: Entry] = [:]
    /// When `entries` reaches this size, the entries of ended responses are purged.
    private var purgeCount: Int = 0
    private var lastRevocation: Instant?

    /// The number of responses that still hold on to their revision. Takes O(n).
    var count: Int { entries.values.count { $0.pin != nil } }

    /// Returns whether fewer than `limit` responses still hold on to their revision. Takes O(1) while `entries`, which
    /// includes ended responses, is smaller than `limit`.
    func hasFewer(than limit: Int) -> Bool { entries.count < limit || count < limit }

    /// Records that a response needs its revision for as long as `pin` is alive. Takes amortised O(1).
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

    /// Records that an event loop has requested a further part of the response that holds `pin`.
    mutating func notePart(of pin: RevisionPin?, for address: RequestToken, at now: Instant) {
        guard let pin else { return }
        entries[ObjectIdentifier(pin)]?.lastPart = now
        if address.partSize == ClientRequest.unlimitedPartSize { entries[ObjectIdentifier(pin)]?.revokedAt = now }
    }

    /// Whether any response needs history from before `revision`.
    func isNeeded(before revision: Int64) -> Bool {
        entries.values.contains { $0.pin.map { $0.revision < revision } ?? false }
    }

    /// Asks the event loops to buffer the responses that need history from before `revision`. Abandons those that are
    /// not buffered in time.
    /// - Parameter idleTimeout: How long a client may stall a response that does not fit into memory.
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
