internal import HeapModule
internal import MartletAdmission
internal import Platform

/// The writes that wait outside the log. They are served fairly by bytes, first among parties and then among each
/// party's connections (``WritesOfParty``).
///
/// A party with waiting writes is either *ready*, and waits only for the ``WriteBudget``, or *paused* by its own rate
/// or window. The member takes `nextParty`, and then calls either `takeNext` or `pause`. A paused party costs nothing
/// until `wake` or its timer makes it ready again.
struct WritesAwaitingBudget {
    private struct Lane {
        var writes = WritesOfParty()
        /// The serial number of the party's entry in `turns`, or nil while the party is paused.
        var turn: Int?
        /// The time of the party's earliest entry in `timers`.
        var timer: Instant?
    }

    private struct Turn: Comparable {
        /// The virtual finish time of the party's next write, as in ``WritesOfParty``.
        var finish: Int
        var serial: Int
        var party: Party

        static func < (a: Turn, b: Turn) -> Bool { (a.finish, a.serial) < (b.finish, b.serial) }
    }

    private struct Timer: Comparable {
        var time: Instant
        var party: Party

        static func < (a: Timer, b: Timer) -> Bool { (a.time, a.party) < (b.time, b.party) }
    }

    private var lanes: [Party: Lane] = [:]
    /// The turns of the ready parties. An entry stays here if its party's writes end otherwise, and is then skipped.
    private var turns = Heap<Turn>()
    private var timers = Heap<Timer>()
    /// The party of each write that a tenant's queue holds, by the write's slot in ``PendingRequests``.
    private var partiesOfWrites: [Int: Party] = [:]
    /// For each connection with writes in a tenant's queue, the party of the newest one, and how many there are.
    private var partiesOfClients: [ClientKey: (party: Party, writes: Int)] = [:]
    private var served: Int = 0
    private var serials: Int = 0
    private(set) var count: Int = 0
    /// The client memory that all waiting writes hold.
    private var memory: Int = 0

    var isEmpty: Bool { count == 0 }
    /// Whether a party may be waiting only for the write budget.
    var hasReadyParty: Bool { !turns.isEmpty }
    /// The time at which a paused party is due to be ready again.
    var due: Instant? { timers.min?.time }

    func count(of party: Party) -> Int { isEmpty ? 0 : lanes[party]?.writes.count ?? 0 }

    func contains(_ client: ClientKey, in party: Party) -> Bool {
        !isEmpty && lanes[party]?.writes.contains(client) ?? false
    }

    /// Returns the tenant in whose queue a connection's newest write waits, or the party of the keys outside.
    func party(of client: ClientKey) -> Party { partiesOfClients[client]?.party ?? .outside }

    /// Returns the tenant in whose queue a request waits, or the party of the keys outside if it is in no such queue.
    func party(of id: PendingID) -> Party { partiesOfWrites[id.slot] ?? .outside }

    /// Returns whether a tenant's waiting writes hold so much memory that it may queue no more. All tenants together
    /// stay below half of the budget, so the others' requests do not wait for memory. One tenant alone gets a third,
    /// which is more than one connection's share, so that a lone connection is pushed back and not refused.
    /// - Parameter isShared: Whether the write's connection also carries other tenants. They would be pushed back with
    ///   it, so it is refused well within its share.
    func isFull(_ party: Party, budget: Int, isShared: Bool) -> Bool {
        guard party != .outside, let own = lanes[party]?.writes.memory else { return false }
        return own >= 2 * (budget / 2 - memory) || isShared && own >= budget / 32
    }

    /// Adds a write after the earlier writes of its client in that party. Takes O(log n).
    mutating func append(_ id: PendingID, _ request: ClientRequest, of client: ClientKey, in party: Party, cost: Int) {
        let isFirst: Bool = count(of: party) == 0
        lanes[party, default: Lane()].writes.append(id, request, of: client, cost: cost)
        count += 1
        memory += WritesOfParty.memory(ofCost: cost)
        if party != .outside {
            partiesOfWrites[id.slot] = party
            partiesOfClients[client] = (party, (partiesOfClients[client]?.writes ?? 0) + 1)
        }
        if isFirst { schedule(party) }
    }

    /// Removes a write that has ended, and returns its party. Takes O(log n).
    mutating func remove(_ id: PendingID) -> Party {
        let party: Party = party(of: id)
        guard let write = lanes[party]?.writes.remove(id) else { preconditionFailure("a write is in no queue") }
        forget(write, of: party)
        return party
    }

    // MARK: Turns

    /// Returns the ready party whose turn it is. Takes amortised O(log n).
    mutating func nextParty() -> Party? {
        while let turn = turns.min {
            if lanes[turn.party]?.turn == turn.serial { return turn.party }
            turns.removeMin()
        }
        return nil
    }

    /// Removes and returns the next write of the party that `nextParty` has returned. Takes O(log n).
    mutating func takeNext() -> (id: PendingID, request: ClientRequest) {
        let turn: Turn = turns.removeMin()
        guard let write = lanes[turn.party]?.writes.takeNext() else { preconditionFailure("a ready party is empty") }
        served = turn.finish
        forget(write, of: turn.party)
        schedule(turn.party)
        return (write.id, write.request)
    }

    /// Pauses the party that `nextParty` has returned.
    /// - Parameter time: When it becomes ready by itself, or nil if only `wake` makes it so.
    mutating func pause(until time: Instant?) {
        let party: Party = turns.removeMin().party
        lanes[party]?.turn = nil
        guard let time, lanes[party]?.timer.map({ time < $0 }) ?? true else { return }
        lanes[party]?.timer = time
        timers.insert(Timer(time: time, party: party))
    }

    mutating func wake(_ party: Party) { if !isEmpty, lanes[party]?.turn == nil { schedule(party) } }

    /// Wakes the parties whose timers are due.
    mutating func wake(at now: Instant) {
        while let timer = timers.min, timer.time <= now {
            timers.removeMin()
            if lanes[timer.party]?.timer == timer.time { lanes[timer.party]?.timer = nil }
            wake(timer.party)
        }
    }

    /// Wakes all parties, because the reasons for their pauses may have changed. Takes O(n log n) in their number.
    mutating func wakeAll() { for party in lanes.keys.sorted() { wake(party) } }

    private mutating func schedule(_ party: Party) {
        guard let cost = lanes[party]?.writes.nextCost else { return }
        serials += 1
        lanes[party]?.turn = serials
        turns.insert(Turn(finish: served + cost, serial: serials, party: party))
    }

    private mutating func forget(_ write: WritesOfParty.Write, of party: Party) {
        count -= 1
        memory -= WritesOfParty.memory(ofCost: write.cost)
        if party != .outside {
            partiesOfWrites[write.id.slot] = nil
            partiesOfClients[write.client]?.writes -= 1
            if partiesOfClients[write.client]?.writes == 0 { partiesOfClients[write.client] = nil }
        }
        if lanes[party]?.writes.isEmpty == true { lanes[party] = nil }
        if isEmpty {
            turns = Heap()
            timers = Heap()
        }
    }
}
