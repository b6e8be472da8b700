package import Platform

/// How many bytes of its clients' changes a member has between proposal and application. Whatever is in the log is
/// ahead of every later change, so the rest waits outside of it, where clients take turns (``WaitingChanges``).
///
/// It is a congestion window that reacts to delay: it grows while changes take little longer than in a cluster without
/// a queue, and shrinks when they take more. docs/internals/member.md, "A flood of changes".
package struct ChangeWindow {
    private struct Flight {
        var bytes: Int
        var isSmall: Bool
        var since: Instant
        /// `appliedBytes` when it began.
        var appliedBefore: Int
        var isCounted: Bool = true
    }

    /// The work for a change besides that for its bytes, in bytes.
    private static let overhead: Int = 512
    /// Seconds. A queue of this length costs a quiet client little, and bridges the pauses of a busy machine.
    private static let leastTarget: Double = 0.01
    private static let largest: Int = Int(MemberLimits.inflightBytes)

    private let smallest: Int
    package private(set) var size: Int
    private var flights: [UInt64: Flight] = [:]
    /// Under way within the window, and beside it: small changes have room of their own, of the smallest window's size.
    package private(set) var bytes: Int = 0
    private var smallBytes: Int = 0
    /// Of the changes of all members.
    private var appliedBytes: Int = 0
    /// Seconds that a change takes while all members have their smallest window; nil until one has been applied.
    private var baseDelay: Double?
    /// The same for a change that meets next to no other, which shows the distance and the time of a sync.
    private var idleDelay: Double?
    /// A change that needs the window begins a burst from then on.
    private var restedAt: Instant = Instant(nanoseconds: 0)

    package init(smallest: Int) {
        precondition(smallest > 0, "no change would be proposed")
        (self.smallest, size) = (smallest, smallest)
    }

    package static func cost(of bytes: Int) -> Int { bytes + overhead }

    package var isOpen: Bool { bytes < size }

    /// What a change needs from its proposal to its answer. One pause of the cluster raises it little.
    package var expectedDelay: Duration { .seconds(1.5 * (baseDelay ?? 0)) }

    /// Whether a change of this cost need not wait for the window.
    package func isSmall(_ cost: Int) -> Bool { cost <= smallest / 8 && smallBytes + cost <= smallest }

    /// A change is proposed.
    package mutating func begin(_ id: UInt64, bytes count: Int, at now: Instant) {
        let cost: Int = Self.cost(of: count)
        let flight: Flight = Flight(bytes: cost, isSmall: isSmall(cost), since: now, appliedBefore: appliedBytes)
        flights[id] = flight
        if flight.isSmall { return smallBytes += cost }
        if bytes == 0, now >= restedAt {
            // A burst fills a long pipeline at once: it gets the smallest window for each millisecond of delay.
            size = clamped(smallest * (idleDelay.map { Int($0 * 1000) } ?? 8))
        }
        bytes += cost
    }

    /// An entry of any member has been applied.
    package mutating func applied(bytes count: Int) { appliedBytes += Self.cost(of: count) }

    /// A change of this member has been applied.
    /// - Parameter isScarce: whether changes wait for the window.
    package mutating func end(_ id: UInt64, members: Int, isScarce: Bool, at now: Instant) {
        guard let flight = flights.removeValue(forKey: id) else { return }
        uncount(flight)
        let delay: Double = (now - flight.since).inSeconds
        // What was applied meanwhile is the queue that it has met, whichever members have filled it.
        let queue: Int = appliedBytes - flight.appliedBefore
        let share: Int = queue / (members + 1)
        let base: Double = baseDelay ?? delay
        let little: Int = max(smallest, flight.bytes)
        if queue <= little || delay < idleDelay ?? 0 { idleDelay = Self.estimate(idleDelay ?? delay, delay) }
        // Otherwise members would take each other's queues for the base, and outbid each other.
        if share <= little || delay < base || baseDelay == nil { baseDelay = Self.estimate(base, delay) }
        if flight.isSmall { return }
        restedAt = now + .seconds(1)
        // Under load a change waits for the sync before its own, too.
        let target: Double = max(Self.leastTarget, 1.5 * (idleDelay ?? 0), 1.25 * base)
        guard delay > target || isScarce else { return }
        // In a round trip this at most doubles the window. Its share keeps it open beside members that have none.
        size = clamped(max(share / 2, size + Int(Double(flight.bytes) * (target - delay) / max(target, delay))))
    }

    /// Changes that have been under way for long are likely lost, and must not keep out those that follow.
    /// O(under way).
    package mutating func expire(after patience: Duration, at now: Instant, isAwaited: (UInt64) -> Bool) {
        let limit: Double = max(patience.inSeconds, 4 * (baseDelay ?? 0))
        for (id, flight) in flights.filter({ (now - $0.value.since).inSeconds >= limit || !isAwaited($0.key) }) {
            uncount(flight)
            if isAwaited(id) { flights[id]?.isCounted = false } else { flights[id] = nil }
        }
    }

    /// What is under way may be lost, and its time shows the election, not a queue.
    package mutating func leaderChanged() { (flights, bytes, smallBytes) = ([:], 0, 0) }

    private mutating func uncount(_ flight: Flight) {
        guard flight.isCounted else { return }
        if flight.isSmall { smallBytes -= flight.bytes } else { bytes -= flight.bytes }
        assert(bytes >= 0 && smallBytes >= 0, "a change has ended twice")
    }

    /// Follows the lowest delays: it falls at once, and one pause of a disk raises it little.
    private static func estimate(_ former: Double, _ delay: Double) -> Double {
        min(delay, former + (min(delay, 2 * former + 0.02) - former) / 8)
    }

    private func clamped(_ size: Int) -> Int { min(max(size, smallest), Self.largest) }
}
