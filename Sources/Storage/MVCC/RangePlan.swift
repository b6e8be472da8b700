internal import Base
internal import MartletBackend
public import MartletEtcdProto

/// A page, or a part of a stream or of a long range, without the rows that are in the backend's file. Any thread can
/// complete it from the version of the file that it holds, so that page faults and copies delay nothing else.
public final class RangePlan: Sendable {
    /// A row, and where it belongs in `rest`.
    struct Gap {
        let row: Revision
        let offset: Int
    }

    /// After this many rows their size predicts that of the response.
    private static let sampledRows: Int = 16
    /// A part is planned by the size of the rows before it, which may have been far smaller.
    private static let longestPart: Int = 2 << 20

    private let version: StoredVersion
    private let header: ResponseHeader
    /// The rows that have not reached the file, and the fields after the results.
    private let rest: [UInt8]
    fileprivate let gaps: [Gap]
    private let end: RangeWalk
    fileprivate let isLast: Bool
    /// Where the store reads the same itself, if ``read(limit:)`` gives nothing.
    public let beginning: RangeCursor
    /// Delays compactions while the plan exists, and lets the member count its plans.
    public let pin: RevisionPin

    /// Finds the next results in the index. Nil if a row cannot be read.
    fileprivate init?(
        from cursor: RangeCursor, in store: KeyValueStore, header: ResponseHeader, _ budget: inout ReadBudget
    ) {
        var (walk, unplanned, rest): (RangeWalk, RangeWalk, [UInt8]) = (cursor.walk, cursor.walk, [])
        (walk.gaps, unplanned.rowBytes) = ([], 0)
        guard let isLast = try? store.appendNext(&walk, cursor.command, in: cursor.request, &budget, into: &rest) else {
            return nil
        }
        gaps = walk.gaps.take() ?? []
        (version, self.header, self.rest, end, self.isLast) = (
            store.backend.committedVersion, header, rest, walk, isLast
        )
        beginning = RangeCursor(
            cursor.request, cursor.command, begun: cursor.begun, unplanned, left: cursor.left, pin: cursor.pin)
        // A long range's own pin outlives the plans of its parts.
        pin = (cursor.isBeginning ? cursor.pin : nil) ?? RevisionPin(walk.revision.main)
    }

    /// The encoded response or part, and what follows it. May block.
    /// - Returns: nil if it has, or seems to get, more than `limit` bytes, or if a row cannot be read. The store sends
    ///   a long response in parts, and reports damage.
    public func read(limit: Int) -> (bytes: [UInt8], next: RangeCursor?)? {
        var (out, isFilled): ([UInt8], Bool) = ([], false)
        do {
            let next: RangeCursor? = try beginning.appendPart(header: header, into: &out) { walk, out in
                (walk, isFilled) = (
                    end, fill(&out, limit: beginning.isBeginning ? limit : min(limit, Self.longestPart))
                )
                return isLast
            }
            return isFilled ? (out, next) : nil
        } catch {
            return nil
        }
    }

    private func fill(_ out: inout [UInt8], limit: Int) -> Bool {
        var copied: Int = 0
        for (number, gap) in gaps.enumerated() {
            if number == Self.sampledRows, beginning.isBeginning {
                let expected: Int = rest.count + (out.count - copied) / number * gaps.count
                guard expected <= limit else { return false }
                out.reserveCapacity(expected + expected / 8)
            }
            if copied < gap.offset { out.append(contentsOf: rest[copied..<gap.offset]) }
            copied = gap.offset
            guard (try? version.appendRow(gap.row, field: 2, to: &out)) == true, out.count <= limit else {
                return false
            }
        }
        out.append(contentsOf: rest[copied...])
        return out.count <= limit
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
        let beginning: RangeCursor = RangeCursor(
            request, command, begun: currentRevision, RangeWalk(command, at: revision), pin: RevisionPin(revision.main))
        guard
            budget.allowsVisits(command.resultLimit)
                || budget.allowsVisits(fewestResults(of: beginning.walk, command, in: request)),
            let plan = RangePlan(from: beginning, in: self, header: header, &budget), plan.isLast,
            plan.gaps.count >= rows
        else { return nil }
        counters.ranges += 1
        return plan
    }

    /// Plans what ``appendPart(from:isHeld:header:_:into:)`` reads.
    /// - Returns: nil for a first part, whose rows may have any size, without values, or if it is to be refused.
    public func planPart(
        from cursor: RangeCursor, isHeld: Bool, header: ResponseHeader, _ budget: inout ReadBudget
    ) -> RangePlan? {
        guard cursor.walk.rowBytes > 0, !cursor.command.keysOnly,
            isHeld || (try? resolve(cursor.walk.revision.main)) != nil
        else { return nil }
        return RangePlan(from: cursor, in: self, header: header, &budget)
    }

    /// Begins the read of a plan anew, in slices.
    /// - Parameter isHeld: whether the required history was kept, regardless of later compactions.
    public func beginRange(at cursor: RangeCursor, isHeld: Bool, header: ResponseHeader) throws(StoreError) -> ReadRun {
        precondition(cursor.isBeginning, "a part of the response has been sent")
        if !isHeld { _ = try resolve(cursor.walk.revision.main) }
        var header: ResponseHeader = header
        header.revision = cursor.begun
        var response: [UInt8] = []
        header.append(to: &response)
        return ReadRun(
            cursor.request, header, cursor.command, cursor.walk, keeping: cursor.walk.revision.main, response: response)
    }
}
