internal import Base
internal import MartletBackend
internal import MartletEtcdProto

/// The state of a `HashKV` computation over the rows up to a revision. It advances in short steps, between which the
/// store may change. Format: docs/formats/backend.md, "Hashes".
public struct HashRun: Sendable {
    /// The revision of the compaction whose recorded hash answers the request, or nil if no recorded hash may.
    fileprivate let recordedRevision: Int64?
    /// The last main revision that the hash includes.
    fileprivate let last: Int64
    /// The store's compaction revision when hashing began. A later compaction makes hashing start over.
    fileprivate var compactRevision: Int64
    fileprivate var keepsAny: Bool
    /// The next row to visit.
    fileprivate var next = Revision.zero
    fileprivate var hash = KeyValueHash.Accumulator()
    /// A Bloom filter of the keys that have older revisions or tombstones. Later writes do not invalidate it, because
    /// the hash ends at revision `last`.
    fileprivate var filter: HistoryFilter?
    fileprivate var slices: Int = 0
}

extension KeyValueStore {
    /// The default `limit` of one `hashStep` call: about 0.3 ms of work.
    public static let hashSlice = 2000

    /// Begins to hash the rows up to `revision`, or up to the current revision for 0. O(1), but O(keys) if no key
    /// exists at that revision.
    public func beginHash(_ revision: Int64) throws(StoreError) -> HashRun {
        // A compaction at revision 0 records the hash of no rows, which is not that of the current revision.
        try beginHash(revision, orRecordedAt: revision == 0 ? nil : revision)
    }

    private func beginHash(_ revision: Int64, orRecordedAt recorded: Int64?) throws(StoreError) -> HashRun {
        if recordedHash(recorded) == nil {
            if revision > currentRevision { throw .rejected(.futureRevision) }
            if revision > 0, revision < compactRevision { throw .rejected(.compacted) }
        }
        let last = revision == 0 ? currentRevision : revision
        return HashRun(
            recordedRevision: recorded, last: last, compactRevision: compactRevision, keepsAny: index.hasAny(at: last))
    }

    /// Hashes the next rows.
    /// - Parameter limit: the work to do. A row counts 1 plus 1 for each KiB; the call ends with the row that reaches
    ///   the limit.
    /// - Returns: the hash, or nil if rows remain. If a recent compaction recorded a hash for the revision, that hash
    ///   is returned at once.
    /// - Throws: if a row cannot be read, or the revision has been compacted since `beginHash`.
    public func hashStep(_ run: inout HashRun, limit: Int = hashSlice) throws(StoreError) -> KeyValueHash? {
        precondition(limit > 0, "a hash step of \(limit)")
        if let recorded = recordedHash(run.recordedRevision) { return recorded }
        // A negative revision is valid and includes no rows.
        guard run.last >= 0 else {
            return KeyValueHash(hash: run.hash.value, compactRevision: compactRevision, revision: run.last)
        }
        if run.last < compactRevision { throw .rejected(.compacted) }
        if run.compactRevision != compactRevision {
            run = HashRun(
                recordedRevision: run.recordedRevision, last: run.last, compactRevision: compactRevision,
                keepsAny: index.hasAny(at: run.last))
        }
        // Build the Bloom filter that saves index look-ups only in the second call: for a short hash it would cost more
        // than it saves. Do not build it during a compaction, when the index lacks some rows.
        run.slices += 1
        if run.slices == 2, compactRevision > 0, !isCompacting { run.filter = HistoryFilter(index) }
        let filter: HistoryFilter? = run.filter
        var next: Revision?
        var left = limit
        var hash = run.hash
        let index = index
        let last = run.last
        let compactRevision = run.compactRevision
        let keepsAny = run.keepsAny
        do throws(BackendError) {
            try backend.forEachRow(from: run.next, through: last) { (row, value) throws(BackendError) -> Bool in
                guard left > 0 else {
                    next = row.revision
                    return false
                }
                left -= 1 + value.count >> 10
                var isKept = true
                if row.revision.main <= compactRevision, !keepsAny {
                    // With `keepsAny` false, `isHashed` does not filter out compacted rows. Skip those that the
                    // compaction has yet to remove.
                    guard try index.keeps(row, value, compactedAt: compactRevision) else { return true }
                } else if row.revision.main <= compactRevision, Self.mayHaveHistory(value, filter) {
                    // Unlike the hash that a compaction records, a hash computed on request never counts a tombstone as
                    // surviving the compaction.
                    let newest = try index.newest(of: row, value, through: last)
                    isKept = !row.isTombstone && newest == row
                }
                if row.isHashed(compactedAt: compactRevision, keepsAny: keepsAny, isKept: isKept) {
                    hash.update(row, value)
                }
                return true
            }
        } catch {
            throw .backend(error)
        }
        run.hash = hash
        if let next {
            precondition(run.next < next, "a hash step over no rows, at \(next)")
            run.next = next
            return nil
        }
        return KeyValueHash(hash: hash.value, compactRevision: compactRevision, revision: last)
    }

