package import Base
internal import MartletEtcdProto
package import Platform

/// Proposals that wait to be applied, by request ID.
package struct RequestsAwaitingApply {
    /// What waits for a proposal.
    package enum Waiter: Sendable {
        case client(RequestToken)
        /// A client whose transaction was proposed inside another one (`NestedTxn`).
        case nestedTxn(RequestToken)
        /// A client that waits for a change of the membership.
        case membership(RequestToken, MembershipAnswer)
        /// A lease that is renewed once a checkpoint has reset its remaining time.
        case renewal(LeaseWaiter)
        /// A client that has started or cancelled a downgrade.
        case downgrade(RequestToken)
        /// The member's own proposal: its attributes, an alarm, the cluster version.
        case own(OwnProposal)
    }

    /// The response to a client when its change of the membership has been applied.
    package enum MembershipAnswer: Sendable, Equatable {
        /// The members, and the new one.
        case added(MemberID)
        /// The members.
        case changed
        /// The members; a learner has become a voter.
        case promoted
    }

    /// Proposals of the member that no client has requested.
    package enum OwnProposal: Sendable, Equatable {
        case publish
        case clusterVersion
        case downgradeEnd
        case alarm
        /// An alarm that members' data differ.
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
        /// When it arrived.
        package var since: Instant
    }

    private var byID: [UInt64: Pending] = [:]
    /// A lower bound of all pending deadlines.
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

    /// - Returns: the waiter, and when its request arrived.
    package mutating func take(_ id: UInt64) -> (waiter: Waiter, since: Instant)? {
        byID.removeValue(forKey: id).map { ($0.waiter, $0.since) }
    }

    /// Brings forward the deadlines of clients that wait for changes of the data, up to an ID. O(pending).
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

    /// Removes and returns what is due, in the order of the IDs. O(1) while nothing is due, otherwise O(pending).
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
