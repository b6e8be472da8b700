internal import Base
internal import MartletBackend
internal import MartletEtcdProto

/// An immutable copy of the index entries for a range's results, in key order. Any thread can build the response from
/// it. The copy costs only a few references for each index leaf, because leaves are copy-on-write.
struct PlannedResults: Sendable {
    fileprivate enum Source {
        /// Consecutive index records that can be used as they are: each is its key's newest revision, or a tombstone.
        /// Their rows are in the backend's file, or are not needed.
        case records
        /// One result, whose row is in the backend's file at this revision.
        case file(Revision)
        /// One result, whose row is not committed yet. Its bytes are these elements of `pieces`.
        case buffered(Range<Int>)
        /// One result, which is already encoded at these offsets of `prepared`.
        case prepared(Range<Int>)
        /// One result of this many bytes. Only its size is kept, because it does not fit in the first part of the
        /// response.
        case measured(Int)
    }

    fileprivate struct Run {
        let leaf: Int
        let slots: Range<Int>
        let source: Source
    }

    /// The number of rows that are looked up in the file in one batch.
    private static let batch: Int = 256
    /// The number of keys-only results that cost as much work as one row.
    private static let namesPerRow: Int = 16

    fileprivate var leaves: [(keys: KeyBlock, records: [KeyRecord])] = []
    fileprivate var runs: [Run] = []
    /// Results that only the store's thread can read, and that it has therefore encoded in advance.
    fileprivate var prepared: [UInt8] = []
    /// The bytes of the results' rows that are not committed yet, as slices that share the backend's write buffer.
    fileprivate var pieces: [ArraySlice<UInt8>] = []
    /// The encoded size of the results in `prepared` and `pieces`.
    fileprivate(set) var heldBytes: Int = 0
    /// The encoded fields that follow the results: `more` and `count`. For a read of a single key, this also holds the
    /// result.
    fileprivate(set) var tail: [UInt8] = []
    fileprivate let keysOnly: Bool
    fileprivate var plainCount: Int = 0
    let start: RangeWalk
    fileprivate(set) var end: RangeWalk
    fileprivate(set) var isLast: Bool = false

    fileprivate init(_ command: RangeCommand, from walk: RangeWalk) {
        keysOnly = command.keysOnly
        start = walk
        end = walk
    }

    /// The work that is left for the thread that builds the response, measured in rows to read.
    var work: Int { keysOnly ? (plainCount + Self.namesPerRow - 1) / Self.namesPerRow : plainCount }

    /// Looks up the results' rows in the file, and returns the encoded size of the results plus the fields that follow
    /// them. May block.
    /// - Parameter capacity: how many more bytes of rows `rows` may keep. It is reduced by the rows that are kept.
    func measure(_ rows: inout StoredRows, capacity: inout Int) throws(BackendError) -> Int {
        var bytes = tail.count
        var batch: [Revision] = []
        func find() throws(BackendError) {
            let found: Int = try rows.find(batch, field: 2)
            if capacity < 0 { rows.removeLast(batch.count) } else { capacity -= found }
            bytes += found
            batch.removeAll(keepingCapacity: true)
        }
        for run in runs {
            switch run.source {
            case .records where keysOnly:
                let (keys, records) = leaves[run.leaf]
                for slot in run.slots where !records[slot].isTombstone {
                    bytes += Wire.bytesFieldSize(2, records[slot].nameSize(keyCount: keys.range(at: slot).count))
                }
            case .records:
                for record in leaves[run.leaf].records[run.slots] where !record.isTombstone {
                    batch.append(record.modified)
                }
            case .file(let row): batch.append(row)
            case .buffered(let range): bytes += Wire.bytesFieldSize(2, size(of: range))
            case .prepared(let range): bytes += range.count
            case .measured(let count): bytes += count
            }
            if batch.count >= Self.batch { try find() }
        }
        if !batch.isEmpty { try find() }
        return bytes
    }

