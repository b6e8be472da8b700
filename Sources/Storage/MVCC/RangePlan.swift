internal import Base
internal import MartletBackend
public import MartletEtcdProto

/// The response to a range without the rows that are in the backend's file. Any thread can complete it from the version
/// of the file that it holds, so that page faults and copies delay nothing else.
public final class RangePlan: Sendable {
    /// A row, and where it belongs in `rest`.
    fileprivate struct Gap {
        let row: Revision
        let offset: Int
    }

    /// After this many rows their size predicts that of the response.
    private static let sampledRows: Int = 16

    private let version: StoredVersion
    /// The header, the rows that have not reached the file, and the fields after the results.
    private let rest: [UInt8]
    private let gaps: [Gap]
    /// Where the store begins the same read, if ``read(limit:)`` gives none.
    public let beginning: RangeCursor

    fileprivate init(_ version: StoredVersion, _ rest: [UInt8], _ gaps: [Gap], _ beginning: RangeCursor) {
        self.version = version
        self.rest = rest
        self.gaps = gaps
        self.beginning = beginning
    }

    /// The encoded `RangeResponse`. May block.
    /// - Returns: nil if it has, or seems to get, more than `limit` bytes, or if a row cannot be read. The store sends
    ///   a long response in parts, and reports damage.
    public func read(limit: Int) -> [UInt8]? {
        var out: [UInt8] = []
        var copied: Int = 0
        for (number, gap) in gaps.enumerated() {
            if number == Self.sampledRows {
                let expected: Int = rest.count + (out.count - copied) / number * gaps.count
                guard expected <= limit else { return nil }
                out.reserveCapacity(expected + expected / 8)
            }
            if copied < gap.offset { out.append(contentsOf: rest[copied..<gap.offset]) }
            copied = gap.offset
            guard (try? version.appendRow(gap.row, field: 2, to: &out)) == true, out.count <= limit else { return nil }
        }
        out.append(contentsOf: rest[copied...])
        return out
    }
}

extension KeyValueStore {
    /// Finds the results of a range in the index.
    /// - Parameter rows: the fewest rows in the file that are worth a plan.
    /// - Returns: nil if there are fewer, if the budget does not suffice, if the range is sorted or filtered or has no
    ///   values, or if it is to be refused.
    public func planRange(
        _ command: RangeCommand, in request: [UInt8], header: ResponseHeader, rows: Int, _ budget: inout ReadBudget
    ) -> RangePlan? {
        guard !command.rangeEnd.isEmpty, !command.hasFilter, !command.needsSort, !command.keysOnly, !command.countOnly,
            command.resultLimit >= rows, let revision = try? resolve(command.revision)
        else { return nil }
        let bytes: RawSpan = request.span.bytes
        var count: KeyIndex.Count = KeyIndex.Count(revision: revision, budget: budget)
        index.count(from: bytes.extracting(command.key), to: bytes.extracting(command.rangeEnd), &count)
        budget = count.budget
        let results: Int = min(count.keys, command.resultLimit)
        guard count.next == nil, results >= rows, budget.allowsVisits(results) else { return nil }

        var header: ResponseHeader = header
        header.revision = currentRevision
        var rest: [UInt8] = []
        header.append(to: &rest)
        var gaps: [RangePlan.Gap] = []
        gaps.reserveCapacity(results)
        var missing: Int = results
        let firstBuffered: Revision = backend.firstBufferedRow ?? .end(of: .max)
        index.forEachRun(from: bytes.extracting(command.key), to: bytes.extracting(command.rangeEnd)) { leaf, slots in
            for slot in slots where missing > 0 {
                budget.visit()
                guard let row = index.visible(index.leaves[leaf].records[slot], at: revision)?.modified else {
                    continue
                }
                if row < firstBuffered {
                    gaps.append(RangePlan.Gap(row: row, offset: rest.count))
                } else {
                    let start: Int = rest.count
                    guard !budget.isSpent, (try? appendRow(row, field: 2, to: &rest)) != nil else { return false }
                    budget.read(rest.count - start)
                }
                missing -= 1
            }
            return missing > 0 && !budget.isSpent
        }
        guard missing == 0, gaps.count >= rows else { return nil }
        appendTail(more: count.keys > results, count: count.keys, to: &rest)
        counters.ranges += 1
        let beginning: RangeCursor = RangeCursor(
            request, command, begun: currentRevision, RangeWalk(command, at: revision), pin: RevisionPin(revision.main))
        return RangePlan(backend.committedVersion, rest, gaps, beginning)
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
