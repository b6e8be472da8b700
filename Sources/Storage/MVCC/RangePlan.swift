internal import Base
internal import MartletBackend
public import MartletEtcdProto

/// A page, or a part of a stream or of a long response, without the rows that are in the backend's file. Any thread can
/// complete it from the version of the file that it holds, so that page faults and copies delay nothing else.
public final class RangePlan: Sendable {
    /// A row, and where it belongs in `rest`.
    struct Gap {
        let row: Revision
        let offset: Int
        /// The results up to and with this one.
        let ordinal: Int
    }

    /// After this many rows their size predicts that of the response.
    private static let sampledRows: Int = 16

    private let version: StoredVersion
    private let header: ResponseHeader
    /// The rows that have not reached the file, and the fields after the results.
    private let rest: [UInt8]
    fileprivate let gaps: [Gap]
    private let end: RangeWalk
    fileprivate let isLast: Bool
    /// Where the store reads the same itself, if ``read(limit:)`` gives nothing.
    public let beginning: RangeCursor
    /// Lets the member count its plans. The pin that keeps a response's history is that of ``beginning``.
    public let pin: RevisionPin

    /// Finds the next results in the index. Nil if a row cannot be read.
    fileprivate init?(
        from cursor: RangeCursor, in store: KeyValueStore, header: ResponseHeader, _ budget: inout ReadBudget
    ) {
        guard let (command, start) = cursor.range else { return nil }
        var (walk, rest): (RangeWalk, [UInt8]) = (start, [])
        walk.gaps = []
        guard let isLast = try? store.appendNext(&walk, command, in: cursor.request, &budget, into: &rest) else {
            return nil
        }
        gaps = walk.gaps.take() ?? []
        (version, self.header, self.rest, end, self.isLast) = (
            store.backend.committedVersion, header, rest, walk, isLast
        )
        var unplanned: ResponseParts.Position = cursor.position
        unplanned.walk?.rowBytes = 0
        beginning =
            start.rowBytes == 0 ? cursor : cursor.moved(to: unplanned, partBytes: cursor.partBytes, left: cursor.left)
        pin = RevisionPin(cursor.revision)
    }

    /// The encoded response or part, and what follows it. May block.
    /// - Parameter limit: the most bytes that it returns. A longer response continues in parts.
    /// - Returns: nil if a part has more bytes, because its rows are larger than those before, or if a row cannot be
    ///   read. The store reads such a part itself, and reports damage.
    public func read(limit: Int) -> (bytes: [UInt8], next: RangeCursor?)? {
        if beginning.isBeginning { return try? readBeginning(limit: limit) }
        var out: [UInt8] = []
        do {
            let next: RangeCursor? = try beginning.appendPart(header: header, window: .max, into: &out) {
                (position, out) throws(StoreError) in
                guard try fill(&out, limit: limit).rows == gaps.count else {
                    throw .rejected(.responseTooLarge(limit))
                }
                out.append(contentsOf: rest[(gaps.last?.offset ?? 0)...])
                position = isLast ? .init(part: position.part + 1) : .init(part: position.part, walk: end)
            }
            return out.count <= limit ? (out, next) : nil
        } catch {
            return nil
        }
    }

    /// The whole response if it fits. Otherwise its first rows; the others are measured.
    private func readBeginning(limit: Int) throws -> (bytes: [UInt8], next: RangeCursor?) {
        var out: [UInt8] = []
        beginning.header.append(to: &out)
        let (rows, lastRow): (Int, Int) = try fill(&out, limit: limit)
        let copied: Int = rows == 0 ? 0 : gaps[rows - 1].offset
        var left: Int = rest.count - copied
        if rows == gaps.count, out.count + left <= limit {
            out.append(contentsOf: rest[copied...])
            return (out, nil)
        }
        for gap in gaps[rows...] {
            guard let bytes = try version.size(ofRow: gap.row) else { throw BackendError.missingRow(gap.row) }
            left += Wire.bytesFieldSize(2, bytes)
        }
        guard out.count + left <= ReadRun.responseLimit else { throw EtcdError.responseTooLarge(out.count + left) }
        var position: ResponseParts.Position = beginning.position
        position.walk?.rowBytes = (out.count + left) / end.admitted
        if rows > 0 {
            var field: WireCursor = WireCursor(lastRow..<out.count)
            guard let row = try field.next(in: out.span)?.value.bytes(2) else { preconditionFailure("no row") }
            let key: Range<Int> = try StoredKeyValue(decoding: out.span.extracting(row)).key
            position.walk?.next = Array(out[(row.lowerBound + key.lowerBound)...].prefix(key.count)) + [0]
            position.walk?.count = gaps[rows - 1].ordinal
            position.walk?.admitted = gaps[rows - 1].ordinal
        }
        return (out, beginning.moved(to: position, partBytes: out.count, left: left))
    }

