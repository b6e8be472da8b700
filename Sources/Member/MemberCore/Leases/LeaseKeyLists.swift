internal import Base
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import Platform

/// `LeaseTimeToLive` with keys. A lease may have millions, so a long response is made in steps, one after the other.
struct LeaseKeyLists {
    /// A response with fewer keys, or KiB of them, does not wait for the long ones.
    private static let firstStep: Int = 1000

    private final class List {
        let waiter: LeaseWaiter
        let checksRights: Bool
        /// For its turn. The waiter's own deadline, a second for another member, is for the read index.
        let deadline: Instant
        var keys: any IteratorProtocol<[UInt8]>
        var message: [UInt8] = []

        init(_ waiter: LeaseWaiter, checksRights: Bool, deadline: Instant, keys: any IteratorProtocol<[UInt8]>) {
            (self.waiter, self.checksRights, self.deadline, self.keys) = (waiter, checksRights, deadline, keys)
        }
    }

    private var current: List?
    private var waiting: [List] = []

    var isEmpty: Bool { current == nil && waiting.isEmpty }

    /// - Parameter checksRights: whether the keys come from the leader, which knows no users of forwarded requests.
    mutating func answer(
        _ waiter: LeaseWaiter, seconds: Int64, granted: Int64, keys: some IteratorProtocol<[UInt8]>,
        checksRights: Bool = false, _ context: MemberContext
    ) {
        let deadline: Instant = max(waiter.deadline, context.now + context.configuration.requestTimeout)
        let list: List = List(waiter, checksRights: checksRights, deadline: deadline, keys: keys)
        var left: Int = min(Self.firstStep, context.configuration.applySlice)
        do throws(EtcdError) {
            try LeaseResponse.timeToLive(seconds: seconds, granted: granted, keys: []).append(
                to: &list.message, for: waiter.request, header: waiter.request.isForwarded ? nil : context.currentHeader
            )
            guard try Self.extend(list, &left, context) else { return waiting.append(list) }
            context.responses.answer(waiter.address, with: list.message[...])
        } catch {
            context.responses.refuse(waiter.address, error)
        }
    }

    mutating func step(_ context: MemberContext) {
        var left: Int = context.configuration.applySlice
        while left > 0, let list = current.take() ?? takeWaiting(context) {
            do throws(EtcdError) {
                guard try Self.extend(list, &left, context) else { return current = list }
                context.responses.answer(list.waiter.address, taking: list.message)
            } catch {
                context.responses.refuse(list.waiter.address, error)
            }
        }
    }

    /// Only a list that has waited too long for its turn times out; one that makes progress is finished.
    private mutating func takeWaiting(_ context: MemberContext) -> List? {
        waiting.removeAll { list in
            if list.deadline <= context.now { context.responses.refuse(list.waiter.address, .timeout) }
            return list.deadline <= context.now
        }
        return waiting.isEmpty ? nil : waiting.removeFirst()
    }

    /// - Returns: whether the message has all keys.
    private static func extend(_ list: List, _ left: inout Int, _ context: MemberContext) throws(EtcdError)
        -> Bool
    {
        var keys: [[UInt8]] = []
        while left > 0, let key = list.keys.next() {
            keys.append(key)
            left -= 1 + key.count >> 10
        }
        if list.checksRights {
            try context.applier.auth.checkRead(ofKeys: keys, context.applier.auth.renewed(list.waiter.identity))
        }
        for key in keys { Wire.appendBytesField(5, key, to: &list.message) }
        return left > 0
    }

    mutating func refuseAll(_ error: EtcdError, _ context: MemberContext) {
        if let list = current.take() { context.responses.refuse(list.waiter.address, error) }
        for list in exchange(&waiting, with: []) { context.responses.refuse(list.waiter.address, error) }
    }
}
