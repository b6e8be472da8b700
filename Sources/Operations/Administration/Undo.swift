internal import Base
package import FoundationEssentials
package import MartletClient
package import MartletEtcdProto
internal import MartletTenancy
internal import SwiftProtobuf

/// Reverts the changes of one revision by making new writes. An initializer makes the plan, and `apply` carries it out.
/// An undo never overwrites a later change, so it can be run again after an interruption. The plan holds the old
/// values, so a compaction does not invalidate it.
package struct Undo: Sendable {
    /// What an undo does with one key, or why it leaves the key alone.
    package enum Action: String, Sendable, CaseIterable {
        /// The key gets its earlier value and lease back.
        case restore
        /// The key is deleted, because the undone revision created it, or because an exact put-back finds it later
        /// than the backup.
        case delete
        /// The key is already as it was before the undone revision.
        case unchanged
        case changedSince = "changed_since"
        /// The key was created again and then deleted again, which may have been on purpose.
        case deletedAgain = "deleted_again"
        /// The key's lease has ended, so the key would have expired by now.
        case leaseGone = "lease_gone"
        /// The ID of the key's lease is now that of a lease with another tenant's keys.
        case foreignLease = "foreign_lease"
        /// The key exists in the cluster but not in the backup. It is left alone.
        case notInBackup = "not_in_backup"
        /// The value fits into a put, but not into a transaction.
        case tooLarge = "too_large"
        /// The key is a tenant's definition, and the operator has not asked to change those.
        case tenantDefinition = "tenant_definition"
        /// The key is the record that restricts the peer ports. An older state of it would reopen them.
        case peerRestriction = "peer_restriction"

        package var isChange: Bool { self == .restore || self == .delete }
        /// Whether the key should have been reverted, but is not.
        package var isFailure: Bool { [.changedSince, .deletedAgain, .foreignLease, .tooLarge].contains(self) }
    }

    package struct Step: Sendable {
        package var key: Data
        package var action: Action = .unchanged
        /// Whether the key exists while the plan is made.
        package fileprivate(set) var exists: Bool = false
        /// The `modRevision` that the key must still have for the undo to change it; 0 if the key must be absent.
        /// After the change it is the one that the undo has left.
        fileprivate var expected: Int64
        fileprivate var value: Data = Data()
        fileprivate var lease: Int64 = 0
        /// Whether the key has `lease` already.
        fileprivate var isAttached: Bool = false
        /// Whether restoring the key adds to the size of the live keys and values.
        fileprivate var grows: Bool = false

        package var overwrites: Bool { action == .restore && exists }
    }

    /// Records that an undo has deleted a key, which took the key back to its state before the undone revision. Later
    /// undos use these records to tell such deletions from deliberate ones.
    package struct Deletion: Sendable {
        package var revision: Int64
        /// The CRC-32C of the cluster's ID followed by the deleted key.
        package var keyChecksum: UInt32
        package var undone: Int64

        package init(revision: Int64, keyChecksum: UInt32, undone: Int64) {
            self.revision = revision
            self.keyChecksum = keyChecksum
            self.undone = undone
        }
    }

    /// The maximum bytes of keys and values in one transaction, unless the transaction has only one key.
    private static let transactionBytes: Int = 1 << 20
    /// The number of keys per page when the cluster's keys are listed.
    private static let listedKeys: Int64 = 10_000

    /// The plan: one step for each key, sorted by key. An exact put-back appends the keys that were created while it
    /// ran.
    package private(set) var steps: [Step] = []
    /// The revisions of the transactions that ``apply(isWaiting:)`` has committed.
    package private(set) var revisions: [Int64] = []
    /// The deletions that ``apply(isWaiting:)`` has made to undo a revision.
    package private(set) var deletions: [Deletion] = []
    private let client: EtcdClient
    /// The key range that an exact put-back makes what it was; nil for any other undo.
    private var exactRange: (key: Data, end: Data)?
    /// The revision that is undone, or 0 when keys are restored from a backup.
    private var undone: Int64 = 0
    /// The deletions of earlier undos, by the checksums of their keys.
    private var earlierDeletions: [UInt32: [Deletion]] = [:]
    /// The undo's key range, and the revision up to which it has been searched for keys that were deleted again later.
    /// It is nil if no such search is wanted.
    private var searched: (keys: KeyRange, revision: Int64)?
    /// The owners of the keys in the state that the undo goes back to. It is nil if the operator has confirmed that
    /// keys may pass from one tenant to another.
    private var formerOwners: KeyOwners?
    /// The number of keys per transaction. It starts at the default of `--max-txn-ops`, and shrinks when the cluster
    /// refuses that many.
    private var batch: Int = 128

    /// Whether the plan also deletes the keys that a backup lacks.
    package var isExact: Bool { exactRange != nil }

    /// Plans the undo of `revision` within `keys`, and changes nothing.
    /// - Parameters:
    ///   - dropsLeases: whether a key whose lease is gone is restored without one.
    ///   - restoresDeletedAgain: whether a key is restored even if it was created and deleted again since.
    ///   - changesTenants: whether the definitions of tenants are reverted like other keys.
    ///   - crossesTenants: whether keys are reverted even if they were another tenant's before `revision`.
    ///   - earlierDeletions: the deletions by earlier undos, which look like deliberate deletions in the history.
    package init(
        of revision: Int64, in keys: KeyRange, dropsLeases: Bool, restoresDeletedAgain: Bool = false,
        changesTenants: Bool = false, crossesTenants: Bool = false, earlierDeletions: [Deletion] = [],
        at client: EtcdClient
    ) async throws {
        self.client = client
        self.earlierDeletions = Dictionary(grouping: earlierDeletions, by: \.keyChecksum)
        undone = revision
        let current: Int64 = try await client.range(keys.bounds()) { $0.countOnly = true }.header.revision
        guard revision >= 2, revision <= current else {
            throw AdministrationError("revision \(revision) has no changes: the cluster is at revision \(current)")
        }
        let gone: AdministrationError = AdministrationError(
            "what revision \(revision) has replaced is compacted; only a backup has it")
        do {
            steps = try await PastChanges(keys: keys.bounds(), revisions: revision...revision)
                .reduce(into: [], at: client) { steps, event in
                    steps.append(Step(key: event.kv.key, expected: event.type == .delete ? 0 : revision))
                }
            // This read fails if `revision - 1` is compacted. The undo must then stop, because a compaction at
            // `revision` itself may have hidden that revision's deletions from the watch.
            _ = try await client.range(keys.bounds(), at: revision - 1) { $0.countOnly = true }
            keepLastOfEachKey()
            if !crossesTenants { formerOwners = try await KeyOwners.read(at: revision - 1, from: client) }
            let owners: KeyOwners = try await KeyOwners.read(from: client)
            try await plan(revision, current, owners, dropsLeases: dropsLeases)
            leaveTenantRecords(apartFromDefinitions: changesTenants)
            if !restoresDeletedAgain { searched = (keys, revision) }
            try await leaveKeysDeletedAgain()
            try requireSameTenants(as: owners)
        } catch is PastChanges.Compacted {
            throw gone
        } catch let error as ClientError where error.code == .compacted {
            throw gone
        }
    }

    /// Plans to give keys the values and leases that they have in a backup, whatever they hold now.
    /// - Parameters:
    ///   - entries: all keys that the backup has in the range `keys`, sorted by key.
    ///   - isExact: whether the other keys of the range are deleted. So is the present value of a key whose lease in
    ///     the backup has ended. No lease is granted or revoked, because one may also hold keys outside the range.
    ///   - changesTenants: whether the definitions of tenants are restored like other keys.
    ///   - formerOwners: the owners of the keys in the backup, or nil if keys may pass from one tenant to another.
    package init(
        restoring entries: [Mvccpb_KeyValue], of keys: (key: Data, end: Data), isExact: Bool = false, dropsLeases: Bool,
        changesTenants: Bool = false, formerOwners: KeyOwners?, at client: EtcdClient
    ) async throws {
        self.client = client
        self.formerOwners = formerOwners
        exactRange = isExact ? keys : nil
        steps = entries.map { Step(key: $0.key, expected: 0) }
        var start = 0
        let owners: KeyOwners = try await KeyOwners.read(from: client)
        var leases: LeaseReview = LeaseReview(owners, at: client)
        while start < steps.count {
            let indices: Range<Int> = (start..<steps.count).prefix(batch)
            guard let found = try await read(indices, at: 0) else { continue }
            for (index, now) in zip(indices, found) {
                steps[index].expected = now?.modRevision ?? 0
                try await decide(index, wanted: entries[index], now: now, &leases, dropsLeases: dropsLeases)
            }
            start = indices.upperBound
        }
        steps += try await list(keys).unplanned.map { step in
            var step: Step = step
            step.action = isExact ? .delete : .notInBackup
            return step
        }
        steps.sort { $0.key.lexicographicallyPrecedes($1.key) }
        leaveTenantRecords(apartFromDefinitions: changesTenants)
        try requireSameTenants(as: owners)
    }

    /// Throws if the plan changes a key that was another tenant's in the old state than it is now. A key that was no
    /// tenant's passes, because a tenant adopts the keys under its prefix. So does a key that is no tenant's now.
    private func requireSameTenants(as owners: KeyOwners) throws {
        guard let formerOwners else { return }
        for step in steps where step.action.isChange {
            guard let present = owners.owner(of: step.key) else { continue }
            let former: KeyOwners.Owner? = formerOwners.owner(of: step.key)
            // For a user who may not read the definitions, only the history floor shows when the tenant was added.
            let isLater: Bool = present.added == nil && present.historyFloor > formerOwners.revision
            let history: String
            if let former, isLater || !former.isSame(as: present) {
                history = "then belonged to \(former.text)"
            } else if isLater, !formerOwners.isComplete {
                history = "may then have belonged to another tenant"
            } else {
                continue
            }
            let key: String = String(decoding: step.key, as: UTF8.self).debugDescription
            let since: String = isLater ? " (added at revision \(present.historyFloor))" : ""
            throw AdministrationError(
                "the key \(key) \(history), but now belongs to \(present.text)\(since); to give the present tenant "
                    + "the former one's data, add --other-tenant")
        }
    }

    /// Lists the cluster's keys in a range, and matches them with the steps, which must be sorted.
    /// - Returns: the present `modRevision` of each step's key, which is 0 if the key is absent; and a new step with
    ///   the action `changedSince` for each key that has none.
    private func list(_ keys: (key: Data, end: Data)) async throws -> (modRevisions: [Int64], unplanned: [Step]) {
        var modRevisions: [Int64] = Array(repeating: 0, count: steps.count)
        var unplanned: [Step] = []
        var index: Int = 0
        var rest: (key: Data, end: Data) = keys
        while true {
            let page: Etcdserverpb_RangeResponse = try await client.range(rest) {
                $0.keysOnly = true
                $0.limit = Self.listedKeys
            }
            for row in page.kvs {
                while index < steps.count, steps[index].key.lexicographicallyPrecedes(row.key) { index += 1 }
                if index < steps.count, steps[index].key == row.key {
                    modRevisions[index] = row.modRevision
                    index += 1
                } else {
                    unplanned.append(Step(key: row.key, action: .changedSince, exists: true, expected: row.modRevision))
                }
            }
            guard page.more, let last = page.kvs.last else { return (modRevisions, unplanned) }
            rest.key = last.key + [0]
        }
    }

    private mutating func leaveTenantRecords(apartFromDefinitions changesTenants: Bool) {
        for (index, step) in steps.enumerated() where step.action.isChange || step.action.isFailure {
            if step.key.elementsEqual(PeerRestriction.key) {
                steps[index].action = .peerRestriction
            } else if !changesTenants, Tenant.isDefinition(step.key) {
                steps[index].action = .tenantDefinition
            }
        }
    }

    /// Excludes from the plan the keys that were created and deleted again after the undone revision. Such a key looks
    /// just as that revision left it, so only a search of the history finds it.
    private mutating func leaveKeysDeletedAgain() async throws {
        let absent: Set<Data> = Set(steps.filter { $0.action == .restore && !$0.exists }.map(\.key))
        guard let (keys, revision) = searched, let first = absent.first else { return }
        let header: Etcdserverpb_ResponseHeader = try await client.range((first, Data())) { $0.countOnly = true }.header
        guard header.revision > revision else { return }
        let deleted: [Data: [Int64]] = try await PastChanges(
            keys: keys.bounds(), revisions: revision + 1...header.revision, onlyDeletions: true
        ).reduce(into: [:], at: client) { deleted, event in
            if absent.contains(event.kv.key) { deleted[event.kv.key, default: []].append(event.kv.modRevision) }
        }
        for (index, step) in steps.enumerated() {
            guard let revisions = deleted[step.key] else { continue }
            let own: [Deletion] = earlierDeletions[Self.checksum(of: step.key, in: header.clusterID)] ?? []
            if !Self.areUndone(revisions, by: own) { steps[index].action = .deletedAgain }
        }
        searched = (keys, header.revision)
    }

    /// Whether all of a key's deletions were made or reverted by earlier undos, so that none of them counts as
    /// deliberate.
    /// - Parameter revisions: the revisions of the key's deletions, in ascending order.
    private static func areUndone(_ revisions: [Int64], by undos: [Deletion]) -> Bool {
        var ledBackTo: Int64 = .max
        for revision in revisions.reversed() where revision < ledBackTo {
            guard let undo = undos.last(where: { $0.revision == revision }) else { return false }
            ledBackTo = undo.undone
        }
        return true
    }

    private static func checksum(of key: Data, in cluster: UInt64) -> UInt32 {
        CRC32C.checksum(Array("\(cluster) ".utf8) + Array(key))
    }

    /// Keeps only the last step for each key, since nested transactions can change a key twice in one revision.
    private mutating func keepLastOfEachKey() {
        var seen: Set<Data> = []
        steps = steps.reversed().filter { seen.insert($0.key).inserted }.reversed()
        steps.sort { $0.key.lexicographicallyPrecedes($1.key) }
    }

    private mutating func plan(
        _ revision: Int64, _ current: Int64, _ owners: KeyOwners, dropsLeases: Bool
    ) async throws {
        var start = 0
        var leases: LeaseReview = LeaseReview(owners, at: client)
        while start < steps.count {
            let indices: Range<Int> = (start..<steps.count).prefix(batch)
            guard let before = try await read(indices, at: revision - 1),
                let now = try await read(indices, at: current),
                let after = try await read(indices, at: revision)
            else { continue }
            for ((index, after), (before, now)) in zip(zip(indices, after), zip(before, now)) {
                // If a key again holds what the undone revision wrote, it counts as unchanged since. That happens after
                // the undo of a later revision.
                if let after, let now, after.value == now.value, after.lease == now.lease {
                    steps[index].expected = now.modRevision
                }
                try await decide(index, wanted: before, now: now, &leases, dropsLeases: dropsLeases)
            }
            start = indices.upperBound
        }
    }

    /// Sets the action of one step, given the key's wanted state and its present state.
    private mutating func decide(
        _ index: Int, wanted: Mvccpb_KeyValue?, now: Mvccpb_KeyValue?, _ leases: inout LeaseReview, dropsLeases: Bool
    ) async throws {
        let lease: Int64 = wanted?.lease ?? 0
        let obstacle: Action? = try await leases.obstacle(
            toAttaching: steps[index].key, to: lease, isAttached: now?.lease == lease)
        steps[index].value = wanted?.value ?? Data()
        steps[index].lease = obstacle == nil ? lease : 0
        steps[index].isAttached = now?.lease == steps[index].lease
        steps[index].exists = now != nil
        steps[index].grows = steps[index].value.count > now?.value.count ?? -1
        steps[index].action =
            if wanted?.value == now?.value, steps[index].lease == now?.lease ?? 0 {
                .unchanged
            } else if now?.modRevision ?? 0 != steps[index].expected {
                .changedSince
            } else if let obstacle, !dropsLeases {
                isExact && now != nil ? .delete : obstacle
            } else {
                wanted == nil ? .delete : .restore
            }
    }

    /// Reads the keys of `steps[indices]` at `revision` in one transaction. If the transaction is too large, this
    /// reduces `batch` and returns nil.
    private mutating func read(_ indices: Range<Int>, at revision: Int64) async throws -> [Mvccpb_KeyValue?]? {
        var request: Etcdserverpb_TxnRequest = Etcdserverpb_TxnRequest()
        request.success = steps[indices].map { step in
            .with {
                $0.requestRange.key = step.key
                $0.requestRange.revision = revision
            }
        }
        do {
            let response: Etcdserverpb_TxnResponse = try await client.call("KV/Txn", request, as: .retryable)
            guard response.responses.count == indices.count else {
                throw AdministrationError("a transaction of \(indices.count) reads got another number of results")
            }
            return response.responses.map(\.responseRange.kvs.first)
        } catch let error as ClientError where error.isAboutSize && indices.count > 1 {
            batch = indices.count / 2
            return nil
        }
    }
}

