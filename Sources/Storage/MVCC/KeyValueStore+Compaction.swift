internal import Base
internal import MartletBackend
internal import MartletEtcdProto

extension KeyValueStore {
    /// The store size up to which every compaction records a hash. The hash costs almost nothing then, and `HashKV`
    /// answers exactly as etcd does.
    private static let alwaysHashedBytes: Int = 32 << 20
    /// The approximate number of bytes of rows that one commit removes. The commit has to read their pages.
    private static let removedBytesPerCommit: Int = 64 << 20

    /// Drops the history at or below `revision`, except for what a read at `revision` needs. Reads below `revision`
    /// fail immediately; `compactStep` frees the memory and removes the rows.
    ///
    /// `revision` is committed to the backend no later than the first row removal, so a restart always finds it and
    /// resumes the compaction.
    public func compact(_ revision: Int64) throws(StoreError) {
        if revision <= compactRevision { throw .rejected(.compacted) }
        if revision > currentRevision { throw .rejected(.futureRevision) }
        let isHashed: Bool = hashedCompactions > 0 || backend.liveBytes <= Self.alwaysHashedBytes
        hashedCompactions = max(0, hashedCompactions - 1)
        compaction.start(
            CompactionTask(
                revision: revision, previous: compactRevision, recordsHash: isHashed && compaction.running == nil))
        compactRevision = revision
        ledger?.dropHistory(through: revision)
        backend.put(
            MetaKey.scheduledCompactRevision, RowKey(Revision(main: revision)).encoded, in: .meta)
    }

    /// Whether `compactStep` has work.
    public var isCompacting: Bool { compaction.running != nil }

    /// The revision of the compaction that `compactStep` works on. Reads that began earlier at an older revision must
    /// have ended before the compaction's first step.
    public var compactingRevision: Int64? { compaction.running?.revision }

    /// The newest compaction whose history is gone from the backend file; −1 for none.
    public var removedRevision: Int64 { compaction.removedRevision(after: backend.commits) ?? compactRevision }

    /// The bytes that count towards the quota. While a compaction is not completely in the file, the write buffer is
    /// left out, because most of it may be history that is already compacted.
    public var bytesForQuota: Int { removedRevision == compactRevision ? backend.liveBytes : backend.sizeInUse }

    /// Whether a compaction has finished in memory, but needs a commit before ``removedRevision`` advances.
    public var hasUnwrittenRemoval: Bool { compaction.hasUnwrittenRemoval(after: backend.commits) }

    /// The default `limit` of one `compactStep` call: about 0.1 ms of work, less than 1 ms even on slow machines.
    public static let compactionSlice = 100

    /// Removes a limited amount of compacted history. Call it repeatedly until the compaction has finished.
    /// - Parameter limit: the work to do. A key with old revisions counts 1, as does a removed row; a hashed row counts
    ///   1 plus 1 for each KiB. The call ends after the index leaf or the row that reaches the limit.
    public func compactStep(limit: Int = compactionSlice) throws(StoreError) -> CompactionProgress {
        precondition(limit > 0, "a compaction step of \(limit)")
        guard var task = compaction.running else { return .idle }
        precondition(
            task.revision <= compactRevision && compactRevision <= currentRevision,
            "removal at \(task.revision), compacted at \(compactRevision), revision \(currentRevision)")
        switch task.phase {
        case .index(let start):
            if start.isEmpty {
                let rowBytes: Int = backend.liveBytes / (index.count + index.history.count + 1)
                backend.removalLimit = max(limit, Self.removedBytesPerCommit / (rowBytes + 1))
            }
            let next: [UInt8]? = index.compact(at: task.revision, from: start, limit: limit, dropping: &droppedRows)
            task.phase = next.map { .index(from: $0) } ?? (task.recordsHash ? .hash(from: .zero) : .rows)
            if next == nil, task.recordsHash { task.keepsAny = index.hasRevision(through: task.revision) }
        case .hash(let start):
            guard droppedRows.sort(limit: limit) else { break }
            let next: Revision? = try hashRows(&task, from: start, limit: limit)
            // Remove rows as soon as they are hashed, so that those still in the write buffer are never written.
            _ = try removeRows(before: next ?? .end(of: task.revision), limit: limit)
            task.phase = next.map { .hash(from: $0) } ?? .rows
        case .rows:
            guard droppedRows.sort(limit: limit), try removeRows(before: .end(of: task.revision), limit: limit)
            else { break }
            droppedRows = DroppedRows()
            finish(task)
            return .finished(task.revision)
        }
        compaction.update(task)
        return .running(task.revision)
    }

