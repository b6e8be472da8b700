internal import Base
internal import Checkers
internal import MartletApply
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMemberCore
internal import Platform
internal import SwiftProtobuf

/// A workload whose clients renew leases at the leader shortly before they expire, and do not wait for the responses.
/// Once a renewal has reached a leader, the lease must last for another TTL, as long as that member leads.
package final class LateRenewals: Workload {
    /// A member and the term in which it leads.
    private typealias Leader = (member: Int, term: Term)

    /// The TTL of the leases in seconds.
    private static let timeToLive: Int64 = 2
    /// The time between two renewals. It is less than the TTL, even on a clock that runs 5 % fast.
    private static let interval: Duration = .milliseconds(1_850)
    /// The time within which a running member is certain to start processing a request.
    private static let delivery: Duration = .milliseconds(2)

    package let group: ClientGroup
    private let world: World
    private let clients: Int
    /// The last lease ID used. The IDs start above those of other workloads.
    private var lastLease: Int64 = 1 << 40

    package init(_ group: ClientGroup, _ world: World, clients: Int) {
        self.group = group
        self.world = world
        self.clients = clients
    }

    package func start() { for _ in 0..<clients { again() } }

    private func again() { group.later { [unowned self] in grant() } }

    private func grant() {
        guard let member = world.leader else { return again() }
        let leader: Leader = (member, world.cluster[member].core.term)
        lastLease += 1
        let lease = LeaseID(lastLease)
        let sent = world.now
        let request = Etcdserverpb_LeaseGrantRequest.with {
            $0.id = lease.rawValue
            $0.ttl = Self.timeToLive
        }
        group.call(.leaseGrant(Requests.encoded(request)), at: member, timeout: .seconds(1)) { [unowned self] result in
            guard case .success = result else { return again() }
            group.wait(Self.interval - (world.now - sent)) { [unowned self] in try renew(lease, at: leader) }
        }
    }

    private func renew(_ lease: LeaseID, at leader: Leader) throws {
        guard !group.isStopped, takesRequests(leader) else { return again() }
        guard world.cluster[leader.member].core.applier.store.lease(lease) != nil else {
            throw Violation(
                "a renewal counts from its arrival at the leader",
                "member \(leader.member) has revoked lease \(lease) in term \(leader.term)")
        }
        let sent = world.now
        group.call(.lease(LeaseRequest(.keepAlive, of: lease)), at: leader.member) { [unowned self] _ in
            if world.now - sent + Self.interval > .seconds(Self.timeToLive) { group.count("renewals answered late") }
        }
        group.wait(Self.delivery) { [unowned self] in
            guard takesRequests(leader) else { return again() }
            group.wait(Self.interval - Self.delivery) { [unowned self] in try renew(lease, at: leader) }
        }
    }

    private func takesRequests(_ leader: Leader) -> Bool {
        guard let core = world.cluster.members[leader.member]?.core else { return false }
        return core.isLeader && core.term == leader.term && !world.machines[leader.member].isPaused
    }
}