extension Undo {
    /// Makes the planned writes, in one transaction if they fit. If a key cannot be reverted, the `action` of its step
    /// is changed to say why.
    /// - Parameter isWaiting: called from time to time while a working cluster delays a write.
    package mutating func apply(isWaiting: @escaping @Sendable () -> Void = {}) async throws {
        // The operator may have taken long to confirm the undo, so search again for keys that were deleted meanwhile.
        // If those revisions have been compacted, the undo goes ahead as planned.
        do { try await leaveKeysDeletedAgain() } catch is PastChanges.Compacted {}
        try await checkTenantsAgain()
        let changes: [Int] = steps.indices.filter { steps[$0].action.isChange }
        guard let exactRange else { return try await commitInBatches(changes, isWaiting) }
        // A tenant at its limit may only delete and shrink, and a transaction's deletes make no room for its puts.
        let restores: [Int] = changes.filter { steps[$0].action == .restore }
        let deletes: [Int] = changes.filter { steps[$0].action == .delete }
        try await commitInBatches(deletes, isWaiting)
        try await commitInBatches(restores.filter { !steps[$0].grows }, isWaiting)
        try await commitInBatches(restores.filter { steps[$0].grows }, isWaiting)
        try await noteOtherWrites(in: exactRange, deletes: Set(deletes))
    }

