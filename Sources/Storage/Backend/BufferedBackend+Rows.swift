package import Base
internal import MartletBolt
internal import MartletEtcdProto

// Bucket `key`: rows are only ever appended at the end and removed by compaction.
extension BufferedBackend {
    /// Buffers a new row of bucket `key` for the next commit.
    /// - Parameter sharesValue: whether to keep the value's array until the commit, instead of a copy of the value.
    package func putRow(
        _ revision: Revision, _ row: StoredKeyValue, key: ArraySlice<UInt8>, value: ArraySlice<UInt8>,
        sharesValue: Bool = false
    ) {
        precondition(row.modRevision == revision.main, "row \(revision) says revision \(row.modRevision)")
        assert(row.version > 0, "row \(revision) has version \(row.version), as a tombstone has")
        precondition(followsFrozenRows(revision), "row \(revision) is before a row that is being written")
        pending.rows.append(revision, row, key: key, value: value, sharesValue: sharesValue)
        pending.operations += 1
    }

    package func putTombstone(_ revision: Revision, key: ArraySlice<UInt8>) {
        precondition(followsFrozenRows(revision), "tombstone \(revision) is before a row that is being written")
        pending.rows.appendTombstone(revision, key: key)
        pending.operations += 1
    }

    /// Raises the stored revision, and marks all earlier ones as compacted. No other row may wait for the next commit.
    /// A store that is open on this backend does not notice the bump, so commit and open it again.
    package func bumpRevision(to main: Int64) {
        let revision: Revision = Revision(main: main)
        pending.rows.appendEmpty(revision)
        pending.operations += 1
        put(MetaKey.scheduledCompactRevision, RowKey(revision).encoded, in: .meta)
    }

    /// The revision of the newest buffered row that has not been handed to a commit yet; nil if there is none.
    package var lastPendingRow: Revision? { pending.rows.rows.last?.revision }

    /// The oldest row that is not committed yet, or nil if all are. Earlier rows are in ``committedVersion``.
    package var firstBufferedRow: Revision? { (frozen.rows.rows.first ?? pending.rows.rows.first)?.revision }

    /// Whether a new row at `revision` comes after all rows that the running commit is writing.
    private func followsFrozenRows(_ revision: Revision) -> Bool {
        frozen.rows.rows.last.map { $0.revision < revision } ?? true
    }

    package func removeRow(_ key: RowKey) {
        if !pending.rows.remove(key.revision) { pending.removeStored(key) }
    }

    /// The location of a row that is not in the file yet: its buffer, and the offsets of its value there.
    private enum BufferedRow {
        case pending(Range<Int>)
        case frozen(Range<Int>)
    }

    private func buffered(_ revision: Revision) -> BufferedRow? {
        if let position = pending.rows.position(of: revision) { return .pending(pending.rows.valueRange(at: position)) }
        if let position = frozen.rows.position(of: revision) { return .frozen(frozen.rows.valueRange(at: position)) }
        return nil
    }

    /// Appends the value of a row to `out`, as a length-delimited field if `field` is given.
    ///
    /// The index decides which rows exist: the caller must not request a row that a compaction has removed.
    /// - Returns: false when there is no such row.
    @discardableResult
    package func appendRow(_ revision: Revision, field: Int? = nil, to out: inout [UInt8]) throws(BackendError) -> Bool
    {
        switch buffered(revision) {
        case .pending(let range):
            if let field { Wire.appendBytesHeader(field, count: range.count, to: &out) }
            pending.rows.bytes.copy(range, to: &out)
            return true
        case .frozen(let range):
            if let field { Wire.appendBytesHeader(field, count: range.count, to: &out) }
            frozen.rows.bytes.copy(range, to: &out)
            return true
        case nil:
            assert(!pending.removesStored(revision), "a read of row \(revision), which a compaction has removed")
            return try stored.appendRow(revision, field: field, to: &out)
        }
    }

