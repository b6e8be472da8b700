internal import Base
internal import Checkers
internal import MartletEtcdProto
internal import MartletMemberCore
internal import Platform
internal import Simulation
internal import SwiftProtobuf

/// A workload whose clients hold locks that are attached to leases, and renew the leases at any member. No lease may
/// end early, no other client may get a lock before the holder's lease can have ended, and the lock of a vanished
/// client must become free.
package final class Locks: Workload {
    private static let locks = 2
    /// The TTL of the leases in seconds, which is the shortest that members grant.
    private static let timeToLive: Int64 = 2
    /// The time that a client subtracts from its lease's TTL, because a leader's clock may run faster than its own.
    private static let margin: Duration = .milliseconds(200)

    package let group: ClientGroup
    private let clients: Int
    private var checker = LockChecker()
    private var lastLease: Int64 = 0

    package init(_ group: ClientGroup, clients: Int) {
        self.group = group
        self.clients = clients
    }

    package func start() {
        for client in 0..<clients { group.later { [unowned self] in act(client) } }
    }

    private func act(_ client: Int) {
        let again = { [unowned self] in group.later { [unowned self] in act(client) } }
        let lock = group.random.next(below: Self.locks)
        lastLease += 1
        let lease = lastLease
        let request = Etcdserverpb_LeaseGrantRequest.with {
            $0.id = lease
            $0.ttl = Self.timeToLive
        }
        let sent = time
        group.call(.leaseGrant(Requests.encoded(request))) { [unowned self] result in
            guard case .success = result else { return again() }
            let key = "lock/\(lock)"
            let take = Requests.txn(ifUnchanged: [key: 0], [Requests.putOperation(key, "\(client)", lease: lease)])
            group.call(take) { [unowned self] result in
                guard case .success(let bytes) = result,
                    try Requests.decoded(Etcdserverpb_TxnResponse.self, bytes).succeeded
                else { return again() }
                try checker.took(lock, by: client, until: Self.end(since: sent), at: time)
                group.count("locks taken")
                hold(lock, client, lease, again)
            }
        }
    }

    private var time: Int64 { Int64(group.host.now.nanoseconds) }

    /// Returns the earliest time at which a lease can end, given the time at which the client sent its grant or
    /// renewal.
    private static func end(since sent: Int64) -> Int64 { sent + (.seconds(timeToLive) - margin).inNanoseconds }

    /// Holds the lock through a random number of lease renewals. Then the client either releases the lock or abandons
    /// it, as if it had crashed.
    private func hold(_ lock: Int, _ client: Int, _ lease: Int64, _ done: @escaping () -> Void) {
        guard !group.isStopped, group.random.chance(4, in: 5) else {
            if group.random.chance(1, in: 2) { return done() }
            checker.released(lock, by: client)
            group.call(.leaseRevoke(LeaseID(lease))) { _ in done() }
            return
        }
        group.wait(.milliseconds(500)) { [unowned self] in renew(lock, client, lease, done) }
    }

    /// Renews the lease, and retries at random members for as long as the lease is certain to last.
    private func renew(_ lock: Int, _ client: Int, _ lease: Int64, _ done: @escaping () -> Void) {
        let sent = time
        group.call(.lease(LeaseRequest(.keepAlive, of: LeaseID(lease)))) { [unowned self] result in
            guard case .success(let bytes) = result else {
                guard checker.holds(lock, client, at: time) else { return done() }
                group.count("renewals repeated")
                return group.wait(.milliseconds(20)) { [unowned self] in renew(lock, client, lease, done) }
            }
            guard try Requests.decoded(Etcdserverpb_LeaseKeepAliveResponse.self, bytes).ttl > 0 else {
                try checker.expired(lock, of: client, at: time)
                return done()
            }
            guard checker.renewed(lock, by: client, until: Self.end(since: sent)) else { return done() }
            group.count("leases renewed")
            hold(lock, client, lease, done)
        }
    }

    /// Checks that every lock becomes free, because all leases expire once the clients have stopped.
    package func readFinalState() { for lock in 0..<Self.locks { awaitFree(lock, since: group.host.now) } }

    private func awaitFree(_ lock: Int, since start: Instant) {
        group.callUntilAnswered(Requests.range("lock/\(lock)")) { [unowned self] bytes in
            if try Requests.decoded(Etcdserverpb_RangeResponse.self, bytes).kvs.isEmpty { return }
            guard group.host.now - start < .seconds(30) else {
                throw Violation("leases end", "lock \(lock) is held 30 s after its last client has stopped")
            }
            group.wait(.milliseconds(200)) { [unowned self] in awaitFree(lock, since: start) }
        }
    }
}
