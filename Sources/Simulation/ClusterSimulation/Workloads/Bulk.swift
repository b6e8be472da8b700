internal import Base
internal import Checkers
internal import MartletEtcdProto
internal import MartletMemberCore

/// A workload that repeatedly writes many large values, deletes them, compacts and defragments, so that the WAL is cut
/// often and the backend file grows and shrinks. A read that races with a compaction must be complete or be refused.
package final class Bulk: Workload {
    private static let keys = 24

    package let group: ClientGroup
    private var lastValue = 0

    package init(_ group: ClientGroup) { self.group = group }

    package func start() { group.later { [unowned self] in write() } }

    private func write() {
        lastValue += 1
        let value = String(repeating: "\(lastValue),", count: 500 + group.random.next(below: 3_000))
        let puts = (0..<Self.keys).map { Requests.putOperation("bulk/\($0)", value) }
        group.call(Requests.txn(ifUnchanged: [:], puts)) { [unowned self] _ in
            group.later { [unowned self] in delete() }
        }
    }

    /// Deletes the values, and then reads them at the revision before the deletion while that revision is being
    /// compacted.
    private func delete() {
        group.call(Requests.delete("bulk/", to: "bulk0")) { [unowned self] result in
            group.later { [unowned self] in write() }
            guard case .success(let bytes) = result else { return }
            let response = try Requests.decoded(Etcdserverpb_DeleteRangeResponse.self, bytes)
            if response.deleted == 0 { return }
            guard response.prevKvs.count == Self.keys, Set(response.prevKvs.map(\.value)).count == 1 else {
                throw Violation("transactions are atomic", "\(response.prevKvs.map(\.modRevision)) were deleted")
            }
            let revision = response.header.revision
            for member in group.host.members { read(response.prevKvs, revision: revision - 1, at: member) }
            group.compact(revision) { _ in }
            group.call(.defragment) { [unowned self] in if case .success = $0 { group.count("defragmentations") } }
        }
    }

    private func read(_ expected: [Mvccpb_KeyValue], revision: Int64, at member: Int) {
        group.call(Requests.range("bulk/", to: "bulk0", revision: revision), at: member) { [unowned self] result in
            guard case .success(let bytes) = result else { return }
            let found = try Requests.decoded(Etcdserverpb_RangeResponse.self, bytes).kvs
            guard found == expected else {
                throw Violation("a read shows one revision", "\(found.count) of \(expected.count) keys at \(revision)")
            }
            group.count("bulk reads")
        }
    }
}