    /// Appends the value of a row to `out`, like `appendRow`, but verifies the row's page even if that was done
    /// recently. After an error the appended bytes are invalid.
    /// - Returns: false when there is no such row.
    package func appendVerifiedRow(_ revision: Revision, to out: inout [UInt8]) throws(BackendError) -> Bool {
        guard buffered(revision) == nil else { return try appendRow(revision, to: &out) }
        return try stored.appendVerifiedRow(revision, to: &out)
    }

    /// Appends the slices that hold a buffered row's value to `pieces`, without a copy. The slices never change, so any
    /// thread may read them.
    /// - Returns: the length of the value, or nil if the row is in the file, or in the end of the buffer that is still
    ///   being appended to.
    package func shareRow(_ revision: Revision, to pieces: inout [ArraySlice<UInt8>]) -> Int? {
        switch buffered(revision) {
        case .pending(let range): pending.rows.bytes.share(range, to: &pieces) ? range.count : nil
        case .frozen(let range): frozen.rows.bytes.share(range, to: &pieces) ? range.count : nil
        case nil: nil
        }
    }

    /// The length of a row's value; nil if there is no such row.
    package func size(ofRow revision: Revision) throws(BackendError) -> Int? {
        switch buffered(revision) {
        case .pending(let range), .frozen(let range): range.count
        case nil: try stored.size(ofRow: revision)
        }
    }

    /// Calls `body` with the rows from `start` through main revision `end`, ascending, until it returns false. Removed
    /// rows are left out.
    package func forEachRow(
        from start: Revision, through end: Int64 = .max,
        _ body: (RowKey, Span<UInt8>) throws(BackendError) -> Bool
    ) throws(BackendError) {
        let operations = pending.operations
        defer { precondition(pending.operations == operations, "rows were changed during an iteration") }
        var goOn = true
        var removedFrozen = frozen.firstRemoved(from: start)
        var removedPending = pending.firstRemoved(from: start)
        let isNoneRemoved = removedFrozen == frozen.removedRows.count && removedPending == pending.removedRows.count
        /// Whether a compaction has removed the row at `revision`. Rows are visited in ascending order, so the searches
        /// in the sorted lists of removed rows only move forward.
        func isRemoved(_ revision: Revision) -> Bool {
            func passed(_ list: [RowKey], _ position: inout Int) -> Bool {
                while position < list.count, list[position].revision < revision { position += 1 }
                return position < list.count && list[position].revision == revision
            }
            let inFrozen = passed(frozen.removedRows, &removedFrozen)
            return passed(pending.removedRows, &removedPending) || inFrozen
        }
        if firstBufferedRow.map({ start < $0 }) ?? true {
            var previous: Revision?
            try stored.forEach(in: .key, from: RowKey(start).encoded) { (key, value) throws(BackendError) -> Bool in
                guard let row = RowKey(key.bytes) else {
                    throw .malformedRow(bucket: "key", key: key.array, reason: "not a revision")
                }
                if let previous, row.revision <= previous {
                    throw .malformedRow(bucket: "key", key: key.array, reason: "not after \(previous)")
                }
                previous = row.revision
                guard row.revision.main <= end else {
                    goOn = false
                    return false
                }
                if !isNoneRemoved, isRemoved(row.revision) { return true }
                goOn = try body(row, value)
                return goOn
            }
        }
        var joined: [UInt8] = []
        for buffer in [frozen.rows, pending.rows] where goOn {
            var position = buffer.lowerBound(start)
            while goOn, position < buffer.count {
                let row = buffer.rows[position]
                guard row.main <= end else { return }
                if !row.isRemoved, !isRemoved(row.revision) {
                    let range: Range<Int> = buffer.valueRange(at: position)
                    goOn = try buffer.bytes.withSpan(of: range, joinedIn: &joined) { value throws(BackendError) in
                        try body(row.key, value)
                    }
                }
                position += 1
            }
        }
    }
}
