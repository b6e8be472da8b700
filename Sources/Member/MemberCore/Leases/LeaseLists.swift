internal import Base
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletLeasing
internal import MartletMVCC
internal import Platform

/// `LeaseLeases`. Millions of leases take seconds to order, so a list is made in steps. Clients that arrive meanwhile
/// share the next one.
struct LeaseLists {
    private struct Client {
        let address: RequestToken
        var caller: Caller?
        let deadline: Instant
    }

    private struct End: Comparable {
        let time: Duration
        let lease: LeaseID

        static func < (a: End, b: End) -> Bool { a.time == b.time ? a.lease < b.lease : a.time < b.time }
    }

    private struct List {
        var clients: [Client]
        /// Those users of `clients` whose rights decide, because they are no administrators.
        var users: [ClientIdentity]
        /// The time from which the ends are counted.
        let begun: Instant
        var unsorted: Dictionary<LeaseID, LeaseRecord>.Keys.Iterator
        var sorted: MinHeap<End> = MinHeap()
        var message: [UInt8] = []
    }

    private var list: List?
    private var waiting: [Client] = []
    /// The clients that have neither cancelled nor got a response. The others are skipped when their turn comes.
    private var pending: Set<RequestToken> = []

    @inline(__always) var isEmpty: Bool { list == nil && waiting.isEmpty }

    mutating func accept(_ address: RequestToken, of caller: Caller?, until deadline: Instant) {
        waiting.append(Client(address: address, caller: caller, deadline: deadline))
        pending.insert(address)
    }

    /// Works on the list, which is ordered by expiry at the leader, and by ID elsewhere.
    mutating func step(_ lessor: Lessor, _ context: MemberContext) {
        guard !isEmpty else { return }
        var list: List = self.list.take() ?? begin(context)
        var left: Int = context.configuration.applySlice
        while left > 0, !list.clients.isEmpty {
            left -= 1
            if let id = list.unsorted.next() {
                // The keys of a lease that has been revoked meanwhile can no longer be checked.
                if !list.users.isEmpty, context.applier.store.lease(id) == nil { continue }
                left -= checkKeys(of: id, for: &list, context)
                list.sorted.insert(End(time: lessor.timeToLive(of: id, at: list.begun)?.left ?? .zero, lease: id))
            } else if let id = list.sorted.popMin()?.lease {
                let number: UInt64 = UInt64(bitPattern: id.rawValue)
                Wire.appendBytesHeader(2, count: 1 + Wire.varintSize(number), to: &list.message)
                Wire.appendVarintField(1, number, to: &list.message)
            } else if let client = list.clients.popLast(), pending.remove(client.address) != nil {
                left -= list.message.count >> 10
                context.responses.answer(client.address, with: list.message[...])
            }
        }
        if !list.clients.isEmpty, !pending.isEmpty { self.list = list }
    }

    /// The list shows the state as it is now, so the rights of that state count.
    private mutating func begin(_ context: MemberContext) -> List {
        var list: List = List(
            clients: [], users: [], begun: context.now, unsorted: context.applier.store.leasesByID.keys.makeIterator())
        context.currentHeader.append(to: &list.message)
        for var client in exchange(&waiting, with: []) where pending.contains(client.address) {
            do throws(EtcdError) {
                guard context.now < client.deadline else { throw .timeout }
                if let caller = client.caller, context.applier.auth.isEnabled {
                    let identity: ClientIdentity = try context.renewedIdentity(of: caller)
                    try context.authorize(.leases, identity)
                    client.caller?.identity = identity
                    let isRoot: Bool = (try? context.applier.auth.checkAdministrator(identity)) != nil
                    if !isRoot, !list.users.contains(identity) { list.users.append(identity) }
                }
                list.clients.append(client)
            } catch {
                refuse(client, error, context)
            }
        }
        return list
    }

    /// As in etcd, a user must be allowed to read the keys of every lease.
    /// - Returns: the number of checks.
    private mutating func checkKeys(of id: LeaseID, for list: inout List, _ context: MemberContext) -> Int {
        if list.users.isEmpty { return 0 }
        let users: [ClientIdentity] = list.users
        let before: Int = context.applier.store.checkedLeaseKeys
        for user in users {
            do throws(EtcdError) {
                try context.checkKeys(of: id, onlyReads: true, context.applier.auth.renewed(user))
            } catch {
                list.users.removeAll { $0 == user }
                list.clients.removeAll { client in
                    if client.caller?.identity == user { refuse(client, error, context) }
                    return client.caller?.identity == user
                }
            }
        }
        return users.count + context.applier.store.checkedLeaseKeys - before
    }

    /// - Returns: false if this request waits for no list.
    mutating func cancel(_ address: RequestToken) -> Bool {
        guard pending.remove(address) != nil else { return false }
        if pending.isEmpty {
            list = nil
            waiting = []
        }
        return true
    }

    mutating func refuseAll(_ error: EtcdError, _ context: MemberContext) {
        for client in (list.take()?.clients ?? []) + exchange(&waiting, with: []) { refuse(client, error, context) }
    }

    private mutating func refuse(_ client: Client, _ error: EtcdError, _ context: MemberContext) {
        if pending.remove(client.address) != nil { context.responses.refuse(client.address, error) }
    }
}