    /// Repeats the plan's checks of tenants and their leases, which may have changed while the operator was asked.
    private mutating func checkTenantsAgain() async throws {
        guard steps.contains(where: \.action.isChange) else { return }
        let owners: KeyOwners = try await KeyOwners.read(from: client)
        if owners.hasNoTenants { return }
        try requireSameTenants(as: owners)
        var leases: LeaseReview = LeaseReview(owners, at: client)
        for index in steps.indices where steps[index].action == .restore {
            let step: Step = steps[index]
            let obstacle: Action? = try await leases.obstacle(
                toAttaching: step.key, to: step.lease, isAttached: step.isAttached)
            if let obstacle { steps[index].action = obstacle }
        }
    }

    /// Marks the keys that others have written since the plan was made, because the range is then not what it was.
    /// - Parameter deletes: the indices of the steps whose keys were to be deleted.
    private mutating func noteOtherWrites(in keys: (key: Data, end: Data), deletes: Set<Int>) async throws {
        let (modRevisions, unplanned): ([Int64], [Step]) = try await list(keys)
        for (index, modRevision) in modRevisions.enumerated() where modRevision != steps[index].expected {
            if [.tenantDefinition, .peerRestriction].contains(steps[index].action) { continue }
            // Keys with leases may expire at any time, which is no failure.
            steps[index].action =
                if modRevision != 0 {
                    .changedSince
                } else if deletes.contains(index) {
                    .unchanged
                } else {
                    steps[index].lease == 0 ? .changedSince : .leaseGone
                }
        }
        steps += unplanned.filter { !Tenant.isDefinition($0.key) }
    }

