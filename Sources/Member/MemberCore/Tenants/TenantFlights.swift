internal import MartletAdmission
internal import Platform

/// The writes that a member has proposed but not yet applied, by party. The member keeps them only while tenants are
/// defined, and calls `begin` and `end` together with those of the ``WriteBudget``.
///
/// A write in the log delays all later ones, so a party with neighbours may have only a small *window* of bytes in
/// flight. The window grows with the shortest time that a write has recently taken, so that distant members do not
/// limit a tenant's throughput. A queue cannot raise that minimum, and so cannot widen the window.
struct TenantFlights {
    struct Flight {
        let party: Party
        /// The cost against the party's window. It becomes 0 when the write may have been lost.
        var cost: Int
        let growth: [(tenant: Party, bytes: Int)]
        let since: Instant
        /// How long the write had waited before it was proposed.
        let waited: Duration
    }

    private static let smallestWindow: Int = 32 << 10
    private static let windowPerMillisecond: Double = 64 * 1024
    /// The shortest time that a write takes is that of this period and the one before.
    private static let latencyPeriod: Duration = .seconds(10)

    private var flights: [UInt64: Flight] = [:]
    private var costs: [Party: Int] = [:]
    private var growths: [Party: Int] = [:]
    private var shortest: (former: Duration, current: Duration, since: Instant)?

    var isEmpty: Bool { flights.isEmpty }

    /// Returns the bytes that count against a party's window and its rate.
    func cost(of party: Party) -> Int { costs[party] ?? 0 }

    /// Returns the bytes by which the writes in flight can grow a tenant.
    func growth(of tenant: Party) -> Int { growths[tenant] ?? 0 }

    /// The bytes that a party with neighbours may have in flight before its next write waits.
    var window: Int {
        let latency: Duration = shortest.map { min($0.former, $0.current) } ?? .zero
        return max(Self.smallestWindow, Int(latency.inSeconds * 1000 * Self.windowPerMillisecond))
    }

    mutating func begin(_ id: UInt64, _ flight: Flight) {
        flights[id] = flight
        Self.add(flight.cost, to: &costs[flight.party])
        for (tenant, bytes) in flight.growth { Self.add(bytes, to: &growths[tenant]) }
    }

    /// Ends a write that has been applied.
    /// - Returns: The write, or nil if this member has no such write in flight.
    mutating func end(_ id: UInt64, at now: Instant) -> Flight? {
        guard let flight = remove(id) else { return nil }
        let latency: Duration = now - flight.since
        if let (former, current, since) = shortest, now - since < Self.latencyPeriod {
            shortest = (former, min(current, latency), since)
        } else {
            shortest = (shortest?.current ?? latency, latency, now)
        }
        return flight
    }

    /// Gives up on old writes. Takes O(writes in flight).
    /// - Parameters:
    ///   - lost: The age at which a write stops counting against its window, so that a lost write blocks no other.
    ///   - forgotten: The age at which its growth stops counting too. Until then it may still be applied.
    mutating func expire(lost: Duration, forgotten: Duration, at now: Instant) {
        for (id, flight) in flights.filter({ now - $0.value.since >= lost }) {
            Self.add(-flight.cost, to: &costs[flight.party])
            flights[id]?.cost = 0
            if now - flight.since >= forgotten { _ = remove(id) }
        }
    }

    private mutating func remove(_ id: UInt64) -> Flight? {
        guard let flight = flights.removeValue(forKey: id) else { return nil }
        Self.add(-flight.cost, to: &costs[flight.party])
        for (tenant, bytes) in flight.growth { Self.add(-bytes, to: &growths[tenant]) }
        return flight
    }

    private static func add(_ bytes: Int, to sum: inout Int?) {
        let result: Int = (sum ?? 0) + bytes
        assert(result >= 0, "more has landed than was in flight")
        sum = result == 0 ? nil : result
    }
}