    /// Appends the results up to the last row of the file that stays within `limit`.
    /// - Returns: how many gaps it has filled, and where in `out` the last of their rows begins.
    private func fill(_ out: inout [UInt8], limit: Int) throws(StoreError) -> (rows: Int, lastRow: Int) {
        var (copied, lastRow): (Int, Int) = (0, 0)
        for (number, gap) in gaps.enumerated() {
            if number == Self.sampledRows, beginning.isBeginning {
                let expected: Int = min(limit, rest.count + (out.count - copied) / number * gaps.count)
                out.reserveCapacity(expected + expected / 8)
            }
            let before: Int = out.count
            if copied < gap.offset { out.append(contentsOf: rest[copied..<gap.offset]) }
            let row: Int = out.count
            do throws(BackendError) {
                guard try version.appendRow(gap.row, field: 2, to: &out) else { throw .missingRow(gap.row) }
            } catch {
                throw .backend(error)
            }
            guard out.count <= limit else {
                out.removeSubrange(before...)
                return (number, lastRow)
            }
            (copied, lastRow) = (gap.offset, row)
        }
        return (gaps.count, lastRow)
    }
}

extension KeyValueStore {
    /// Plans the whole response to a range.
    /// - Parameter rows: the fewest rows in the file that are worth a plan.
    /// - Returns: nil if there are fewer, if the budget does not suffice, if the range is sorted or filtered or has no
    ///   values, or if it is to be refused.
    public func planRange(
        _ command: RangeCommand, in request: [UInt8], header: ResponseHeader, rows: Int, _ budget: inout ReadBudget
    ) -> RangePlan? {
        guard !command.rangeEnd.isEmpty, !command.hasFilter, !command.needsSort, !command.keysOnly, !command.countOnly,
            command.resultLimit >= rows, let revision = try? resolve(command.revision)
        else { return nil }
        var header: ResponseHeader = header
        header.revision = currentRevision
        let beginning: RangeCursor = RangeCursor(
            request, header, command, at: revision, pin: RevisionPin(revision.main))
        guard
            budget.allowsVisits(command.resultLimit)
                || budget.allowsVisits(fewestResults(of: RangeWalk(command, at: revision), command, in: request)),
            let plan = RangePlan(from: beginning, in: self, header: header, &budget), plan.isLast,
            plan.gaps.count >= rows
        else { return nil }
        counters.ranges += 1
        return plan
    }

    /// Plans what ``appendPart(from:isHeld:header:_:into:)`` reads.
    /// - Returns: nil for a first part, whose rows may have any size, for sorted results, without values, or if it is
    ///   to be refused.
    public func planPart(
        from cursor: RangeCursor, isHeld: Bool, header: ResponseHeader, _ budget: inout ReadBudget
    ) -> RangePlan? {
        guard let (command, walk) = cursor.range, walk.rowBytes > 0, walk.sorter == nil, !command.keysOnly,
            isHeld || (try? resolve(cursor.revision)) != nil
        else { return nil }
        budget.room = budget.window
        defer { budget.room = .max }
        return RangePlan(from: cursor, in: self, header: header, &budget)
    }

    /// Begins the read of a plan anew, in slices.
    /// - Parameter isHeld: whether the required history was kept, regardless of later compactions.
    public func beginRange(at cursor: RangeCursor, isHeld: Bool) throws(StoreError) -> ReadRun {
        guard cursor.isBeginning, let (command, walk) = cursor.range else {
            preconditionFailure("a part of the response has been sent")
        }
        if !isHeld { _ = try resolve(cursor.revision) }
        var response: [UInt8] = []
        cursor.header.append(to: &response)
        return ReadRun(cursor.request, cursor.header, command, walk, response: response)
    }
}
