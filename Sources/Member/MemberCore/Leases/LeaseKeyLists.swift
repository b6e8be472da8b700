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
        /// The user whose right to each key must be checked, or nil if the keys need no check.
        let reader: ClientIdentity?
        let responseLimit: Int32?
        var keys: any IteratorProtocol<[UInt8]>
        /// An estimate of the number of keys that are not in `message` yet.
        var keysLeft: Int
        var message: [UInt8] = []

        init(_ waiter: LeaseWaiter, checksRights: Bool, keys: any IteratorProtocol<[UInt8]>, count: Int) {
            reader = checksRights ? waiter.identity : nil
            responseLimit = waiter.request.responseLimit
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

    /// The responses whose key lists are unfinished. This dictionary and `turns` are keyed by the requests' slots in
    /// ``PendingRequests``, so a list must leave them as soon as its request leaves that table.
    private var lists: [Int: (id: PendingID, list: List)] = [:]
    private var turns: IndexedPriorityQueue<Turn> = IndexedPriorityQueue()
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
        let deadline: Instant = isForwarded ? context.now + context.configuration.requestTimeout : waiter.deadline
        var left: Int = min(Self.firstStep, context.configuration.applySlice)
        do throws(EtcdError) {
            try LeaseResponse.timeToLive(seconds: seconds, granted: granted, keys: []).append(
                to: &list.message, for: waiter.request, header: isForwarded ? nil : context.currentHeader)
            guard try Self.extend(list, &left, context) else {
                let id = context.pending.insert(PendingRequest(waiter.address, .leaseKeyList, until: deadline))
                return enqueue(id, list)
            }
            context.responses.answer(waiter.address, with: list.message[...])
        } catch {
            context.responses.refuse(waiter.address, error)
        }
    }

    private mutating func enqueue(_ id: PendingID, _ list: List) {
        assert(lists[id.slot] == nil, "a list whose request has ended is still queued")
        lists[id.slot] = (id, list)
        arrivals += 1
        turns.set(id.slot, Turn(keysLeft: list.keysLeft, arrival: arrivals))
    }

    /// Stops building the list of keys for a request.
    mutating func remove(_ id: PendingID) {
        lists[id.slot] = nil
        turns.remove(id.slot)
        if turns.isEmpty { self = LeaseKeyLists() }
    }

    /// Continues the lists with the fewest keys left, and answers those that are finished.
    mutating func step(_ context: MemberContext) {
        var left: Int = context.configuration.applySlice
        while left > 0, let (slot, turn) = turns.first, let (id, list) = lists[slot] {
            // A list on which work has resumed is always finished.
            context.pending.liftDeadline(of: id)
            do throws(EtcdError) {
                guard try Self.extend(list, &left, context) else {
                    return turns.set(slot, Turn(keysLeft: list.keysLeft, arrival: turn.arrival))
                }
                if let request = context.resume(id) { context.responses.answer(request.address, taking: list.message) }
            } catch {
                context.refuse(id, error)
            }
            remove(id)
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
        if let reader = list.reader {
            try context.applier.auth.checkRead(ofKeys: keys, context.applier.auth.renewed(reader))
        }
        for key in keys { Wire.appendBytesField(5, key, to: &list.message) }
        return left > 0 || list.responseLimit.map { list.message.count > $0 } ?? false
    }
}
