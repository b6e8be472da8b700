internal import MartletAdmission
internal import Platform

/// The write budget, which limits the bytes of client writes that a member has proposed but not yet applied. Callers
/// check `isOpen` before they propose, call `begin` when they do, and `end` when the write is applied.
///
/// A write in the log delays every later write, so writes beyond the budget wait outside the log, in a fair queue
/// (``WritesAwaitingBudget``). The budget has a fixed size. See docs/internals/member.md, "A flood of changes".
struct WriteBudget {
    private struct Flight {
        var bytes: Int
        var isSmall: Bool
        var since: Instant
    }

    /// The fixed cost that is added to each write's size, in bytes.
    private static let overhead: Int = 512

    private let size: Int
    /// The separate budget for small writes, so that a flood of large writes does not block them.
    private let smallCapacity: Int
    private var flights: [UInt64: Flight] = [:]
    /// The bytes of the writes that are proposed but not yet applied. Small writes are counted separately, in
    /// `smallBytes`.
    private(set) var bytes: Int = 0
    private var smallBytes: Int = 0

    init(size: Int) {
        precondition(size > 0, "no change would be proposed")
        self.size = size
        smallCapacity = min(size, ClientLimits.smallChangesBytes)
    }

    static func cost(of bytes: Int) -> Int { bytes + overhead }

    /// Returns whether the budget admits another write.
    /// - Parameter isAlone: Whether this member is the only voter. It then gets the budget of three members.
    func isOpen(isAlone: Bool) -> Bool { bytes < (isAlone ? 3 * size : size) }

    /// Returns whether a write of `cost` bytes fits into the separate allowance for small writes, and so need not wait.
    func isSmall(_ cost: Int) -> Bool { cost <= smallCapacity / 8 && smallBytes + cost <= smallCapacity }

    /// Counts a write's bytes as in flight. The member calls this when it proposes the write.
    mutating func begin(_ id: UInt64, bytes count: Int, at now: Instant) {
        let cost: Int = Self.cost(of: count)
        let flight: Flight = Flight(bytes: cost, isSmall: isSmall(cost), since: now)
        flights[id] = flight
        if flight.isSmall { smallBytes += cost } else { bytes += cost }
    }

    /// Stops counting a write's bytes as in flight. Does nothing if this member has no such write in flight.
    mutating func end(_ id: UInt64) {
        guard let flight = flights.removeValue(forKey: id) else { return }
        if flight.isSmall { smallBytes -= flight.bytes } else { bytes -= flight.bytes }
    }

    /// Stops counting the writes that have been in flight for `timeout`. They may be lost, and must not block later
    /// writes. Takes O(writes in flight).
    mutating func expire(after timeout: Duration, at now: Instant) {
        for id in flights.filter({ now - $0.value.since >= timeout }).keys { end(id) }
    }

    /// Stops counting all writes in flight, because they may have been lost with the former leader.
    mutating func leaderChanged() {
        flights = [:]
        bytes = 0
        smallBytes = 0
    }
}
