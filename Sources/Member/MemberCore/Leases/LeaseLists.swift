internal import Base
internal import MartletApply
internal import MartletAuth
internal import MartletEtcdProto
internal import MartletLeasing
internal import MartletMVCC
internal import Platform

/// Builds the responses to `LeaseLeases`. Sorting millions of leases takes seconds, so a list is built in steps.
/// Clients that arrive meanwhile share the next list.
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
        /// The users of `clients` that are not administrators, and so need their rights checked for each lease.
        var users: [ClientIdentity]
        /// The time from which each lease's remaining time to live is measured.
        let begun: Instant
        var unsorted: Dictionary<LeaseID, LeaseRecord>.Keys.Iterator
        var sorted: MinHeap<End> = MinHeap()
        var message: [UInt8] = []
    }

    private var list: List?
    private var waiting: [Client] = []
    /// The clients that still wait for a list of leases. A queued client that is not in this set has cancelled or been
    /// answered, and is skipped.
    private var pending: Set<RequestToken> = []

    @inline(__always) var isEmpty: Bool { list == nil && waiting.isEmpty }

    mutating func accept(_ address: RequestToken, of caller: Caller?, until deadline: Instant) {
        waiting.append(Client(address: address, caller: caller, deadline: deadline))
        pending.insert(address)
    }

    /// Runs one step of building the list of all leases. The list is ordered by expiry on the leader, and by ID on
    /// other members.
    mutating func step(_ lessor: Lessor, _ context: MemberContext) {
        guard !isEmpty else { return }
        var list: List = self.list.take() ?? begin(context)
        var left: Int = context.configuration.applySlice
        while left > 0, !list.clients.isEmpty {
            left -= 1
            if let id = list.unsorted.next() {
                // Skip a lease that has been revoked meanwhile, because the permissions for its keys can no longer be
                // checked.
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

    /// Begins a list of all leases for the waiting clients. It shows a newer state than they were authorized against,
    /// so their rights are checked again.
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

    /// Refuses the clients that may not read the keys of a lease. As in etcd, a user must be allowed to read the keys
    /// of every lease.
    /// - Returns: The number of checks that were made.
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

    /// Cancels a client's request for the list of leases, and returns false if no such request is waiting.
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