    private static func mayHaveHistory(_ row: Span<UInt8>, _ filter: HistoryFilter?) -> Bool {
        guard let filter, let key = try? StoredKeyValue.keyRange(in: row) else { return true }
        return filter.mayHaveHistory(row.bytes.extracting(key))
    }

    /// Computes a complete hash in one call. O(rows).
    public func hashKV(_ revision: Int64) throws(StoreError) -> KeyValueHash {
        var run = try beginHash(revision)
        while true {
            if let hash = try hashStep(&run, limit: .max) { return hash }
        }
    }

    private func recordedHash(_ revision: Int64?) -> KeyValueHash? {
        compaction.hashes.last { $0.revision == revision }
    }

    /// Begins to compute the hash that an encoded `HashKVRequest` asks for. Continue with `hashStep`.
    /// - Parameter isFromPeer: whether another member asks. A peer names revision 0 only to compare the hash that a
    ///   compaction at 0 has recorded, and gets that hash. With the current one, a leader that runs etcd would take
    ///   this member to be compacted beyond itself, and raise the CORRUPT alarm.
    public func beginHash(_ request: [UInt8], isFromPeer: Bool) throws(StoreError) -> HashRun {
        let revision: Int64 = try decoding { () throws(WireError) in try WireMessage(request).signed(1) }
        return try isFromPeer ? beginHash(revision, orRecordedAt: revision) : beginHash(revision)
    }

    /// Makes the next compactions record their hashes if a peer's `HashKVRequest` asks for the compaction revision.
    /// Such a request shows that the leader compares the members' compaction hashes.
    package func noteCheck(_ request: [UInt8]) {
        guard (try? WireMessage(request).signed(1)) == compactRevision else { return }
        hashedCompactions = max(hashedCompactions, CompactionState.hashLimit)
    }

    /// Appends a hash as an encoded `HashKVResponse`.
    public func append(_ hash: KeyValueHash, header: ResponseHeader, to out: inout [UInt8]) {
        var header = header
        header.revision = currentRevision
        header.append(to: &out)
        if hash.hash != 0 { Wire.appendVarintField(2, UInt64(hash.hash), to: &out) }
        for (field, value) in [(3, hash.compactRevision), (4, hash.revision)] where value != 0 {
            Wire.appendVarintField(field, UInt64(bitPattern: value), to: &out)
        }
    }

    /// The hashes that recent compactions recorded, ascending by revision, at most ten.
    public var compactionHashes: [KeyValueHash] { compaction.hashes }
}

extension KeyIndex {
    /// Whether any key exists at `revision`. O(keys) when none does.
    func hasAny(at revision: Int64) -> Bool {
        for leaf in leaves {
            for record in leaf.records where visible(record, at: .end(of: revision)) != nil { return true }
        }
        return false
    }
}
