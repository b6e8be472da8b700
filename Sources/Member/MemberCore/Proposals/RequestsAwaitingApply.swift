package import Base
internal import MartletEtcdProto
package import Platform

/// Proposals that wait to be applied, by request ID.
package struct RequestsAwaitingApply {
    /// The client or internal task that waits for a proposal to be applied.
    package enum Waiter: Sendable {
        case client(RequestToken)
        /// A client whose transaction was proposed inside another one (`NestedTxn`).
        case nestedTxn(RequestToken)
        /// A client that waits for a change of the membership.
        case membership(RequestToken, MembershipAnswer)
        /// A lease renewal that waits for a lease checkpoint entry, which resets the remaining TTL stored for the
        /// lease.
        case renewal(LeaseWaiter)
        /// A client that has started or cancelled a downgrade.
        case downgrade(RequestToken)
        /// The member's own proposal: its attributes, an alarm, the cluster version.
        case own(OwnProposal)
    }

    /// The kind of response that a client gets when its membership change has been applied.
    package enum MembershipAnswer: Sendable, Equatable {
        /// The response has the member list and the new member.
        case added(MemberID)
        /// The response has only the member list.
        case changed
        /// The response has the member list, in which a learner has become a voter.
        case promoted
    }

    /// Proposals of the member that no client has requested.
    package enum OwnProposal: Sendable, Equatable {
        case publish
        case clusterVersion
        case downgradeEnd
        case alarm
        /// The member raises or clears the CORRUPT alarm, which says that members' data differ.
        case corruptAlarm
    }

    private struct Pending {
        var waiter: Waiter
        var since: Instant
        var deadline: Instant
    }

    /// A request that has exceeded its deadline.
    package struct Expired {
        package var id: UInt64
        package var waiter: Waiter
        /// The time at which the request arrived.
        package var since: Instant
    }

    private var byID: [UInt64: Pending] = [:]
    /// No pending request has a deadline before this time.
    private var earliestDeadline = Instant(nanoseconds: .max)

    package init() {}

    package var count: Int { byID.count }

    package mutating func insert(_ id: UInt64, _ waiter: Waiter, since: Instant, deadline: Instant) {
        assert(id != 0, "an entry without an ID ends no request")
        assert(byID[id] == nil, "two clients wait for request \(id): one would get no response")
        byID[id] = Pending(waiter: waiter, since: since, deadline: deadline)
        if deadline < earliestDeadline { earliestDeadline = deadline }
    }

    package func contains(_ id: UInt64) -> Bool { byID[id] != nil }

    package mutating func remove(_ id: UInt64) -> Waiter? { byID.removeValue(forKey: id)?.waiter }

    /// Removes a pending request, and returns its waiter and its arrival time.
    package mutating func take(_ id: UInt64) -> (waiter: Waiter, since: Instant)? {
        byID.removeValue(forKey: id).map { ($0.waiter, $0.since) }
    }

    /// Shortens the deadlines of clients that wait for writes with request IDs up to `last`. Takes O(pending).
    mutating func limitClients(through last: UInt64, to deadline: Instant) {
        for (id, pending) in byID.filter({ $0.key <= last && $0.value.deadline > deadline }) {
            switch pending.waiter {
            case .client, .nestedTxn:
                byID[id]?.deadline = deadline
                earliestDeadline = min(earliestDeadline, deadline)
            case .membership, .renewal, .downgrade, .own: break
            }
        }
    }

    /// Removes and returns the expired requests, in the order of their IDs. Takes O(1) while none has expired, and
    /// otherwise O(pending).
    package mutating func removeExpired(at now: Instant) -> [Expired] {
        guard earliestDeadline <= now else {
            assert(byID.values.allSatisfy { $0.deadline > now }, "an expired request is not noticed")
            return []
        }
        let due = byID.filter { $0.value.deadline <= now }.sorted { $0.key < $1.key }
        for (id, _) in due { byID[id] = nil }
        earliestDeadline = byID.values.reduce(Instant(nanoseconds: .max)) { min($0, $1.deadline) }
        return due.map { Expired(id: $0.key, waiter: $0.value.waiter, since: $0.value.since) }
    }

    /// Removes and returns all clients that wait for changes of the data, in the order of the IDs.
    package mutating func removeClients() -> [RequestToken] {
        let waiting = byID.sorted { $0.key < $1.key }
        return waiting.compactMap { id, pending in
            let address: RequestToken
            switch pending.waiter {
            case .client(let client), .nestedTxn(let client): address = client
            case .renewal(let waiter): address = waiter.address
            case .membership, .downgrade, .own: return nil
            }
            byID[id] = nil
            return address
        }
    }

    /// Removes and returns everything, in the order of the IDs.
    package mutating func removeAll() -> [Waiter] {
        defer { byID = [:] }
        return byID.sorted { $0.key < $1.key }.map(\.value.waiter)
    }
}
