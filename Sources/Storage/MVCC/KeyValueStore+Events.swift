internal import Base
internal import MartletBackend
internal import MartletEtcdProto

extension KeyValueStore {
    /// The default `limit` of one `readEvents` call: about 0.3 ms of work.
    public static let eventSlice = 1000

    /// Reads the next changes from the backend's rows, and appends them to `batch` as watch events.
    ///
    /// - Parameters:
    ///   - limit: the work to do. A row counts 1 plus 1 for each KiB, and the call ends with the row that reaches the
    ///     limit. A call that begins inside a revision stops at the end of that revision at the latest; otherwise every
    ///     call might end inside a revision.
    ///   - byteLimit: the size at which the batch gets no further revision.
    ///   - includingCompacted: whether the batch may begin below the compaction revision. The caller must then delay
    ///     the removal of those rows.
    /// - Returns: whether the batch holds only complete revisions. If not, call again before using it.
    /// - Throws: `compacted` when the first revision of the batch is below the compacted one.
    public func readEvents(
        into batch: inout EventBatch, limit: Int = eventSlice, byteLimit: Int = .max, includingCompacted: Bool = false
    ) throws(StoreError) -> Bool {
        precondition(limit > 0, "a slice of \(limit) events")
        if !includingCompacted, batch.first < compactRevision { throw .rejected(.compacted) }
        var left = limit
        var stopped: Revision?
        // The arrays are moved out of the batch, so that appending to them does not copy them.
        var bytes = [UInt8]()
        var events = [EventBatch.Event]()
        swap(&bytes, &batch.bytes)
        swap(&events, &batch.events)
        defer {
            swap(&bytes, &batch.bytes)
            swap(&events, &batch.events)
        }
        let keys = batch.keys
        let withPrevious = batch.withPrevious
        let lastRevision = batch.next.sub > 0 ? batch.next.main : .max
        do throws(BackendError) {
            try backend.forEachRow(from: batch.next, through: currentRevision) {
                (row, value) throws(BackendError) -> Bool in
                guard left > 0, row.revision.main <= lastRevision, bytes.count < byteLimit || row.revision.sub > 0
                else {
                    stopped = row.revision
                    return false
                }
                left -= 1
                let start = bytes.count
                let wanted: Range<Int>?
                do throws(WireError) {
                    wanted = try Self.appendEvent(row, value, matching: keys, to: &bytes)
                } catch {
                    throw .malformedRow(bucket: "key", key: row.encoded, reason: "\(error)")
                }
                guard let key = wanted else { return true }
                let end = bytes.count
                if !withPrevious.isEmpty, withPrevious.contains(bytes[key]), !Self.createsAgain(row, value) {
                    // Copy the key. An `ArraySlice` would share the storage of `bytes`, so the append would copy the
                    // whole buffer.
                    try appendPrevious(of: Array(bytes[key]), before: row.revision.main, to: &bytes)
                }
                left -= (bytes.count - start) >> 10
                assert(events.last.map { $0.revision <= row.revision.main } ?? true, "an event after \(row.revision)")
                events.append(
                    EventBatch.Event(
                        revision: row.revision.main, isDeletion: row.isTombstone, key: key, fields: start..<end,
                        previousEnd: bytes.count))
                return true
            }
        } catch {
            throw .backend(error)
        }
        guard let stopped else {
            batch.last = max(batch.last, currentRevision)
            batch.next = Revision(main: batch.last + 1)
            return true
        }
        precondition(batch.next < stopped, "a slice of events without rows, at \(stopped)")
        batch.next = stopped
        batch.last = max(batch.last, stopped.main - 1)
        return stopped.sub == 0
    }

    /// Appends the fields `type` and `kv` of an event, if its key is in `keys`.
    /// - Returns: the range of the key in `out`; nil if it is not in `keys`.
    private static func appendEvent(
        _ row: RowKey, _ value: Span<UInt8>, matching keys: KeyRangeSet?, to out: inout [UInt8]
    ) throws(WireError) -> Range<Int>? {
        var key = try StoredKeyValue.keyRange(in: value)
        if let keys, !keys.contains(value.bytes.extracting(key)) { return nil }
        if row.isTombstone {
            let deleted = StoredKeyValue(createRevision: 0, modRevision: row.revision.main, version: 0, lease: 0)
            Wire.appendVarintField(1, 1, to: &out)
            Wire.appendBytesHeader(2, count: deleted.encodedSize(keyCount: key.count, valueCount: 0), to: &out)
            let start = out.count
            deleted.append(key: value.bytes.extracting(key).array[...], value: [], to: &out)
            // The key is the first field.
            let offset = start + Wire.bytesFieldSize(1, key.count) - key.count
            assert(offset + key.count <= out.count, "the key ends after the event")
            return offset..<offset + key.count
        }
        Wire.appendBytesHeader(2, count: value.count, to: &out)
        key = key.lowerBound + out.count..<key.upperBound + out.count
        out.append(copying: value.bytes)
        return key
    }

    /// Whether the row is a put that creates its key after an earlier change in the same transaction. A transaction may
    /// delete all keys from some key on and then put one of them; that key is new, and has no previous value.
    private static func createsAgain(_ row: RowKey, _ value: Span<UInt8>) -> Bool {
        row.revision.sub > 0 && !row.isTombstone
            && (try? StoredKeyValue(decoding: value))?.createRevision == row.revision.main
    }

    /// Appends field `prev_kv` with a key's value before a revision, if the key existed and that revision is not
    /// compacted. A value in a damaged page is left out like a compacted one, so that the watches go on.
    private func appendPrevious(
        of key: [UInt8], before revision: Int64, to out: inout [UInt8]
    ) throws(BackendError) {
        guard revision - 1 >= compactRevision,
            let previous = index.newest(of: key.span.bytes, through: revision - 1), !previous.isTombstone
        else { return }
        assert(previous.revision.main < revision, "\(previous.revision) is not before \(revision)")
        let isFound: Bool
        do { isFound = try backend.appendRow(previous.revision, field: 3, to: &out) } catch {
            guard case .damaged = error else { throw error }
            return
        }
        guard isFound else { throw .missingRow(previous.revision) }
    }
}
