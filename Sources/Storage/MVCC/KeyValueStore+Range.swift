internal import Base
internal import MartletBackend
public import MartletEtcdProto

/// The progress of a range read.
struct RangeWalk: Sendable {
    /// When the keys of the range are counted.
    enum Counting: Sendable, Equatable {
        /// The keys are counted as they are visited, and those beyond the limit are counted after the last result.
        case alongside
        /// The keys are counted before the first result, and that count is still in progress. A streamed range needs
        /// the count to recognize its last result, whose message must also have the header, `more` and `count`.
        case ahead
        /// The count before the first result has finished, and found this number of keys.
        case finished(Int)
    }

    /// The newest revision that the read sees.
    let revision: Revision
    /// The number of existing keys found so far, including those beyond the limit.
    var count = 0
    /// The number of visited keys that pass the request's filters.
    var admitted = 0
    /// The next key to visit; nil at the start.
    var next: [UInt8]?
    var hasSeenAll = false
    /// Whether the remaining keys are only counted and not returned, as they are once the limit is reached.
    var onlyCounts = false
    /// Sorts results that are not returned in key order.
    var sorter: ResultSorter?
    /// The total size of the results' rows, if this read only computes the response's size and does not copy the rows.
    /// It is nil during a normal read.
    var measured: Int?
    /// For a response that is sent in parts, the mean size of a result in the previous part. It determines how many
    /// rows of the next part another thread is given to read. With 0, the store reads the next part itself.
    var rowBytes: Int = 0
    var counting: Counting = .alongside

    init(_ command: RangeCommand, at revision: Revision) {
        self.revision = revision
        onlyCounts = command.countOnly
        if command.needsSort, !command.countOnly { sorter = ResultSorter(limit: command.resultLimit) }
    }

    /// Begins a range whose results are sent in several messages.
    init(streaming command: RangeCommand, at revision: Revision) {
        self.init(command, at: revision)
        if !command.countOnly, !command.rangeEnd.isEmpty {
            counting = .ahead
            onlyCounts = true
        }
    }

    /// The number of results that the range will return, or nil unless its keys were counted before the first result.
    func resultCount(of command: RangeCommand) -> Int? {
        guard case .finished(let keys) = counting else { return nil }
        return min(keys, command.resultLimit)
    }
}

extension RangeCommand {
    var resultLimit: Int { limit > 0 ? Int(limit) : .max }

    /// Whether the results must be sorted instead of returned in key order. Without an explicit order, a target other
    /// than the key sorts ascending.
    var needsSort: Bool {
        switch sortOrder {
        case .none: sortTarget != .key
        case .ascending: sortTarget != .key && sortTarget != .unknown
        case .descending: sortTarget != .unknown
        case .unknown: false
        }
    }

    func admits(modified: Int64, created: Int64) -> Bool {
        (maxModRevision == 0 || modified <= maxModRevision) && (minModRevision == 0 || modified >= minModRevision)
            && (maxCreateRevision == 0 || created <= maxCreateRevision)
            && (minCreateRevision == 0 || created >= minCreateRevision)
    }
}

extension KeyValueStore {
    /// The default work that a read does before it pauses, in units of `ReadBudget`: less than a millisecond.
    public static let readSlice = 1000

    /// Executes a range read and appends an encoded `RangeResponse`, without a time limit.
    /// - Parameters:
    ///   - bytes: the request bytes that the command's offsets refer to.
    ///   - header: the response's header, whose revision is filled in here.
    ///   - out: the buffer that the response is appended to. It is unchanged on an error.
    /// - Complexity: O(log n + results), plus O(log n) for every key beyond the limit that was created or deleted after
    ///   the revision of the read; O(keys in the range) with filters or another sort order.
    public func range(
        _ command: RangeCommand, in bytes: [UInt8], header: ResponseHeader, into out: inout [UInt8]
    ) throws(StoreError) {
        var budget = ReadBudget(units: .max)
        let run = try beginRange(command, in: bytes, header: header, &budget, into: &out)
        precondition(run == nil, "a budget without end is spent")
    }

    /// Decodes and executes a `RangeRequest`.
    public func range(_ request: [UInt8], header: ResponseHeader, into out: inout [UInt8]) throws(StoreError) {
        try range(
            try decoding { () throws(WireError) in try RangeCommand(request) }, in: request, header: header, into: &out)
    }

