internal import Base

/// The queue of writes that wait because too many bytes are already proposed and unapplied (``WriteBudget``). It shares
/// the throughput fairly among clients (self-clocked fair queueing, Golestani 1994), and keeps the writes of each
/// client in order.
struct WritesAwaitingBudget {
    private struct Write {
        var id: PendingID
        var request: ClientRequest
        var client: ClientKey
    }

    private struct Turn: Comparable, Sendable {
        /// The write's virtual finish time in fair queueing. It is the number of bytes that each waiting client will
        /// have been served when this write leaves the queue.
        var finish: Int
        var arrival: Int

        static func < (a: Turn, b: Turn) -> Bool { (a.finish, a.arrival) < (b.finish, b.arrival) }
    }

    /// The waiting writes. This dictionary and `turns` are keyed by the writes' slots in ``PendingRequests``, so a
    /// write must leave this queue as soon as it leaves that table.
    private var writes: [Int: Write] = [:]
    private var turns: IndexedPriorityQueue<Turn> = IndexedPriorityQueue()
    private var clients: [ClientKey: (changes: Int, lastFinish: Int)] = [:]
    /// The fair queue's virtual clock, in bytes. It equals the `finish` of the write that left the queue last.
    private var served: Int = 0
    private var arrivals: Int = 0

    var isEmpty: Bool { turns.isEmpty }
    var count: Int { turns.count }

    func contains(_ client: ClientKey) -> Bool { !isEmpty && clients[client] != nil }

    /// Adds a write to the queue, after the earlier writes of its client. Takes O(log n).
    mutating func append(_ id: PendingID, _ request: ClientRequest, of client: ClientKey, cost: Int) {
        assert(writes[id.slot] == nil, "a write that has ended is still queued")
        let former: (changes: Int, lastFinish: Int) = clients[client] ?? (0, served)
        let finish: Int = max(served, former.lastFinish) + cost
        clients[client] = (former.changes + 1, finish)
        writes[id.slot] = Write(id: id, request: request, client: client)
        arrivals += 1
        turns.set(id.slot, Turn(finish: finish, arrival: arrivals))
    }

    /// Removes and returns the write that is next in the fair order among clients. Takes O(log n).
    mutating func takeNext() -> (id: PendingID, request: ClientRequest)? {
        guard let (slot, turn) = turns.first else { return nil }
        served = turn.finish
        let write = remove(slot: slot)
        return (write.id, write.request)
    }

    /// Removes a write that has ended. Takes O(log n).
    mutating func remove(_ id: PendingID) { _ = remove(slot: id.slot) }

    private mutating func remove(slot: Int) -> Write {
        guard let write = writes.removeValue(forKey: slot) else { preconditionFailure("slot \(slot) has no write") }
        turns.remove(slot)
        let client: ClientKey = write.client
        if clients[client]?.changes == 1 { clients[client] = nil } else { clients[client]?.changes -= 1 }
        if isEmpty { writes = [:] }
        return write
    }
}