    /// Appends results as long as `out` stays within `limit`. If all fit, it also appends `more` and `count`.
    /// - Parameter row: the index in `rows` of the next row to append; it is advanced.
    /// - Returns: the state from which to resume at the first result that did not fit; nil if all fit.
    func append(_ rows: StoredRows, from row: inout Int, limit: Int, to out: inout [UInt8]) -> RangeWalk? {
        var sent: Int = 0
        func appendRow() -> Bool {
            guard rows.append(at: row, field: 2, limit: limit, to: &out) else { return false }
            row += 1
            sent += 1
            return true
        }
        for run in runs {
            var stop: Int?
            switch run.source {
            case .records where keysOnly: stop = appendNames(run, limit: limit, &sent, to: &out)
            case .records:
                let records: [KeyRecord] = leaves[run.leaf].records
                stop = run.slots.first { !records[$0].isTombstone && !appendRow() }
            case .file: if !appendRow() { stop = run.slots.lowerBound }
            case .buffered(let range) where Wire.bytesFieldSize(2, size(of: range)) <= limit - out.count:
                Wire.appendBytesHeader(2, count: size(of: range), to: &out)
                for piece in pieces[range] { out.append(copying: piece.span.bytes) }
                sent += 1
            case .prepared(let range) where range.count <= limit - out.count:
                out.append(contentsOf: prepared[range])
                sent += 1
            case .buffered, .prepared, .measured: stop = run.slots.lowerBound
            }
            guard let stop else { continue }
            var walk: RangeWalk = start
            walk.next = Array(leaves[run.leaf].keys.key(at: stop))
            walk.count = start.count + sent
            walk.admitted = start.admitted + sent
            return walk
        }
        out.append(contentsOf: tail)
        return nil
    }

    private func size(of row: Range<Int>) -> Int { row.reduce(0) { $0 + pieces[$1].count } }

    /// Appends the keys of `run`, a span of one index leaf, as keys-only results while `out` stays within `limit`.
    /// - Returns: the position in the leaf of the first key that is left out, or nil if all fit.
    private func appendNames(_ run: Run, limit: Int, _ sent: inout Int, to out: inout [UInt8]) -> Int? {
        let (keys, records) = leaves[run.leaf]
        let bytes: [UInt8] = keys.bytes
        var fields = NumberFields()
        var capacity = limit - out.count
        defer { fields.flush(to: &out) }
        for slot in run.slots where !records[slot].isTombstone {
            let record = records[slot]
            let key = keys.range(at: slot)
            let size: Int = record.nameSize(keyCount: key.count)
            capacity -= Wire.bytesFieldSize(2, size)
            if capacity < 0 { return slot }
            fields.add(tag: 2 << 3 | 2, Int64(size))
            fields.add(tag: 1 << 3 | 2, Int64(key.count))
            fields.flush(to: &out)
            out.append(copying: bytes.span.bytes.extracting(key))
            if record.created != 0 { fields.add(tag: 2 << 3, record.created) }
            fields.add(tag: 3 << 3, record.modifiedMain)
            fields.add(tag: 4 << 3, record.version)
            sent += 1
        }
        return nil
    }
}

/// A small buffer that collects up to five protobuf varint fields and appends them together, because each append to an
/// array checks its ownership and capacity.
private struct NumberFields {
    private var bytes: InlineArray<56, UInt8> = InlineArray(repeating: 0)
    private var count: Int = 0

    @inline(__always) mutating func add(tag: UInt8, _ value: Int64) {
        bytes[count] = tag
        var rest: UInt64 = UInt64(bitPattern: value)
        while rest >= 0x80 {
            count &+= 1
            bytes[count] = UInt8(truncatingIfNeeded: rest) | 0x80
            rest >>= 7
        }
        bytes[count &+ 1] = UInt8(truncatingIfNeeded: rest)
        count &+= 2
    }

    @inline(__always) mutating func flush(to out: inout [UInt8]) {
        out.append(copying: bytes.span.bytes.extracting(0..<count))
        count = 0
    }
}

extension KeyRecord {
    /// Returns the encoded size of the record's `KeyValue` without value and lease.
    @inline(__always) fileprivate func nameSize(keyCount: Int) -> Int {
        let numbers: Int = Wire.varintSize(UInt64(modifiedMain)) + Wire.varintSize(UInt64(version)) + 2
        let creation: Int = created == 0 ? 0 : 1 + Wire.varintSize(UInt64(bitPattern: created))
        return Wire.bytesFieldSize(1, keyCount) + creation + numbers
    }
}