    /// Executes a read like `range`, but pauses when `budget` is spent or the response exceeds `budget.partSize`.
    /// - Returns: nil if the whole response was appended to `out`. Otherwise nothing is appended, and the returned
    ///   `ReadRun` finishes the read.
    public func beginRange(
        _ command: RangeCommand, in request: [UInt8], header: ResponseHeader, _ budget: inout ReadBudget,
        into out: inout [UInt8]
    ) throws(StoreError) -> ReadRun? {
        assert(changes == 0, "a read of its own inside a transaction")
        let revision = try resolve(command.revision)
        counters.ranges += 1
        var header = header
        header.revision = readRevision
        let start = out.count
        do throws(StoreError) {
            header.append(to: &out)
            if command.rangeEnd.isEmpty, !command.hasFilter, !command.countOnly {
                try appendOne(command, request.span.bytes.extracting(command.key), at: revision, &budget, into: &out)
                guard ReadBudget.overflows(out.count - start, partSize: budget.partSize) else { return nil }
                defer { out.removeSubrange(start...) }
                var unsorted: RangeCommand = command
                unsorted.sortOrder = .unknown
                return ReadRun(
                    request, header, unsorted, ended: RangeWalk(unsorted, at: revision), bytes: out.count - start)
            }
            var walk = RangeWalk(command, at: revision)
            budget.responseCapacity = budget.partSize
            defer { budget.responseCapacity = .max }
            let isComplete: Bool = try appendNext(&walk, command, in: request, &budget, into: &out)
            if isComplete, !ReadBudget.overflows(out.count - start, partSize: budget.partSize) { return nil }
            defer { out.removeSubrange(start...) }
            return isComplete
                ? ReadRun(request, header, command, ended: walk, bytes: out.count - start)
                : ReadRun(request, header, command, walk, response: Array(out[start...]))
        } catch {
            out.removeSubrange(start...)
            throw error
        }
    }

    /// Returns the newest revision that a read at `requested` sees. Zero or less requests the current state.
    func resolve(_ requested: Int64) throws(StoreError) -> Revision {
        if requested <= 0 {
            return changes > 0 ? Revision(main: readRevision, sub: changes - 1) : .end(of: currentRevision)
        }
        if requested > readRevision { throw .rejected(.futureRevision) }
        if requested < compactRevision { throw .rejected(.compacted) }
        return .end(of: requested)
    }

    /// Reads a single key, the most common request, without the overhead of a walk over the index.
    private func appendOne(
        _ command: RangeCommand, _ key: RawSpan, at revision: Revision, _ budget: inout ReadBudget,
        into out: inout [UInt8]
    ) throws(StoreError) {
        assert(command.rangeEnd.isEmpty && !command.hasFilter, "a range is read as a single key")
        let (position, found) = index.seek(key)
        guard found, let visible = index.visible(index.leaves[position.leaf].records[position.slot], at: revision)
        else { return }
        let start = out.count
        try appendKeyValue(visible, at: position, command, field: 2, to: &out)
        budget.read(out.count - start)
        appendTail(more: false, count: 1, to: &out)
    }

    func appendTail(more: Bool, count: Int, to out: inout [UInt8]) {
        assert(count >= (more ? 1 : 0), "more results than \(count)")
        if more { Wire.appendVarintField(3, 1, to: &out) }
        if count > 0 { Wire.appendVarintField(4, UInt64(count), to: &out) }
    }

    /// Appends the next results of a range, and after the last one the remaining fields of a `RangeResponse`.
    /// - Returns: whether the response is complete.
    func appendNext(
        _ walk: inout RangeWalk, _ command: RangeCommand, in request: [UInt8], _ budget: inout ReadBudget,
        into out: inout [UInt8]
    ) throws(StoreError) -> Bool {
        if walk.counting != .alongside {
            return try appendNextOfStream(&walk, command, in: request, &budget, into: &out)
        }
        if var sorter = walk.sorter.take() {
            defer { walk.sorter = sorter }
            guard try sortNext(&walk, &sorter, command, in: request, &budget, into: &out) else { return false }
        } else {
            guard try appendNextInKeyOrder(&walk, command, in: request, field: 2, &budget, into: &out) else {
                return false
            }
        }
        assert(walk.admitted <= walk.count, "\(walk.admitted) results from \(walk.count) keys")
        appendTail(more: walk.admitted > command.resultLimit, count: walk.count, to: &out)
        return true
    }

    // MARK: Results in key order

