internal import MartletAdmission
internal import Platform

/// The bytes of its clients' changes that a member has between proposal and application. Whatever is in the log is
/// ahead of every later change, so the rest waits outside of it, where clients take turns (``ChangesAwaitingWindow``).
///
/// The window has a fixed size. See docs/internals/member.md, "A flood of changes".
struct ChangeWindow {
    private struct Flight {
        var bytes: Int
        var isSmall: Bool
        var since: Instant
    }

    /// The work for a change besides that for its bytes, in bytes.
    private static let overhead: Int = 512

    private let size: Int
    /// Small changes have this much room beside the window, so that a flood of large ones does not keep them out.
    private let smallCapacity: Int
    private var flights: [UInt64: Flight] = [:]
    /// Under way within the window.
    private(set) var bytes: Int = 0
    private var smallBytes: Int = 0

    init(size: Int) {
        precondition(size > 0, "no change would be proposed")
        self.size = size
        smallCapacity = min(size, ClientLimits.smallChangesBytes)
    }

    static func cost(of bytes: Int) -> Int { bytes + overhead }

    /// - Parameter isAlone: a sole voter may fill its log as the three members of a cluster do together.
    func isOpen(isAlone: Bool) -> Bool { bytes < (isAlone ? 3 * size : size) }

    /// Whether a change of this cost need not wait for the window.
    func isSmall(_ cost: Int) -> Bool { cost <= smallCapacity / 8 && smallBytes + cost <= smallCapacity }

    /// A change is proposed.
    mutating func begin(_ id: UInt64, bytes count: Int, at now: Instant) {
        let cost: Int = Self.cost(of: count)
        let flight: Flight = Flight(bytes: cost, isSmall: isSmall(cost), since: now)
        flights[id] = flight
        if flight.isSmall { smallBytes += cost } else { bytes += cost }
    }

    /// A change of this member has been applied.
    mutating func end(_ id: UInt64) {
        guard let flight = flights.removeValue(forKey: id) else { return }
        if flight.isSmall { smallBytes -= flight.bytes } else { bytes -= flight.bytes }
    }

    /// Changes that have been under way for long may be lost, and must not keep out those that follow. O(under way).
    mutating func expire(after timeout: Duration, at now: Instant) {
        for id in flights.filter({ now - $0.value.since >= timeout }).keys { end(id) }
    }

    /// The changes under way may be lost with the former leader.
    mutating func leaderChanged() {
        flights = [:]
        bytes = 0
        smallBytes = 0
    }
}
