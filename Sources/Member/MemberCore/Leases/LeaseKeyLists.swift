internal import Base
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import Platform

/// `LeaseTimeToLive` with keys. A lease may have millions, so a long response is made in steps. The list with the
/// fewest keys left goes first: short ones do not wait for long ones, and few responses are in memory at a time.
struct LeaseKeyLists {
    /// A response with fewer keys, or KiB of them, is made at once.
    private static let firstStep: Int = 1000

    private final class List {
        let waiter: LeaseWaiter
        let checksRights: Bool
        var keys: any IteratorProtocol<[UInt8]>
        /// An estimate.
        var keysLeft: Int
        /// For its turn; nil from then on, since a list that makes progress is finished.
        var deadline: Instant?
        var message: [UInt8] = []

        init(_ waiter: LeaseWaiter, checksRights: Bool, keys: any IteratorProtocol<[UInt8]>, count: Int) {
            (self.waiter, self.checksRights, self.keys, keysLeft) = (waiter, checksRights, keys, count)
        }
    }

    /// Oldest first.
    private var lists: [List] = []

    var isEmpty: Bool { lists.isEmpty }

    /// - Parameter checksRights: whether the keys come from the leader, which knows no users of forwarded requests.
    mutating func answer(
        _ waiter: LeaseWaiter, seconds: Int64, granted: Int64, keys: some IteratorProtocol<[UInt8]>, count: Int,
        checksRights: Bool = false, _ context: MemberContext
    ) {
        let list: List = List(waiter, checksRights: checksRights, keys: keys, count: count)
        // Another member's request has a second, which is meant for the read index.
        let isForwarded: Bool = waiter.request.isForwarded
        list.deadline = isForwarded ? context.now + context.configuration.requestTimeout : waiter.deadline
        var left: Int = min(Self.firstStep, context.configuration.applySlice)
        do throws(EtcdError) {
            try LeaseResponse.timeToLive(seconds: seconds, granted: granted, keys: []).append(
                to: &list.message, for: waiter.request, header: isForwarded ? nil : context.currentHeader)
            guard try Self.extend(list, &left, context) else { return lists.append(list) }
            context.responses.answer(waiter.address, with: list.message[...])
        } catch {
            context.responses.refuse(waiter.address, error)
        }
    }

    mutating func step(_ context: MemberContext) {
        lists.removeAll { list in
            guard let deadline = list.deadline, deadline <= context.now else { return false }
            context.responses.refuse(list.waiter.address, .timeout)
            return true
        }
        var left: Int = context.configuration.applySlice
        while left > 0, let next = lists.indices.min(by: { lists[$0].keysLeft < lists[$1].keysLeft }) {
            let list: List = lists[next]
            list.deadline = nil
            do throws(EtcdError) {
                guard try Self.extend(list, &left, context) else { return }
                context.responses.answer(list.waiter.address, taking: list.message)
            } catch {
                context.responses.refuse(list.waiter.address, error)
            }
            lists.remove(at: next)
        }
    }

    /// - Returns: whether the message is finished.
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

    /// - Returns: false if no list is being made for this request.
    mutating func cancel(_ address: RequestToken) -> Bool {
        lists.firstIndex { $0.waiter.address == address }.map { lists.remove(at: $0) } != nil
    }

    mutating func refuseAll(_ error: EtcdError, _ context: MemberContext) {
        for list in exchange(&lists, with: []) { context.responses.refuse(list.waiter.address, error) }
    }
}
