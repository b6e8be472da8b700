public import Base
internal import MartletBackend
public import MartletEtcdProto
internal import MartletTenancy

// Each public function here is one write transaction. The `execute…` functions are the operations inside one.
extension KeyValueStore {
    /// Puts a key and appends an encoded `PutResponse`. On an error neither the store nor `out` is changed, except that
    /// the put stays applied if only the previous value cannot be read.
    public func put(
        _ command: PutCommand, in bytes: [UInt8], header: ResponseHeader, into out: inout [UInt8]
    ) throws(StoreError) {
        precondition(changes == 0 && !isWriting, "a put inside another transaction")
        if command.lease != 0, leases[LeaseID(command.lease)] == nil { throw .rejected(.leaseNotFound) }
        if command.ignoresValue || command.ignoresLease, !exists(bytes.span.bytes.extracting(command.key)) {
            throw .rejected(.keyNotFound)
        }
        let previous = try executePut(command, in: bytes)
        var header = header
        header.revision = readRevision
        header.append(to: &out)
        endTransaction()
        guard command.returnsPrevious, let previous else { return }
        do { try appendRow(previous, field: 2, to: &out) } catch { throw error.inResponse }
    }

    /// Deletes the keys of a range and appends an encoded `DeleteRangeResponse`. Reads the previous values without a
    /// time limit. O(log n + keys deleted).
    public func deleteRange(
        _ command: DeleteRangeCommand, in bytes: [UInt8], header: ResponseHeader, into out: inout [UInt8]
    ) throws(StoreError) {
        var budget = ReadBudget(units: .max)
        let run = try beginDeleteRange(command, in: bytes, header: header, &budget, into: &out)
        precondition(run == nil, "a budget without end is spent")
    }

    /// Deletes like `deleteRange`, but reads only as many previous values as `budget` allows.
    /// - Returns: nil if the whole response was appended to `out`. Otherwise nothing is appended, and the returned
    ///   `ReadRun` reads the remaining values.
    public func beginDeleteRange(
        _ command: DeleteRangeCommand, in bytes: [UInt8], header: ResponseHeader, _ budget: inout ReadBudget,
        into out: inout [UInt8]
    ) throws(StoreError) -> ReadRun? {
        precondition(changes == 0 && !isWriting, "a deletion inside another transaction")
        let deletion: RangeDeletion = RangeDeletion(command, sees: .end(of: currentRevision))
        return try deleteRange(deletion, in: bytes, header: header, &budget, into: &out)
    }

    /// Whether a key exists now.
    func exists(_ key: RawSpan) -> Bool {
        guard let record = index.record(of: key) else { return false }
        return !record.isTombstone
    }

    /// Executes a put inside the open transaction.
    /// - Returns: the key's previous revision if the command needs it; nil otherwise, or if the key did not exist.
    func executePut(_ command: PutCommand, in bytes: [UInt8]) throws(StoreError) -> Revision? {
        let revision = nextRevision
        let key = bytes[command.key]
        guard command.returnsPrevious || command.ignoresValue || command.ignoresLease else {
            put(key, command.value, of: bytes, lease: command.lease, at: revision)
            return nil
        }
        let record = index.record(of: bytes.span.bytes.extracting(command.key))
        let previous = record.flatMap { $0.isTombstone ? nil : $0.modified }
        guard command.ignoresValue || command.ignoresLease else {
            put(key, command.value, of: bytes, lease: command.lease, at: revision)
            return previous
        }
        // The key is absent only if the same transaction has deleted it. Its value and lease then count as empty.
        let stored = try previous.map { (previous) throws(StoreError) in try readRow(previous, forWrite: true) }
        let lease = command.ignoresLease ? stored?.lease ?? 0 : command.lease
        if command.ignoresValue {
            let value = stored.map { Array(scratch[$0.value]) } ?? []
            put(key, value.indices, of: value, lease: lease, at: revision)
        } else {
            put(key, command.value, of: bytes, lease: lease, at: revision)
        }
        return previous
    }

    private func put(
        _ key: ArraySlice<UInt8>, _ value: Range<Int>, of bytes: [UInt8], lease: Int64, at revision: Revision
    ) {
        let size: Int = key.count + value.count
        let (old, new) = index.put(key.span.bytes, at: revision, bytes: size, hasLease: lease != 0)
        if lease != 0 || old?.hasLease == true { setLease(of: Array(key), to: LeaseID(lease)) }
        assert(new.created <= revision.main, "\(revision) is in a generation that begins at \(new.created)")
        let row = StoredKeyValue(
            createRevision: new.created, modRevision: revision.main, version: new.version, lease: lease)
        // The backend can keep a reference to the value instead of a copy. That keeps the whole log entry in memory
        // while the backend's limits count only the value, so do it only if the value is at least half of the entry.
        let isShared: Bool = value.count >= GatheredBytes.shortestShared && value.count >= bytes.count / 2
        backend.putRow(revision, row, key: key, value: bytes[value], sharesValue: isShared)
        assert(backend.lastPendingRow == revision, "row \(revision) is not the last one")
        changes += 1
        counters.puts += 1
        counters.putBytes += size
        noteChange(of: key)
        if !tenants.isEmpty { countPut(of: key.span.bytes, bytes: size) }
    }
}

// MARK: - Leases

extension KeyValueStore {
    /// Records a lease. The caller has checked that there is none of that ID.
    public func grantLease(_ record: LeaseRecord) {
        precondition(leases[record.id] == nil, "lease \(record.id) exists")
        leases[record.id] = record
        backend.put(LeaseRecord.key(of: record.id), record.encoded, in: .lease)
    }

    /// Deletes a lease and its keys in one revision, in key order. O(keys log n).
    public func revokeLease(_ id: LeaseID) throws(StoreError) {
        precondition(changes == 0 && !isWriting, "a revocation inside another transaction")
        guard leases[id] != nil else { throw .rejected(.leaseNotFound) }
        var budget = ReadBudget(units: .max)
        _ = removeLease(id, &budget)
    }

    /// Records the remaining seconds of a lease; an unknown lease is ignored.
    /// - Parameter persists: whether the value is also written to the backend.
    public func checkpointLease(_ id: LeaseID, remaining: Int64, persists: Bool) {
        guard var record = leases[id] else { return }
        record.remaining = remaining
        leases[id] = record
        guard persists else { return }
        backend.put(LeaseRecord.key(of: id), record.encoded, in: .lease)
    }

    public func lease(_ id: LeaseID) -> LeaseRecord? { leases[id] }

    /// All leases, ascending by ID.
    public var leaseRecords: [LeaseRecord] { leases.sorted }

    package var leasesByID: [LeaseID: LeaseRecord] { leases.records }

    /// The keys attached to a lease, ascending.
    public func keys(ofLease id: LeaseID) -> [[UInt8]] { Array(leases.attached.keys(of: id)) }

    /// Returns a snapshot of the keys attached to a lease, which can be read in steps while the store changes.
    package func attachedKeys(ofLease id: LeaseID) -> AttachedKeys.Keys { leases.attached.keys(of: id) }

    /// Whether every key of a lease lies in one of `ranges`, which must be disjoint and ascending. O(log n) for each
    /// range that contains a key of the lease.
    public func areKeys(ofLease id: LeaseID, within ranges: [KeyRange]) -> Bool {
        leases.areKeys(of: id, within: ranges)
    }

    /// The total number of keys that calls of ``areKeys(ofLease:within:)`` have looked at.
    package var checkedLeaseKeys: Int { leases.visitedKeys }
}
