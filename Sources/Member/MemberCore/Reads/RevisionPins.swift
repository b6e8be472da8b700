internal import Base
internal import MartletMVCC
internal import Platform

/// The history that responses in parts need. A pin ends when the sink drops its cursor.
///
/// A response whose history is wanted is *recalled*: its sink takes the rest into memory if it has room.
struct RevisionPins {
    private struct Entry {
        weak var pin: RevisionPin?
        let sink: SinkID
        /// When the sink last asked for a part.
        var lastPart: Instant
        /// When the response was first recalled, or its sink last asked for a part without waiting for the client.
        var revokedAt: Instant?
    }

    /// A recall is repeated, since a response may have been on its way to the sink, or found no room.
    private static let revocationInterval: Duration = .milliseconds(250)

    private var entries: [ObjectIdentifier: Entry] = [:]
    /// The number of entries at which those of ended responses are removed.
    private var purgeCount: Int = 0
    private var lastRevocation: Instant?

    /// O(n).
    var count: Int { entries.values.count { $0.pin != nil } }

    /// O(1) while there are fewer entries, those of ended responses included.
    func hasFewer(than limit: Int) -> Bool { entries.count < limit || count < limit }

    /// Amortised O(1).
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

    /// The sink asks for a part.
    mutating func notePart(of pin: RevisionPin?, for address: RequestToken, at now: Instant) {
        guard let pin else { return }
        entries[ObjectIdentifier(pin)]?.lastPart = now
        if address.partSize == ClientRequest.unlimitedWindow { entries[ObjectIdentifier(pin)]?.revokedAt = now }
    }

    /// Whether any response needs history from before `revision`.
    func isNeeded(before revision: Int64) -> Bool {
        entries.values.contains { $0.pin.map { $0.revision < revision } ?? false }
    }

    /// Recalls the responses that need history from before `revision`, and gives up those that stay in the way.
    /// - Parameter patience: how long the client of a response without room may take no part.
    /// - Returns: how many it has given up.
    mutating func revoke(before revision: Int64, idleTimeout: Duration, _ context: MemberContext) -> Int {
        let now: Instant = context.now
        guard lastRevocation.map({ now - $0 >= Self.revocationInterval }) ?? true else { return 0 }
        lastRevocation = now
        var abandoned: Int = 0
        for (key, entry) in entries {
            guard let pin = entry.pin, pin.revision < revision else { continue }
            let revokedAt: Instant = entry.revokedAt ?? now
            if now - revokedAt >= MemberLimits.recallDuration,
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