extension KeyValueStore {
    /// Collects the index entries for the next results of a range, so that another thread can read their rows. It stops
    /// when `budget` is spent. The range must be neither sorted nor filtered.
    /// - Parameters:
    ///   - most: the maximum number of results.
    ///   - capacity: the bytes of uncommitted rows that the result may hold. Of further such rows it keeps only the
    ///     size.
    func planResults(
        _ command: RangeCommand, in request: [UInt8], from walk: RangeWalk, most: Int = .max, capacity: Int,
        _ budget: inout ReadBudget
    ) throws(StoreError) -> PlannedResults {
        var plan: PlannedResults = PlannedResults(command, from: walk)
        var hasEnded: Bool = true
        let limit: Int = walk.resultCount(of: command) ?? command.resultLimit
        if !command.rangeEnd.isEmpty, !walk.onlyCounts, walk.admitted < limit {
            let start: [UInt8] = walk.next ?? Array(request[command.key])
            var left: Int = min(most, limit - walk.admitted)
            let wanted: Int = left
            try index.forEachRun(from: start.span.bytes, to: request.span.bytes.extracting(command.rangeEnd)) {
                (leaf, slots) throws(StoreError) -> Bool in
                try add(leaf, slots, to: &plan, command, &left, capacity: capacity, &budget)
                hasEnded = left > 0 && !budget.isSpent
                return hasEnded
            }
            plan.end.count = walk.count + wanted - left
            plan.end.admitted = walk.admitted + wanted - left
            if let last = plan.runs.last {
                plan.end.next = Array(plan.leaves[last.leaf].keys.key(at: last.slots.upperBound - 1)) + [0]
            }
        }
        guard hasEnded || plan.end.admitted >= limit else { return plan }
        var end = plan.end
        var tail: [UInt8] = []
        plan.isLast = try appendNext(&end, command, in: request, &budget, into: &tail)
        plan.end = end
        plan.tail = tail
        return plan
    }

    /// Adds the keys at `slots` of an index leaf to `plan`, until `left` results are found. Afterwards the last element
    /// of `plan.runs` ends just after the last visited key.
    private func add(
        _ leaf: Int, _ slots: Range<Int>, to plan: inout PlannedResults, _ command: RangeCommand, _ left: inout Int,
        capacity: Int, _ budget: inout ReadBudget
    ) throws(StoreError) {
        let records = index.leaves[leaf].records
        let revision = plan.start.revision
        let firstBuffered: Revision = command.keysOnly ? .end(of: .max) : backend.firstBufferedRow ?? .end(of: .max)
        let plainBefore: Int64 = min(revision.main, firstBuffered.main)
        let number: Int = plan.leaves.count
        plan.leaves.append((index.leaves[leaf].keys, records))
        budget.share(keys: slots.count)
        var first = slots.lowerBound
        var slot = slots.lowerBound
        var plain = 0
        var wanted = left
        while slot < slots.upperBound, wanted > 0 {
            let record: KeyRecord = records[slot]
            slot += 1
            if record.modifiedMain < plainBefore {
                if !record.isTombstone {
                    plain += 1
                    wanted -= 1
                }
                continue
            }
            budget.visit()
            let visible: VisibleRevision? = index.visible(record, at: revision)
            if visible != nil { wanted -= 1 }
            if visible.map({ $0.isNewest && $0.modified < firstBuffered }) ?? record.isTombstone {
                if visible != nil { plain += 1 }
                continue
            }
            if first < slot - 1 { plan.runs.append(.init(leaf: number, slots: first..<slot - 1, source: .records)) }
            first = slot
            guard let visible else { continue }
            let source: PlannedResults.Source
            if !command.keysOnly, visible.modified < firstBuffered {
                source = .file(visible.modified)
                plain += 1
            } else {
                source = try prepare(visible.modified, command, capacity: capacity, &budget, into: &plan)
            }
            plan.runs.append(.init(leaf: number, slots: slot - 1..<slot, source: source))
        }
        plan.runs.append(.init(leaf: number, slots: first..<slot, source: .records))
        plan.plainCount += plain
        left = wanted
    }

    private func prepare(
        _ row: Revision, _ command: RangeCommand, capacity: Int, _ budget: inout ReadBudget,
        into plan: inout PlannedResults
    ) throws(StoreError) -> PlannedResults.Source {
        let start = plan.prepared.count
        let firstPiece = plan.pieces.count
        if command.keysOnly {
            try appendKey(row, command, field: 2, to: &plan.prepared)
            budget.read(scratch.count)
        } else if plan.heldBytes > capacity {
            budget.copy(0)
            return .measured(Wire.bytesFieldSize(2, try size(ofRow: row)))
        } else if let size = backend.shareRow(row, to: &plan.pieces) {
            // The row is not copied here, but charge `budget` for a copy anyway. A short response is built on a network
            // event loop, which then makes that copy.
            budget.copy(size)
            plan.heldBytes += Wire.bytesFieldSize(2, size)
            return .buffered(firstPiece..<plan.pieces.count)
        } else {
            try appendRow(row, field: 2, to: &plan.prepared)
            budget.copy(plan.prepared.count - start)
        }
        plan.heldBytes += plan.prepared.count - start
        return .prepared(start..<plan.prepared.count)
    }
}
