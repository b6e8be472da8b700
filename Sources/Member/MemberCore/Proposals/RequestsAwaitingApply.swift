internal import Platform

/// Finds who waits for an entry to be applied, by the entry's request ID: a client, or the member itself.
struct RequestsAwaitingApply {
    /// Proposals of the member that no client has requested.
    enum OwnProposal: Sendable, Equatable {
        case publish
        case clusterVersion
        case downgradeEnd
        case alarm
        /// The member raises or clears the CORRUPT alarm, which says that members' data differ.
        case corruptAlarm
    }

    private var clients: [UInt64: PendingID] = [:]
    private var own: [UInt64: (proposal: OwnProposal, deadline: Instant)] = [:]

    var count: Int { clients.count + own.count }

    func contains(_ id: UInt64) -> Bool { clients[id] != nil || own[id] != nil }

    func client(_ id: UInt64) -> PendingID? { clients[id] }

    mutating func insert(_ id: UInt64, client: PendingID) {
        assert(id != 0, "an entry without an ID ends no request")
        assert(!contains(id), "two clients wait for request \(id): one would get no response")
        clients[id] = client
    }

    mutating func insert(_ id: UInt64, own proposal: OwnProposal, until deadline: Instant) {
        assert(id != 0, "an entry without an ID ends no request")
        own[id] = (proposal, deadline)
    }

    @discardableResult
    mutating func removeClient(_ id: UInt64) -> PendingID? { clients.removeValue(forKey: id) }

    mutating func removeOwn(_ id: UInt64) -> OwnProposal? { own.removeValue(forKey: id)?.proposal }

    /// Removes and returns the member's own proposals whose deadline has passed, in the order of their IDs.
    mutating func removeExpiredOwn(at now: Instant) -> [OwnProposal] {
        if own.isEmpty { return [] }
        return own.filter { $0.value.deadline <= now }.keys.sorted().compactMap { removeOwn($0) }
    }
}
