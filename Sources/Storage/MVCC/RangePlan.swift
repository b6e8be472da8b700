internal import Base
internal import MartletBackend
public import MartletEtcdProto

/// A read whose index look-ups are done, and that lacks only the rows in the backend's file. Any thread can complete it
/// with ``read(limit:)``, so that page faults, copies and encoding do not delay the store's thread. It produces the
/// response to a range or to a transaction of ranges, or one part of a streamed or long response.
public final class RangePlan: Sendable {
    private let version: StoredVersion
    private let header: ResponseHeader
    /// The index entries of the results, with one element for each range in the response.
    private let sections: [PlannedResults]
    /// The position at which this read begins. If ``read(limit:)`` returns nil, the store repeats the read from there
    /// on its own thread.
    public let beginning: RangeCursor
    /// A token by which the member counts the `RangePlan` objects that are alive. A separate token, in ``beginning``,
    /// keeps compactions from removing the response's rows.
    public let pin: RevisionPin

    fileprivate init(
        _ sections: [PlannedResults], from cursor: RangeCursor, _ header: ResponseHeader, _ version: StoredVersion
    ) {
        self.sections = sections
        beginning = cursor
        self.header = header
        self.version = version
        pin = RevisionPin(cursor.revision)
    }

    /// Whether this read is a transaction with few rows, at most half of `KeyValueStore.readSlice`. Waking another
    /// thread for it would cost more than reading the rows.
    public var isBrief: Bool {
        beginning.range == nil && sections.reduce(0) { $0 + $1.work } <= KeyValueStore.readSlice / 2
    }

    /// Reads the rows from the file. Returns the encoded response, or a part of it, and a cursor for any remainder. May
    /// block.
    /// - Parameter limit: the most bytes of results to return. The remaining results continue in parts.
    /// - Returns: nil if a part's first row exceeds `limit`, or if a row cannot be read. The store must then repeat the
    ///   read on its own thread, where any damage is reported.
    public func read(limit: Int) -> (bytes: [UInt8], next: RangeCursor?)? {
        var rows = StoredRows(in: version)
        var capacity = limit
        var out: [UInt8] = []
        do {
            let sizes: [Int] = try sections.map { try $0.measure(&rows, capacity: &capacity) }
            let next: RangeCursor? =
                beginning.isBeginning
                ? try appendBeginning(rows, sizes, limit: limit, to: &out)
                : try appendPart(rows, sizes[0], limit: limit, to: &out)
            try rows.confirm()
            return (out, next)
        } catch {
            return nil
        }
    }

    private func appendPart(_ rows: StoredRows, _ size: Int, limit: Int, to out: inout [UInt8]) throws -> RangeCursor? {
        let section = sections[0]
        let margin = header.fieldSize + 32
        out.reserveCapacity(min(size, limit) + margin)
        return try beginning.appendPart(header: header, partSize: .max, into: &out) { (next, out) throws(StoreError) in
            var row: Int = 0
            guard let cut = section.append(rows, from: &row, limit: limit - section.tail.count, to: &out) else {
                return next = section.isLast ? .init(part: next.part + 1) : .init(part: next.part, walk: section.end)
            }
            guard cut.admitted > section.start.admitted else { throw .rejected(.responseTooLarge(limit)) }
            next.walk = cut
        }
    }

    /// Appends the whole response if it fits in `limit`. Otherwise appends its first results, and returns the cursor
    /// for the rest.
    private func appendBeginning(_ rows: StoredRows, _ sizes: [Int], limit: Int, to out: inout [UInt8]) throws
        -> RangeCursor?
    {
        var response: ResponseParts = beginning.response
        // In a transaction, `response.parts` has one extra element at its start for the `TxnResponse` itself. Only that
        // element gets the full header.
        let first: Int = response.parts.count - sections.count
        let inner: ResponseHeader = first == 0 ? header : ResponseHeader(revision: header.revision)
        if first > 0 { response.endPart(at: 0, nil) }
        for size in sizes { response.endPart(at: (response.ends.last ?? 0) + inner.fieldSize + size, nil) }
        let total: Int = try response.measure(header)
        let tails: Int = sections.reduce(0) { $0 + $1.tail.count }
        out.reserveCapacity(min(total, limit))
        if first > 0 { response.appendBeginning(of: 0, header, to: &out) }
        var row: Int = 0
        for (number, section) in sections.enumerated() {
            response.appendBeginning(of: first + number, header, to: &out)
            inner.append(to: &out)
            guard var cut = section.append(rows, from: &row, limit: total <= limit ? limit : limit - tails, to: &out)
            else { continue }
            cut.rowBytes = sizes[number] / section.end.admitted
            return RangeCursor(
                beginning.request, header, response, at: .init(part: first + number, walk: cut), partBytes: out.count,
                left: total - out.count, pin: beginning.pin)
        }
        precondition(out.count == total, "a response of \(total) bytes has got \(out.count)")
        return nil
    }
}

extension RangeCommand {
    /// Whether the results are unfiltered and in key order, so that another thread can build them from index entries.
    /// The sort target `value` is excluded, because its keys-only results include leases, which the index lacks.
    fileprivate var isInKeyOrder: Bool { !hasFilter && !needsSort && sortTarget != .value }

