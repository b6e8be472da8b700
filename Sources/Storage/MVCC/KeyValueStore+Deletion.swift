package import Base
internal import MartletBackend
internal import MartletEtcdProto

/// A write whose deletions did not fit into its budget.
enum UnfinishedWrite {
    case deleteRange(RangeDeletion, [UInt8], ResponseHeader)
    case txn(TxnExecution)
    case revocation(Revocation)
}

/// The progress of deleting a range.
struct RangeDeletion {
    let command: DeleteRangeCommand
    /// The state before it, which has the previous values.
    let sees: Revision
    fileprivate(set) var count: Int = 0
    /// Where it continues; nil at its start.
    fileprivate var next: [UInt8]?

    init(_ command: DeleteRangeCommand, sees: Revision) { (self.command, self.sees) = (command, sees) }
}

/// The progress of revoking a lease with many keys: they are sorted, and then deleted.
final class Revocation {
    fileprivate struct Key: Comparable {
        let bytes: [UInt8]

        static func < (a: Key, b: Key) -> Bool { precedes(a.bytes, b.bytes) }
    }

    fileprivate let lease: LeaseID
    fileprivate let header: ResponseHeader
    fileprivate var unsorted: Set<[UInt8]>.Iterator?
    fileprivate var sorted: MinHeap<Key> = MinHeap()

    fileprivate init(_ lease: LeaseID, keys: Set<[UInt8]>, header: ResponseHeader) {
        (self.lease, self.header, unsorted) = (lease, header, keys.makeIterator())
    }
}

// Deletions, which may take many calls. Their revision is published with the last one, so readers see all or none.
extension KeyValueStore {
    /// Whether a write has stopped at the end of a budget that divides writes. Until ``continueWrite(_:into:)`` has
    /// finished it, the store takes no other change, and the backend makes no commit. Reads and compactions go on.
    package var isWriting: Bool { unfinished != nil }

    /// - Returns: as the call that began the write.
    package func continueWrite(_ budget: inout ReadBudget, into out: inout [UInt8]) throws(StoreError) -> ReadRun? {
        guard let (write, made) = unfinished.take() else { preconditionFailure("no write is unfinished") }
        (changes, backend.isInsideRevision) = (made, false)
        switch write {
        case .deleteRange(let deletion, let bytes, let header):
            return try deleteRange(deletion, in: bytes, header: header, &budget, into: &out)
        case .txn(let execution): return try execute(execution, &budget, into: &out)
        case .revocation(let revocation):
            revoke(revocation, &budget, into: &out)
            return nil
        }
    }

    func pause(_ write: UnfinishedWrite) {
        unfinished = (write, exchange(&changes, with: 0))
        backend.isInsideRevision = true
    }

    // MARK: Ranges

    func deleteRange(
        _ deletion: consuming RangeDeletion, in bytes: [UInt8], header: ResponseHeader, _ budget: inout ReadBudget,
        into out: inout [UInt8]
    ) throws(StoreError) -> ReadRun? {
        var deletion: RangeDeletion = deletion
        guard delete(&deletion, in: bytes, &budget) else {
            pause(.deleteRange(deletion, bytes, header))
            return nil
        }
        var header = header
        header.revision = readRevision
        endTransaction()
        guard deletion.command.returnsPrevious, deletion.count > 0 else {
            header.append(to: &out)
            if deletion.count > 0 { Wire.appendVarintField(2, UInt64(deletion.count), to: &out) }
            return nil
        }
        var response = takeSpareResponse()
        response.parts.append(
            .deleteRange(deletion.command, count: deletion.count, sees: deletion.sees, revision: header.revision))
        return try finish(ReadRun(bytes, header, keeping: deletion.sees.main, response), &budget, into: &out)
    }

    /// Deletes the next keys of a range; it visits one at least.
    /// - Returns: whether the range is done.
    func delete(_ deletion: inout RangeDeletion, in bytes: [UInt8], _ budget: inout ReadBudget) -> Bool {
        let start: ArraySlice<UInt8> = deletion.next?[...] ?? bytes[deletion.command.key]
        var (positions, next, isFirst): ([KeyIndex.Position], [UInt8]?, Bool) = ([], nil, true)
        index.forEachRun(from: start.span.bytes, to: bytes.span.bytes.extracting(deletion.command.rangeEnd)) {
            leaf, slots in
            for slot in slots {
                guard exchange(&isFirst, with: false) || !budget.endsWrites else {
                    next = Array(index.leaves[leaf].keys.key(at: slot))
                    return false
                }
                budget.visit()
                if index.leaves[leaf].records[slot].isTombstone { continue }
                budget.delete(index.leaves[leaf].keys.range(at: slot).count)
                positions.append(KeyIndex.Position(leaf: leaf, slot: slot))
            }
            return true
        }
        for position in positions {
            if index.leaves[position.leaf].records[position.slot].hasLease {
                leases.detach(Array(index.leaves[position.leaf].keys.key(at: position.slot)))
            }
            deleteRow(at: position)
        }
        (deletion.count, deletion.next) = (deletion.count + positions.count, next)
        if next == nil { counters.deletes += 1 }
        return next == nil
    }

    /// Deletes a key that is detached from its lease.
    func deleteRow(at position: KeyIndex.Position) {
        let revision = nextRevision
        backend.putTombstone(revision, key: index.leaves[position.leaf].keys.key(at: position.slot))
        index.tombstone(at: position, revision)
        assert(backend.lastPendingRow == revision, "tombstone \(revision) is not the last row")
        changes += 1
    }

    // MARK: Leases

    /// Revokes like `revokeLease`, and appends an encoded `LeaseRevokeResponse` once that is finished.
    package func beginRevocation(
        _ id: LeaseID, header: ResponseHeader, _ budget: inout ReadBudget, into out: inout [UInt8]
    ) throws(StoreError) {
        guard leases[id] != nil else { throw .rejected(.leaseNotFound) }
        let count: Int = leases.unsortedKeys(of: id).count
        guard budget.allowsDeletions(count) else {
            return revoke(Revocation(id, keys: leases.unsortedKeys(of: id), header: header), &budget, into: &out)
        }
        for _ in 0..<count { budget.delete(0) }
        try revokeLease(id)
        appendRevoked(header, to: &out)
    }

    private func revoke(_ revocation: Revocation, _ budget: inout ReadBudget, into out: inout [UInt8]) {
        repeat {
            if let key = revocation.unsorted?.next() {
                revocation.sorted.insert(Revocation.Key(bytes: key))
                // The keys come in a random order, which must not decide where a slice ends.
                budget.delete(0)
                continue
            }
            revocation.unsorted = nil
            guard let key = revocation.sorted.popMin()?.bytes else {
                removeLease(revocation.lease)
                return appendRevoked(revocation.header, to: &out)
            }
            budget.delete(key.count)
            leases.detach(key)
            let (position, isFound) = index.seek(key.span.bytes)
            guard isFound, !index.leaves[position.leaf].records[position.slot].isTombstone else { continue }
            deleteRow(at: position)
            counters.deletes += 1
        } while !budget.endsWrites
        pause(.revocation(revocation))
    }

    /// Deletes a lease with the keys that it still has, and ends the transaction.
    func removeLease(_ id: LeaseID) {
        let positions = index.positions(of: leases.remove(id))
        for position in positions { deleteRow(at: position) }
        counters.deletes += positions.count
        backend.delete(LeaseRecord.key(of: id), in: .lease)
        endTransaction()
    }

    private func appendRevoked(_ header: ResponseHeader, to out: inout [UInt8]) {
        var header = header
        header.revision = currentRevision
        header.append(to: &out)
    }
}
