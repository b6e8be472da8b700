internal import Checkers
internal import MartletApply
internal import MartletEtcdProto
internal import MartletMVCC
internal import MartletMemberCore
internal import SwiftProtobuf

/// A workload that overloads compaction and lease revocation. One client rewrites keys in batches and compacts the
/// history, and another grants leases that it never renews. Each client creates several times the work that the
/// members' timers alone would clear. At every member, the uncompacted history and the unrevoked leases must stay
/// bounded.
package final class Flood: Workload {
    private static let keys: Int = 32
    private static let batchesPerCompaction: Int = 20
    /// The most uncompacted records that a member may have: those of five intervals between compactions.
    private static let recordLimit: Int = 5 * batchesPerCompaction * keys
    private static let timeToLive: Int64 = 2
    /// The most leases that a member may have: about eight seconds of grants. A lease lasts two seconds, and a new
    /// leader restarts that time.
    private static let leaseLimit: Int = 300

    package let group: ClientGroup
    private let world: World
    private var batches: Int = 0

    package init(_ group: ClientGroup, _ world: World) {
        self.group = group
        self.world = world
    }

    /// Slows down timer-driven compaction and revocation, so that a load which is cheap to simulate can outrun them.
    static func configure(_ configuration: inout MemberConfiguration) {
        configuration.compactionSlice = 5
        configuration.compactionPause = .milliseconds(10)
        configuration.revocationsAtOnce = 5
    }

    package func start() {
        write()
        grant()
    }

    private func write() {
        let puts: [Etcdserverpb_RequestOp] = (0..<Self.keys).map { Requests.putOperation("flood/\($0)", "\(batches)") }
        group.call(Requests.txn(ifUnchanged: [:], puts)) { [unowned self] result in
            group.later { [unowned self] in write() }
            guard case .success(let bytes) = result else { return }
            try checkBacklogs()
            batches += 1
            guard batches % Self.batchesPerCompaction == 0 else { return }
            let revision: Int64 = try Requests.decoded(Etcdserverpb_TxnResponse.self, bytes).header.revision
            group.compact(revision) { [unowned self] in if case .success = $0 { group.count("flood compactions") } }
        }
    }

    private func grant() {
        let request: Etcdserverpb_LeaseGrantRequest = .with { $0.ttl = Self.timeToLive }
        group.call(.leaseGrant(Requests.encoded(request))) { [unowned self] result in
            if case .success = result { group.count("flood leases") }
            group.later { [unowned self] in grant() }
        }
    }

    private func checkBacklogs() throws {
        for case let member? in world.cluster.members {
            let store: KeyValueStore = member.core.applier.store
            let rows: Int = store.counters.puts - store.counters.compactedRows
            guard rows <= Self.recordLimit else {
                throw Violation("compaction keeps pace with the writes", "a member has \(rows) rows")
            }
            guard store.leasesByID.count <= Self.leaseLimit else {
                throw Violation("expiry keeps pace with the grants", "a member has \(store.leasesByID.count) leases")
            }
        }
    }
}
