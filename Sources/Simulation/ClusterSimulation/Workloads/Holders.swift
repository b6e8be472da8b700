internal import Base
internal import Checkers
internal import MartletEtcdProto
internal import MartletMemberCore
internal import Platform
internal import SwiftProtobuf

/// A workload that checks that a lease lasts as long as its renewal promised. Clients renew leases, mostly at one
/// member, whether or not that member still leads. After a random acknowledgement a client stops renewing, and reads
/// its key just before the TTL has passed since it sent that renewal. The key must still exist.
package final class Holders: Workload {
    /// The election timeout of the first member, to which the workload keeps returning the leadership. The other
    /// members have short timeouts.
    static let longElectionTimeout: Duration = .milliseconds(2_500)
    /// The TTL of the leases in seconds. It is not below the minimum TTL of any member.
    private static let timeToLive: Int64 = 4
    /// The time for which a lease must last: its TTL, as measured by a clock that runs 5 % fast.
    private static let promise: Duration = .milliseconds(3_800)

    package let group: ClientGroup
    private let clients: Int
    /// The last lease ID used. The IDs start above those of other workloads.
    private var lastLease: Int64 = 1 << 41

    package init(_ group: ClientGroup, clients: Int) {
        self.group = group
        self.clients = clients
    }

    package func start() {
        for _ in 0..<clients { again() }
        returnLeadership()
    }

    /// Moves the leadership to the first member every 10 s. The moves are rare because each new leader restarts the TTL
    /// of all leases, which would hide an early expiry.
    private func returnLeadership() {
        guard !group.isStopped, let first = group.host.members.first else { return }
        for member in group.host.members { group.call(.moveLeader(to: group.host.id(of: first)), at: member) { _ in } }
        group.host.schedule(after: .seconds(10)) { [unowned self] in returnLeadership() }
    }

    private var now: Instant { group.host.now }

    private func again() { group.later { [unowned self] in grant() } }

    private func grant() {
        lastLease += 1
        let lease = lastLease
        let sent = now
        let request = Etcdserverpb_LeaseGrantRequest.with {
            $0.id = lease
            $0.ttl = Self.timeToLive
        }
        group.call(.leaseGrant(Requests.encoded(request))) { [unowned self] result in
            guard case .success = result else { return again() }
            let put = Requests.putOperation("held/\(lease)", "", lease: lease).requestPut
            group.call(.put(Requests.encoded(put))) { [unowned self] result in
                guard case .success = result else { return again() }
                renew(lease, at: group.anyMember(), until: sent + Self.promise)
            }
        }
    }

    private func renew(_ lease: Int64, at member: Int, until end: Instant) {
        guard !group.isStopped, now < end else { return again() }
        let sent = now
        group.call(.lease(LeaseRequest(.keepAlive, of: LeaseID(lease))), at: member) { [unowned self] result in
            var end = end
            if case .success(let bytes) = result {
                guard try Requests.decoded(Etcdserverpb_LeaseKeepAliveResponse.self, bytes).ttl > 0 else {
                    return try ended(lease, promisedUntil: end)
                }
                end = sent + Self.promise
                group.count("renewals acknowledged")
                if group.random.chance(1, in: 4) { return verify(lease, until: end) }
            }
            let next = group.random.chance(1, in: 4) ? group.anyMember() : member
            let pause = Duration.milliseconds(group.random.next(below: 1_500))
            group.wait(pause) { [unowned self, end] in renew(lease, at: next, until: end) }
        }
    }

    /// Reads the key attached to `lease` shortly before `end`, the time until which the last renewal guarantees the
    /// lease.
    private func verify(_ lease: Int64, until end: Instant) {
        let time = end + .milliseconds(-30)
        guard now < time else { return again() }
        group.wait(time - now) { [unowned self] in
            group.call(Requests.range("held/\(lease)")) { [unowned self] result in
                guard case .success(let bytes) = result else { return again() }
                if now < end { group.count("promises checked") }
                let isGone = try Requests.decoded(Etcdserverpb_RangeResponse.self, bytes).kvs.isEmpty
                if isGone { try ended(lease, promisedUntil: end) } else { again() }
            }
        }
    }

    private func ended(_ lease: Int64, promisedUntil end: Instant) throws {
        guard now >= end else {
            throw Violation(
                "a lease lasts its time to live from an acknowledged renewal",
                "lease \(lease) is gone \(end - now) early")
        }
        again()
    }
}