    fileprivate func mayReturn(_ rows: Int) -> Bool { !rangeEnd.isEmpty && !countOnly && resultLimit >= rows }
}

extension KeyValueStore {
    /// Does the index look-ups for a range, and returns a read that any thread can complete from the backend's file.
    /// - Parameter rows: the fewest rows in the file for which another thread is worth using.
    /// - Returns: nil if the range has fewer rows, `budget` does not suffice, the range is sorted or filtered, or the
    ///   request must be refused.
    public func planRange(
        _ command: RangeCommand, in request: [UInt8], header: ResponseHeader, rows: Int, _ budget: inout ReadBudget
    ) -> RangePlan? {
        guard command.isInKeyOrder, command.mayReturn(rows), let revision = try? resolve(command.revision) else {
            return nil
        }
        var header: ResponseHeader = header
        header.revision = currentRevision
        let beginning: RangeCursor = RangeCursor(
            request, header, command, from: RangeWalk(command, at: revision), pin: RevisionPin(revision.main))
        guard let plan = plan(beginning, rows: rows, &budget) else { return nil }
        counters.ranges += 1
        return plan
    }

    /// Does the index look-ups for a read-only transaction of ranges, and returns a read that any thread can complete.
    /// Returns nil in the same cases as `planRange`, and also if the transaction compares a range of keys.
    public func planTxn(
        _ command: TxnCommand, in request: [UInt8], header: ResponseHeader, rows: Int, _ budget: inout ReadBudget
    ) -> RangePlan? {
        var mayBeLarge: Bool = false
        for operation in command.operations {
            guard case .range(let range) = operation, range.isInKeyOrder else { return nil }
            if range.mayReturn(rows) { mayBeLarge = true }
        }
        guard mayBeLarge, command.isReadOnly, command.compares.allSatisfy(\.rangeEnd.isEmpty) else { return nil }
        let before: StoreCounters = counters
        var header: ResponseHeader = header
        header.revision = currentRevision
        if let response = try? readOnlyResponse(command, in: request, at: currentRevision, nil),
            case let oldest = response.parts.compactMap(\.walkedRange?.sees.main).min() ?? currentRevision,
            case let beginning = RangeCursor(request, header, response, at: .init(), pin: RevisionPin(oldest)),
            let plan = plan(beginning, rows: rows, &budget)
        {
            if command.operations.count > 1 { counters.txns += 1 }
            return plan
        }
        counters = before
        return nil
    }

    private func plan(_ beginning: RangeCursor, rows: Int, _ budget: inout ReadBudget) -> RangePlan? {
        var sections: [PlannedResults] = []
        var capacity = budget.partSize
        for case .range(let command, let sees, _) in beginning.response.parts {
            let walk: RangeWalk = RangeWalk(command, at: sees)
            guard
                let section = try? planResults(command, in: beginning.request, from: walk, capacity: capacity, &budget),
                // The result for a single key is stored in `tail`, which cannot be sent in parts and so must fit in
                // `capacity`.
                section.isLast, section.tail.count <= max(capacity, 0) || !command.rangeEnd.isEmpty
            else { return nil }
            capacity -= section.heldBytes + section.tail.count
            sections.append(section)
        }
        // For a transaction, count all results and not only the rows in the file. A `RangePlan` pays off even for a
        // short one: it then wakes no thread, and saves copying the results into the `TxnResponse`.
        let isTxn: Bool = beginning.range == nil
        guard !sections.isEmpty, sections.reduce(0, { $0 + (isTxn ? $1.end.admitted : $1.work) }) >= rows else {
            return nil
        }
        return RangePlan(sections, from: beginning, beginning.header, backend.committedVersion)
    }

    /// Does the index look-ups for the next part of a streamed or long response, and returns a read that any thread can
    /// complete. It is an alternative to ``appendPart(from:isHeld:header:_:into:)``.
    /// - Returns: nil for a first part, whose rows may have any size, for sorted or filtered results, or if the request
    ///   must be refused.
    public func planPart(
        from cursor: RangeCursor, isHeld: Bool, header: ResponseHeader, _ budget: inout ReadBudget
    ) -> RangePlan? {
        guard let (command, walk) = cursor.range, walk.rowBytes > 0, command.isInKeyOrder,
            isHeld || (try? resolve(cursor.revision)) != nil, case let bytes = budget.partBytes,
            let section = try? planResults(
                command, in: cursor.request, from: walk, most: bytes / walk.rowBytes + 1, capacity: bytes, &budget)
        else { return nil }
        var unplanned: ResponseParts.Position = cursor.position
        unplanned.walk?.rowBytes = 0
        let beginning: RangeCursor = cursor.moved(to: unplanned, partBytes: cursor.partBytes, left: cursor.left)
        return RangePlan([section], from: beginning, header, backend.committedVersion)
    }

    /// Restarts a read that a `RangePlan` could not complete. The store performs the returned `ReadRun` in short steps
    /// on its own thread.
    /// - Parameter isHeld: whether the caller has kept compactions from removing the rows that the response needs.
    public func beginRange(at cursor: RangeCursor, isHeld: Bool) throws(StoreError) -> ReadRun {
        precondition(cursor.isBeginning, "a part of the response has been sent")
        if !isHeld { _ = try resolve(cursor.revision) }
        return ReadRun(cursor.request, cursor.header, keeping: cursor.revision, cursor.response)
    }
}