    /// Appends the next results of a streamed range, whose keys are counted before the first result. The call that
    /// appends the last result also appends `more` and `count`, even if `budget` is spent.
    private func appendNextOfStream(
        _ walk: inout RangeWalk, _ command: RangeCommand, in request: [UInt8], _ budget: inout ReadBudget,
        into out: inout [UInt8]
    ) throws(StoreError) -> Bool {
        if walk.counting == .ahead {
            let isFirstSlice: Bool = walk.next == nil
            guard countNext(&walk, command, in: request, &budget) else { return false }
            let keys: Int = walk.count
            walk = RangeWalk(command, at: walk.revision)
            walk.counting = .finished(keys)
            // If the count took several calls, return the first results in the next call. Their rows have not been
            // prefetched yet (see `RowsAhead`).
            guard isFirstSlice else { return false }
        }
        guard case .finished(let keys) = walk.counting else { preconditionFailure("the keys have not been counted") }
        if walk.admitted != walk.resultCount(of: command) {
            guard try appendNextInKeyOrder(&walk, command, in: request, field: 2, &budget, into: &out) else {
                return false
            }
        }
        appendTail(more: keys > command.resultLimit, count: keys, to: &out)
        return true
    }

    /// Appends the next results in key order, each as protobuf field `field`.
    /// - Returns: whether the whole range has been read.
    func appendNextInKeyOrder(
        _ walk: inout RangeWalk, _ command: RangeCommand, in request: [UInt8], field: Int, _ budget: inout ReadBudget,
        into out: inout [UInt8]
    ) throws(StoreError) -> Bool {
        assert(walk.sorter == nil, "sorted results are not in key order")
        let limit = command.resultLimit
        let hasFilter = command.hasFilter
        let lastResult: Int = walk.resultCount(of: command) ?? .max
        var admitted = walk.admitted
        var measured: Int? = walk.measured
        defer {
            walk.admitted = admitted
            walk.measured = measured
        }
        return try visitNext(&walk, command, in: request, &budget) {
            (visible, position, _, budget) throws(StoreError) in
            if hasFilter {
                let (created, _) = try details(of: visible, &budget)
                guard command.admits(modified: visible.modified.main, created: created) else { return true }
            }
            admitted += 1
            // The first key beyond the limit is not returned. It is counted in `admitted` only to set `more`.
            guard admitted <= limit else { return false }
            let start = out.count
            if measured != nil, !command.keysOnly {
                let bytes: Int = try size(ofRow: visible.modified)
                Wire.appendBytesHeader(field, count: bytes, to: &out)
                measured? += bytes
                budget.read(bytes)
                return true
            }
            try appendKeyValue(visible, at: position, command, field: field, to: &out)
            budget.read(out.count - start)
            return admitted < lastResult
        }
    }

    /// Passes the next existing keys of a range to `body`, numbered from 1, until `budget` is spent. After `body`
    /// returns false the remaining keys are only counted, unless they were counted before the first result.
    /// - Returns: whether the whole range has been visited.
    @inline(__always)
    func visitNext(
        _ walk: inout RangeWalk, _ command: RangeCommand, in request: [UInt8], _ budget: inout ReadBudget,
        _ body: (VisibleRevision, KeyIndex.Position, _ ordinal: Int, inout ReadBudget) throws(StoreError) -> Bool
    ) throws(StoreError) -> Bool {
        if walk.onlyCounts { return countNext(&walk, command, in: request, &budget) }
        let revision = walk.revision
        let next = walk.next
        var count = walk.count
        var left = budget
        var last: KeyIndex.Position?
        var goesOn = true
        func visit(from start: RawSpan) throws(StoreError) {
            let end = request.span.bytes.extracting(command.rangeEnd)
            try index.forEachRun(from: start, to: end) { (leaf, slots) throws(StoreError) -> Bool in
                for slot in slots {
                    let position = KeyIndex.Position(leaf: leaf, slot: slot)
                    left.visit()
                    if let visible = index.visible(index.leaves[leaf].records[slot], at: revision) {
                        count += 1
                        goesOn = try body(visible, position, count, &left)
                    }
                    if left.isSpent || !goesOn {
                        last = position
                        return false
                    }
                }
                return true
            }
        }
        if let next {
            assert(!command.rangeEnd.isEmpty, "a read of a single key is continued")
            try visit(from: next.span.bytes)
        } else {
            try visit(from: request.span.bytes.extracting(command.key))
        }
        walk.count = count
        budget = left
        // The read is done if it did not stop early or asked for a single key. Otherwise it resumes just after `last`.
        guard let last, !command.rangeEnd.isEmpty else { return true }
        if !goesOn, case .finished = walk.counting { return true }
        walk.next = Array(index.leaves[last.leaf].keys.key(at: last.slot)) + [0]
        walk.onlyCounts = !goesOn
        return goesOn ? false : countNext(&walk, command, in: request, &budget)
    }

