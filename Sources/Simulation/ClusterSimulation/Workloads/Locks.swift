internal import Base
internal import Checkers
internal import MartletEtcdProto
internal import MartletMemberCore
internal import Platform
internal import Simulation
internal import SwiftProtobuf

/// Clients hold locks that are attached to leases, which they renew at whichever member answers. No lease ends early,
/// no other client gets a lock before the holder's lease can have ended, and the lock of a client that is gone becomes
/// free.
package final class Locks: Workload {
    private static let locks = 2
    /// Seconds; the shortest that members grant.
    private static let timeToLive: Int64 = 2
    /// What a client subtracts from its lease, because a leader's clock may run faster than its own.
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

    /// The lease lasts at least its time to live from the moment at which the client requested or renewed it.
    private static func end(since sent: Int64) -> Int64 { sent + (.seconds(timeToLive) - margin).inNanoseconds }

    /// Renews the lease a few times; then the client returns the lock, or is gone.
    private func hold(_ lock: Int, _ client: Int, _ lease: Int64, _ done: @escaping () -> Void) {
        guard !group.isStopped, group.random.chance(4, in: 5) else {
            if group.random.chance(1, in: 2) { return done() }
            checker.released(lock, by: client)
            group.call(.leaseRevoke(LeaseID(lease))) { _ in done() }
            return
        }
        group.wait(.milliseconds(500)) { [unowned self] in renew(lock, client, lease, done) }
    }

    /// Tries one member after the other, for as long as the lease is certain to last.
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

    /// All leases end by themselves: the locks become free.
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
