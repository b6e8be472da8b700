internal import Base
internal import Platform

/// The queue of writes that wait because too many bytes are already proposed and unapplied (``WriteBudget``). It shares
/// the throughput fairly among clients (self-clocked fair queueing, Golestani 1994), and keeps the writes of each
/// client in order.
struct WritesAwaitingBudget {
    struct Change {
        var request: ClientRequest
        var sink: SinkID
        var since: Instant
        var deadline: Instant

        var address: RequestToken { RequestToken(sink: sink, callID: request.callID, client: request.client) }
    }

    private struct Turn: Comparable, Sendable {
        /// The write's virtual finish time in fair queueing. It is the number of bytes that each waiting client will
        /// have been served when this write leaves the queue.
        var finish: Int
        var arrival: Int

        static func < (a: Turn, b: Turn) -> Bool { (a.finish, a.arrival) < (b.finish, b.arrival) }
    }

    private var slots: [Change?] = []
    private var freeSlots: [Int] = []
    private var slotOfCall: [RequestToken: Int] = [:]
    private var turns: IndexedPriorityQueue<Turn> = IndexedPriorityQueue()
    private var clients: [ClientKey: (changes: Int, lastFinish: Int)] = [:]
    /// The fair queue's virtual clock, in bytes. It equals the `finish` of the write that left the queue last.
    private var served: Int = 0
    private var arrivals: Int = 0
    /// No waiting write has a deadline before this time.
    private var earliestDeadline: Instant = Instant(nanoseconds: .max)

    var isEmpty: Bool { turns.isEmpty }
    var count: Int { turns.count }

    func contains(_ client: ClientKey) -> Bool { !isEmpty && clients[client] != nil }

    /// Adds a write to the queue, after the earlier writes of its client. Takes O(log n).
    mutating func append(_ change: Change, cost: Int) {
        let client: ClientKey = change.address.client
        let former: (changes: Int, lastFinish: Int) = clients[client] ?? (0, served)
        let finish: Int = max(served, former.lastFinish) + cost
        clients[client] = (former.changes + 1, finish)
        let slot: Int = freeSlots.popLast() ?? slots.count
        if slot == slots.count { slots.append(change) } else { slots[slot] = change }
        slotOfCall[change.address] = slot
        arrivals += 1
        turns.set(slot, Turn(finish: finish, arrival: arrivals))
        earliestDeadline = min(earliestDeadline, change.deadline)
    }

    /// Removes and returns the write that is next in the fair order among clients. Takes O(log n).
    mutating func takeNext() -> Change? {
        guard let (slot, turn) = turns.first else { return nil }
        served = turn.finish
        return remove(slot)
    }

    /// Removes a write from the queue, and returns whether it was waiting. Takes O(log n).
    mutating func cancel(_ address: RequestToken) -> Bool { slotOfCall[address].map { remove($0) } != nil }

    /// Removes and returns the writes whose deadline has passed. Takes O(1) while none has expired.
    mutating func takeExpired(at now: Instant) -> [Change] {
        guard earliestDeadline <= now else { return [] }
        let due: [Int] = slots.indices.filter { slots[$0].map { $0.deadline <= now } ?? false }
        let expired: [Change] = due.map { remove($0) }
        earliestDeadline = slots.lazy.compactMap { $0?.deadline }.min() ?? Instant(nanoseconds: .max)
        return expired
    }

    private mutating func remove(_ slot: Int) -> Change {
        guard let change = slots[slot].take() else { preconditionFailure("a turn without a change") }
        turns.remove(slot)
        freeSlots.append(slot)
        slotOfCall[change.address] = nil
        let client: ClientKey = change.address.client
        if clients[client]?.changes == 1 { clients[client] = nil } else { clients[client]?.changes -= 1 }
        if isEmpty {
            slots = []
            freeSlots = []
            slotOfCall = [:]
        }
        return change
    }
}
