package import Base
internal import MartletBackend
internal import MartletEtcdProto

/// A write that has paused because it deletes more keys than one call may handle.
enum UnfinishedWrite {
    case deleteRange(RangeDeletion, [UInt8], ResponseHeader)
    case txn(TxnExecution)
    case revocation(LeaseID, ResponseHeader)
}

/// The progress of deleting a range.
struct RangeDeletion {
    let command: DeleteRangeCommand
    /// The revision just before the deletion, at which the previous values are read.
    let sees: Revision
    fileprivate(set) var count: Int = 0
    /// The key at which the deletion continues, or nil if it has not begun.
    fileprivate var next: [UInt8]?

    init(_ command: DeleteRangeCommand, sees: Revision) {
        self.command = command
        self.sees = sees
    }
}

// A large deletion may take many calls. Its revision is published by the last call, so readers see either all of the
// deletion or none of it.
extension KeyValueStore {
    /// Whether a write has paused because it deletes more keys than one call may handle (see
    /// ``ReadBudget/dividesWrites``). Until ``continueWrite(_:into:)`` has finished the write, the store takes no other
    /// change, and the backend makes no commit. Reads and compactions go on.
    package var isWriting: Bool { unfinished != nil }

    /// Continues a write that has paused in the middle of a large deletion, until it ends or `budget` is spent.
    /// - Returns: a `ReadRun` if the write has ended but its response needs further reads; otherwise nil.
    package func continueWrite(_ budget: inout ReadBudget, into out: inout [UInt8]) throws(StoreError) -> ReadRun? {
        guard let (write, made) = unfinished.take() else { preconditionFailure("no write is unfinished") }
        changes = made
        backend.isInsideRevision = false
        switch write {
        case .deleteRange(let deletion, let bytes, let header):
            return try deleteRange(deletion, in: bytes, header: header, &budget, into: &out)
        case .txn(let execution): return try execute(execution, &budget, into: &out)
        case .revocation(let id, let header):
            revoke(id, header: header, &budget, into: &out)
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

    /// Deletes the next keys of a range. It visits at least one key, even if `budget` is spent.
    /// - Returns: whether the range is done.
    func delete(_ deletion: inout RangeDeletion, in bytes: [UInt8], _ budget: inout ReadBudget) -> Bool {
        let start: ArraySlice<UInt8> = deletion.next?[...] ?? bytes[deletion.command.key]
        var positions: [KeyIndex.Position] = []
        var next: [UInt8]?
        var isFirst = true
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
                setLease(of: Array(index.leaves[position.leaf].keys.key(at: position.slot)), to: .none)
            }
            deleteRow(at: position)
        }
        deletion.count += positions.count
        deletion.next = next
        if next == nil { counters.deletes += 1 }
        return next == nil
    }

    /// Writes a tombstone for the key at `position`. The caller has already detached the key from its lease.
    func deleteRow(at position: KeyIndex.Position) {
        let revision = nextRevision
        let key: ArraySlice<UInt8> = index.leaves[position.leaf].keys.key(at: position.slot)
        backend.putTombstone(revision, key: key)
        noteChange(of: key)
        index.tombstone(at: position, revision)
        assert(backend.lastPendingRow == revision, "tombstone \(revision) is not the last row")
        changes += 1
        counters.tombstones += 1
    }

    // MARK: Leases

    /// Begins to revoke a lease like `revokeLease`, and appends an encoded `LeaseRevokeResponse` once all of its keys
    /// are deleted.
    package func beginRevocation(
        _ id: LeaseID, header: ResponseHeader, _ budget: inout ReadBudget, into out: inout [UInt8]
    ) throws(StoreError) {
        guard leases[id] != nil else { throw .rejected(.leaseNotFound) }
        revoke(id, header: header, &budget, into: &out)
    }

    private func revoke(_ id: LeaseID, header: ResponseHeader, _ budget: inout ReadBudget, into out: inout [UInt8]) {
        guard removeLease(id, &budget) else { return pause(.revocation(id, header)) }
        var header = header
        header.revision = currentRevision
        header.append(to: &out)
    }

    /// Deletes the next keys of a lease, at least one. After the last key it deletes the lease and ends the
    /// transaction.
    /// - Returns: whether the lease is gone.
    func removeLease(_ id: LeaseID, _ budget: inout ReadBudget) -> Bool {
        var isFirst: Bool = true
        while let key = leases.attached.first(of: id) {
            guard exchange(&isFirst, with: false) || !budget.endsWrites else { return false }
            budget.delete(key.count)
            setLease(of: key, to: .none)
            let (position, isFound) = index.seek(key.span.bytes)
            guard isFound, !index.leaves[position.leaf].records[position.slot].isTombstone else { continue }
            deleteRow(at: position)
            counters.deletes += 1
        }
        leases[id] = nil
        backend.delete(LeaseRecord.key(of: id), in: .lease)
        endTransaction()
        return true
    }
}