    /// Counts the next keys of a range.
    /// - Returns: whether all keys of the range are counted.
    private func countNext(
        _ walk: inout RangeWalk, _ command: RangeCommand, in request: [UInt8], _ budget: inout ReadBudget
    ) -> Bool {
        assert(walk.onlyCounts, "keys are counted that may be results")
        let start = walk.next ?? Array(request[command.key])
        var count: KeyIndex.Count = KeyIndex.Count(revision: walk.revision, budget: budget)
        index.count(from: start.span.bytes, to: request.span.bytes.extracting(command.rangeEnd), &count)
        walk.count += count.keys
        budget = count.budget
        if let next = count.next { walk.next = next }
        return count.next == nil
    }

    /// A key's create revision and version. For the newest revision they are in the index, otherwise in the row.
    func details(
        of visible: VisibleRevision, _ budget: inout ReadBudget
    ) throws(StoreError) -> (created: Int64, version: Int64) {
        if visible.isNewest { return (visible.created, visible.version) }
        let row = try readRow(visible.modified)
        budget.read(scratch.count)
        return (row.createRevision, row.version)
    }

    /// Appends one result, without its value if only keys are requested.
    private func appendKeyValue(
        _ visible: VisibleRevision, at position: KeyIndex.Position, _ command: RangeCommand, field: Int,
        to out: inout [UInt8]
    ) throws(StoreError) {
        // The row is needed for a value, and also for an older revision, whose metadata the index does not store.
        guard command.keysOnly else { return try appendRow(visible.modified, field: field, to: &out) }
        guard visible.isNewest, command.sortTarget != .value else {
            return try appendKey(visible.modified, command, field: field, to: &out)
        }
        let key = index.leaves[position.leaf].keys.key(at: position.slot)
        let row = StoredKeyValue(
            createRevision: visible.created, modRevision: visible.modified.main, version: visible.version, lease: 0)
        Wire.appendBytesHeader(field, count: row.encodedSize(keyCount: key.count, valueCount: 0), to: &out)
        row.append(key: key, value: [], to: &out)
    }

    /// Appends one result without its value, from its row.
    func appendKey(
        _ revision: Revision, _ command: RangeCommand, field: Int, to out: inout [UInt8]
    ) throws(StoreError) {
        var row = try readRow(revision)
        // etcd takes keys-only results from its index, which has no leases, unless it sorts by value. We omit the lease
        // in the same cases.
        if command.sortTarget != .value { row.lease = 0 }
        let key = scratch[row.key]
        Wire.appendBytesHeader(field, count: row.encodedSize(keyCount: key.count, valueCount: 0), to: &out)
        row.append(key: key, value: [], to: &out)
    }

    // MARK: Rows

    /// Appends the stored row of a revision that the index lists, as protobuf field `field`.
    func appendRow(_ revision: Revision, field: Int, to out: inout [UInt8]) throws(StoreError) {
        do throws(BackendError) {
            guard try backend.appendRow(revision, field: field, to: &out) else { throw .missingRow(revision) }
        } catch {
            throw .backend(error)
        }
    }

    func size(ofRow revision: Revision) throws(StoreError) -> Int {
        do throws(BackendError) {
            guard let bytes = try backend.size(ofRow: revision) else { throw .missingRow(revision) }
            return bytes
        } catch {
            throw .backend(error)
        }
    }

    /// Copies the row of a revision that the index lists into `scratch`, and decodes it. The offsets in the result
    /// refer to `scratch`.
    /// - Parameter forWrite: whether the row is written again or decides what is written. Its page is then verified
    ///   even if that was done recently, because the result of the write would carry a valid checksum.
    func readRow(_ revision: Revision, forWrite: Bool = false) throws(StoreError) -> StoredKeyValue {
        scratch.removeAll(keepingCapacity: true)
        do throws(BackendError) {
            let isFound: Bool =
                try forWrite
                ? backend.appendVerifiedRow(revision, to: &scratch) : backend.appendRow(revision, to: &scratch)
            guard isFound else { throw .missingRow(revision) }
        } catch {
            throw .backend(error)
        }
        do throws(WireError) {
            let bytes = scratch
            let row = try StoredKeyValue(decoding: bytes.span)
            guard row.modRevision == revision.main else { throw WireError.outOfRange(field: 3) }
            return row
        } catch {
            throw .backend(.malformedRow(bucket: "key", key: RowKey(revision).encoded, reason: "\(error)"))
        }
    }

    /// Runs `body` to decode a request, and turns its error into `StoreError.malformed`.
    func decoding<Command>(_ body: () throws(WireError) -> Command) throws(StoreError) -> Command {
        do throws(WireError) {
            return try body()
        } catch {
            throw .malformed(error)
        }
    }
}

extension Revision {
    /// Returns the last possible revision within main revision `main`. A read at the result sees all changes through
    /// `main`.
    static func end(of main: Int64) -> Revision { Revision(main: main, sub: .max) }
}