    private mutating func commitInBatches(_ indices: [Int], _ isWaiting: @escaping @Sendable () -> Void) async throws {
        var rest: ArraySlice<Int> = indices[...]
        while !rest.isEmpty {
            var bytes: Int = 0
            let fitting: Int = rest.prefix(batch).prefix { index in
                bytes += 2 * steps[index].key.count + steps[index].value.count
                return bytes <= Self.transactionBytes
            }.count
            try await commit(rest.prefix(max(fitting, 1)), isWaiting)
            rest = rest.dropFirst(max(fitting, 1))
        }
    }

    /// Reverts the keys of `steps[indices]` in one transaction. If that fails, each half is retried separately, until
    /// the keys that cause the failure are isolated.
    private mutating func commit(_ indices: ArraySlice<Int>, _ isWaiting: @escaping @Sendable () -> Void) async throws {
        var request: Etcdserverpb_TxnRequest = Etcdserverpb_TxnRequest()
        for step in indices.map({ steps[$0] }) {
            request.compare.append(.modRevision(of: step.key, is: step.expected))
            request.success.append(
                step.action == .delete
                    ? .with { $0.requestDeleteRange.key = step.key }
                    : .with {
                        $0.requestPut = .with {
                            $0.key = step.key
                            $0.value = step.value
                            $0.lease = step.lease
                        }
                    })
        }
        var obstacle: Action = .changedSince
        do {
            let response: Etcdserverpb_TxnResponse = try await client.commitPatiently(
                request, checking: request.compare[0].key, isWaiting: isWaiting)
            if response.succeeded {
                revisions.append(response.header.revision)
                for index in indices {
                    steps[index].expected = steps[index].action == .delete ? 0 : response.header.revision
                }
                for step in indices.map({ steps[$0] }) where step.action == .delete && undone != 0 {
                    let key: UInt32 = Self.checksum(of: step.key, in: response.header.clusterID)
                    deletions.append(Deletion(revision: response.header.revision, keyChecksum: key, undone: undone))
                }
                return
            }
        } catch let error as ClientError where error.code == .leaseNotFound {
            obstacle = .leaseGone
        } catch let error as ClientError where error.isAboutSize && !error.isOutcomeUnknown {
            obstacle = .tooLarge
        }
        guard indices.count > 1 else { return indices.forEach { steps[$0].action = obstacle } }
        try await commit(indices.prefix(indices.count / 2), isWaiting)
        try await commit(indices.dropFirst(indices.count / 2), isWaiting)
    }
}
