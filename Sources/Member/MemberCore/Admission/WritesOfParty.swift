internal import Base
internal import MartletAdmission

/// The waiting writes of one party in ``WritesAwaitingBudget``. The queue shares the party's throughput fairly among
/// its clients (self-clocked fair queueing, Golestani 1994), and keeps the writes of each client in order.
struct WritesOfParty {
    struct Write {
        var id: PendingID
        var request: ClientRequest
        var client: ClientKey
        var cost: Int
    }

    private struct Turn: Comparable, Sendable {
        /// The write's virtual finish time in fair queueing. It is the number of bytes that each waiting client will
        /// have been served when this write leaves the queue.
        var finish: Int
        var arrival: Int

        static func < (a: Turn, b: Turn) -> Bool { (a.finish, a.arrival) < (b.finish, b.arrival) }
    }

    /// The waiting writes. This dictionary and `turns` are keyed by the writes' places. A place is a small number, so
    /// that a party with few writes has small tables.
    private var writes: [Int: Write] = [:]
    private var places: [PendingID: Int] = [:]
    private var freePlaces: [Int] = []
    private var turns: IndexedPriorityQueue<Turn> = IndexedPriorityQueue()
    private var clients: [ClientKey: (changes: Int, lastFinish: Int)] = [:]
    /// The fair queue's virtual clock, in bytes. It equals the `finish` of the write that left the queue last.
    private var served: Int = 0
    private var arrivals: Int = 0
    /// The client memory that the waiting writes hold.
    private(set) var memory: Int = 0

    static func memory(ofCost cost: Int) -> Int { cost + ClientLimits.callBytes }

    var isEmpty: Bool { turns.isEmpty }
    var count: Int { turns.count }
    /// The cost of the write that `takeNext` would return.
    var nextCost: Int? { turns.first.flatMap { writes[$0.number]?.cost } }

    func contains(_ client: ClientKey) -> Bool { !isEmpty && clients[client] != nil }

    /// Adds a write to the queue, after the earlier writes of its client. Takes O(log n).
    mutating func append(_ id: PendingID, _ request: ClientRequest, of client: ClientKey, cost: Int) {
        let place: Int = freePlaces.popLast() ?? writes.count
        places[id] = place
        memory += Self.memory(ofCost: cost)
        let former: (changes: Int, lastFinish: Int) = clients[client] ?? (0, served)
        let finish: Int = max(served, former.lastFinish) + cost
        clients[client] = (former.changes + 1, finish)
        writes[place] = Write(id: id, request: request, client: client, cost: cost)
        arrivals += 1
        turns.set(place, Turn(finish: finish, arrival: arrivals))
    }

    /// Removes and returns the write that is next in the fair order among clients. Takes O(log n).
    mutating func takeNext() -> Write? {
        guard let (place, turn) = turns.first else { return nil }
        served = turn.finish
        guard let id = writes[place]?.id else { preconditionFailure("place \(place) has no write") }
        return remove(id)
    }

    /// Removes and returns a write, or returns nil if it is not in this queue. Takes O(log n).
    mutating func remove(_ id: PendingID) -> Write? {
        guard let place = places.removeValue(forKey: id), let write = writes.removeValue(forKey: place) else {
            return nil
        }
        turns.remove(place)
        freePlaces.append(place)
        memory -= Self.memory(ofCost: write.cost)
        let client: ClientKey = write.client
        if clients[client]?.changes == 1 { clients[client] = nil } else { clients[client]?.changes -= 1 }
        return write
    }
}
