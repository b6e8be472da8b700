internal import Base
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import Platform

/// Builds the responses to `LeaseTimeToLive` requests that ask for the keys. A lease may have millions of keys, so a
/// long response is built in steps. The list with the fewest keys left goes first, so short lists do not wait for long
/// ones, and few responses are in memory at a time.
struct LeaseKeyLists {
    /// A response with fewer keys than this is built at once. Each KiB of a key counts as a further key.
    private static let firstStep: Int = 1000

    private final class List {
        let waiter: LeaseWaiter
        let checksRights: Bool
        var keys: any IteratorProtocol<[UInt8]>
        /// An estimate of the number of keys that are not in `message` yet.
        var keysLeft: Int
        var message: [UInt8] = []

        init(_ waiter: LeaseWaiter, checksRights: Bool, keys: any IteratorProtocol<[UInt8]>, count: Int) {
            self.waiter = waiter
            self.checksRights = checksRights
            self.keys = keys
            keysLeft = count
        }
    }

    /// The order in which unfinished responses are built: fewest keys left first, and among equals the oldest.
    private struct Turn: Comparable {
        let keysLeft: Int
        let arrival: Int

        static func < (a: Turn, b: Turn) -> Bool { (a.keysLeft, a.arrival) < (b.keysLeft, b.arrival) }
    }

    /// The responses whose key lists are unfinished. `turns` and `deadlines` refer to them by their positions in this
    /// array.
    private var slots: [List?] = []
    private var freeSlots: [Int] = []
    private var slotOfRequest: [RequestToken: Int] = [:]
    private var turns: IndexedPriorityQueue<Turn> = IndexedPriorityQueue()
    /// The deadlines of the queued responses on which work has not resumed yet. Once it has, a response is always
    /// finished.
    private var deadlines: IndexedPriorityQueue<Instant> = IndexedPriorityQueue()
    private var arrivals: Int = 0

    var isEmpty: Bool { turns.isEmpty }

    /// Answers a request with a lease's keys: at once if there are few, and otherwise in later steps.
    /// - Parameter checksRights: Whether to check that the client may read each key. This is needed for keys that come
    ///   from the leader, which does not know the user of a forwarded request.
    mutating func answer(
        _ waiter: LeaseWaiter, seconds: Int64, granted: Int64, keys: some IteratorProtocol<[UInt8]>, count: Int,
        checksRights: Bool = false, _ context: MemberContext
    ) {
        let list: List = List(waiter, checksRights: checksRights, keys: keys, count: count)
        // A request that another member has forwarded gets a new deadline. Its original one, of one second, is meant
        // only for the read index.
        let isForwarded: Bool = waiter.request.isForwarded
        let deadline: Instant? = isForwarded ? context.now + context.configuration.requestTimeout : waiter.deadline
        var left: Int = min(Self.firstStep, context.configuration.applySlice)
        do throws(EtcdError) {
            try LeaseResponse.timeToLive(seconds: seconds, granted: granted, keys: []).append(
                to: &list.message, for: waiter.request, header: isForwarded ? nil : context.currentHeader)
            guard try Self.extend(list, &left, context) else { return enqueue(list, until: deadline) }
            context.responses.answer(waiter.address, with: list.message[...])
        } catch {
            context.responses.refuse(waiter.address, error)
        }
    }

    private mutating func enqueue(_ list: List, until deadline: Instant?) {
        let slot: Int = freeSlots.popLast() ?? slots.count
        if slot == slots.count { slots.append(nil) }
        slots[slot] = list
        slotOfRequest[list.waiter.address] = slot
        arrivals += 1
        turns.set(slot, Turn(keysLeft: list.keysLeft, arrival: arrivals))
        if let deadline { deadlines.set(slot, deadline) }
    }

    private mutating func remove(_ slot: Int) {
        guard let list = slots[slot].take() else { preconditionFailure("a queue names the free slot \(slot)") }
        slotOfRequest[list.waiter.address] = nil
        freeSlots.append(slot)
        turns.remove(slot)
        deadlines.remove(slot)
        if turns.isEmpty { self = LeaseKeyLists() }
    }

    mutating func step(_ context: MemberContext) {
        while let (slot, deadline) = deadlines.first, deadline <= context.now, let list = slots[slot] {
            context.responses.refuse(list.waiter.address, .timeout)
            remove(slot)
        }
        var left: Int = context.configuration.applySlice
        while left > 0, let (slot, turn) = turns.first, let list = slots[slot] {
            deadlines.remove(slot)
            do throws(EtcdError) {
                guard try Self.extend(list, &left, context) else {
                    return turns.set(slot, Turn(keysLeft: list.keysLeft, arrival: turn.arrival))
                }
                context.responses.answer(list.waiter.address, taking: list.message)
            } catch {
                context.responses.refuse(list.waiter.address, error)
            }
            remove(slot)
        }
    }

    /// Appends keys to the response in `list`, as many as `left` allows, and returns whether the response is finished.
    private static func extend(_ list: List, _ left: inout Int, _ context: MemberContext) throws(EtcdError) -> Bool {
        var keys: [[UInt8]] = []
        while left > 0, let key = list.keys.next() {
            keys.append(key)
            left -= 1 + key.count >> 10
        }
        list.keysLeft -= keys.count
        if list.checksRights {
            try context.applier.auth.checkRead(ofKeys: keys, context.applier.auth.renewed(list.waiter.identity))
        }
        for key in keys { Wire.appendBytesField(5, key, to: &list.message) }
        return left > 0 || list.waiter.request.responseLimit.map { list.message.count > $0 } ?? false
    }

    /// Stops building the list of keys for a request, and returns false if none is being built.
    mutating func cancel(_ address: RequestToken) -> Bool {
        guard let slot = slotOfRequest[address] else { return false }
        remove(slot)
        return true
    }

    mutating func refuseAll(_ error: EtcdError, _ context: MemberContext) {
        for case let list? in slots { context.responses.refuse(list.waiter.address, error) }
        self = LeaseKeyLists()
    }
}
