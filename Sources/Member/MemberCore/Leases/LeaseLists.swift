internal import Base
internal import HeapModule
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
        let id: PendingID
        let identity: ClientIdentity?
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
        var sorted: Heap<End> = Heap()
        var message: [UInt8] = []
    }

    private var list: List?
    /// The clients that share the next list.
    private var waiting: [PendingID] = []

    @inline(__always) var isEmpty: Bool { list == nil && waiting.isEmpty }

    mutating func accept(
        _ address: RequestToken, of caller: Caller?, until deadline: Instant, _ context: MemberContext
    ) {
        let request = PendingRequest(address, .nextLeaseList, until: deadline, body: .leases, caller: caller)
        waiting.append(context.pending.insert(request))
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
            } else if let client = list.clients.popLast(), let request = context.resume(client.id) {
                left -= list.message.count >> 10
                context.responses.answer(request.address, with: list.message[...])
            }
        }
        if !list.clients.isEmpty { self.list = list }
    }

    /// Begins a list of all leases for the waiting clients. From then on they have no deadline.
    private mutating func begin(_ context: MemberContext) -> List {
        var list: List = List(
            clients: [], users: [], begun: context.now, unsorted: context.applier.store.leasesByID.keys.makeIterator())
        context.currentHeader.append(to: &list.message)
        for id in exchange(&waiting, with: []) {
            guard let request = context.resume(id) else { continue }
            let identity: ClientIdentity? = context.applier.auth.isEnabled ? request.caller?.identity : nil
            if let identity {
                let isRoot: Bool = (try? context.applier.auth.checkAdministrator(identity)) != nil
                if !isRoot, !list.users.contains(identity) { list.users.append(identity) }
            }
            let client = context.pending.insert(PendingRequest(request.address, .leaseList))
            list.clients.append(Client(id: client, identity: identity))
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
                for client in list.clients where client.identity == user { context.refuse(client.id, error) }
                list.clients.removeAll { $0.identity == user }
            }
        }
        return users.count + context.applier.store.checkedLeaseKeys - before
    }

    /// Drops the clients whose requests have ended, and the list if no client is left for it.
    mutating func keep(where isWaiting: (PendingID) -> Bool) {
        waiting.removeAll { !isWaiting($0) }
        list?.clients.removeAll { !isWaiting($0.id) }
        if list?.clients.isEmpty == true { list = nil }
    }
}