    /// Adds the next rows to the compaction's hash, before they are removed.
    /// - Returns: the next row to read; nil when all are done.
    private func hashRows(_ task: inout CompactionTask, from start: Revision, limit: Int) throws(StoreError)
        -> Revision?
    {
        var next: Revision?
        var left = limit
        var hash = task.hash
        let index = index
        let revision = task.revision
        let previous = task.previous
        let keepsAny = task.keepsAny
        do throws(BackendError) {
            try backend.forEachRow(from: start, through: revision) { (row, value) throws(BackendError) -> Bool in
                guard left > 0 else {
                    next = row.revision
                    return false
                }
                left -= 1 + value.count >> 10
                let isKept = try index.keeps(row, value, compactedAt: revision)
                if row.isHashed(compactedAt: previous, keepsAny: keepsAny, isKept: isKept) { hash.update(row, value) }
                return true
            }
        } catch {
            guard case .damaged = error else { throw .backend(error) }
            // A page is damaged. Give up the hash but continue the compaction, because later compactions wait for this
            // one.
            task.recordsHash = false
            return nil
        }
        task.hash = hash
        precondition(next.map { start < $0 } ?? true, "a step of the compaction over no rows, at \(start)")
        return next
    }

    /// Removes up to `limit` of the rows that the compaction has dropped from the index, oldest first. A row is read
    /// only if its size must be subtracted from the space usage of its key prefix.
    /// - Returns: whether all dropped rows before `end` are removed.
    private func removeRows(before end: Revision, limit: Int) throws(StoreError) -> Bool {
        for _ in 0..<limit {
            guard let row = droppedRows.popFirst(before: end) else { return true }
            if let scanned = ledger?.next, row.revision < scanned { try discharge(row) }
            backend.removeRow(row)
            counters.compactedRows += 1
        }
        return false
    }

    private func discharge(_ row: RowKey) throws(StoreError) {
        var charge: (prefix: [UInt8], bytes: Int)?
        do throws(BackendError) {
            try backend.forEachRow(from: row.revision, through: row.revision.main) {
                (found, value) throws(BackendError) -> Bool in
                if found == row { charge = try self.charge(row, value) }
                return false
            }
        } catch {
            guard case .damaged = error else { throw .backend(error) }
            ledger = nil
        }
        if let charge { ledger?.add(-charge.bytes, to: charge.prefix) }
    }

    private func finish(_ task: CompactionTask) {
        precondition(compaction.hashes.last.map { $0.revision < task.revision } ?? true, "compaction ran twice")
        if task.recordsHash {
            compaction.record(
                KeyValueHash(hash: task.hash.value, compactRevision: task.previous, revision: task.revision))
        }
        backend.put(MetaKey.finishedCompactRevision, RowKey(Revision(main: task.revision)).encoded, in: .meta)
        counters.compactions += 1
        compaction.finish(in: backend.nextCommit, after: backend.commits)
    }
}

extension KeyIndex {
    /// Whether a compaction at `revision` keeps a row that is not newer than `revision`. The compaction keeps the
    /// newest such row of each key, unless that row is a tombstone from before `revision`.
    func keeps(_ row: RowKey, _ value: Span<UInt8>, compactedAt revision: Int64) throws(BackendError) -> Bool {
        precondition(row.revision.main <= revision, "a compaction at \(revision) decides on row \(row.revision)")
        if row.isTombstone, row.revision.main < revision { return false }
        return try newest(of: row, value, through: revision) == row
    }

    /// Returns the newest row, not after `revision`, of the key that is stored in `value`.
    func newest(of row: RowKey, _ value: Span<UInt8>, through revision: Int64) throws(BackendError) -> RowKey? {
        do throws(WireError) {
            let key = try StoredKeyValue.keyRange(in: value)
            return newest(of: value.bytes.extracting(key), through: revision)
        } catch {
            throw .malformedRow(bucket: "key", key: row.encoded, reason: "\(error)")
        }
    }
}

extension RowKey {
    /// Whether a `HashKV` hash includes this row, in a store compacted at `compactRevision`.
    /// - Parameters:
    ///   - keepsAny: whether the compaction keeps any revision of any key. If not, `isKept` is ignored.
    ///   - isKept: whether the compaction keeps this row.
    func isHashed(compactedAt compactRevision: Int64, keepsAny: Bool, isKept: Bool) -> Bool {
        if revision.main <= compactRevision, keepsAny, !isKept { return false }
        return !(revision.main == compactRevision && isTombstone)
    }
}
