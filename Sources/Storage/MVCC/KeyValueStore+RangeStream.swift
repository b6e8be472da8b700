internal import Base
internal import MartletEtcdProto

/// The position in a range whose results are sent in parts. It is the complete state between two parts; the store keeps
/// nothing for it.
///
/// The parts are the messages of a streamed range, which does not delay compactions, or pieces of a unary response.
public final class RangeCursor: Sendable {
    /// The bytes that the command's offsets refer to.
    let request: [UInt8]
    let command: RangeCommand
    /// The store's revision when the stream began, which the last message reports.
    let begun: Int64
    let walk: RangeWalk
    /// Remaining bytes of a unary response that has begun; nil otherwise.
    public let left: Int?
    /// Keeps the history that a unary response needs; nil for a streamed range.
    public let pin: RevisionPin?

    /// Whether it stands before a unary response; see ``RangePlan/beginning``.
    public var isBeginning: Bool { left == nil && pin != nil }

    init(
        _ request: [UInt8], _ command: RangeCommand, begun: Int64, _ walk: RangeWalk, left: Int? = nil,
        pin: RevisionPin? = nil
    ) {
        precondition(left == nil || pin != nil, "a unary response needs its history")
        self.request = request
        self.command = command
        self.begun = begun
        self.walk = walk
        self.left = left
        self.pin = pin
    }
}

/// Exists while a read at an old revision is in progress. The owner of the store keeps a weak reference and delays
/// compactions.
public final class RevisionPin: Sendable {
    /// The main revision of the read.
    public let revision: Int64

    init(_ revision: Int64) {
        precondition(revision > 0, "revision \(revision) is held")
        self.revision = revision
    }
}

// `KV.RangeStream`: the results of a range in several messages. Each is read after the client has received the previous
// one.
extension KeyValueStore {
    /// Begins to stream a range as the store is now. O(1).
    /// - Parameter request: a `RangeRequest` for which ``RangeCommand/checkStream()`` holds.
    public func beginStream(_ request: [UInt8]) throws(StoreError) -> RangeCursor {
        let command = try decoding { () throws(WireError) in try RangeCommand(request) }
        let walk = RangeWalk(command, at: try resolve(command.revision))
        precondition(walk.sorter == nil && !command.hasFilter, "a stream in another order than that of the keys")
        counters.ranges += 1
        return RangeCursor(request, command, begun: currentRevision, walk)
    }

    /// Appends the next message of a streamed range, an encoded `RangeStreamResponse`, with as many results as the
    /// budget allows. All show the same revision; the last one has header, `more` and `count`.
    /// - Parameter out: nothing is appended on an error, or when the budget was spent on keys that are no results.
    /// - Returns: the position of the next message; nil after the last one.
    /// - Throws: `compacted` if the stream's revision has been compacted.
    public func appendStreamPart(
        from cursor: RangeCursor, header: ResponseHeader, _ budget: inout ReadBudget, into out: inout [UInt8]
    ) throws(StoreError) -> RangeCursor? {
        _ = try resolve(cursor.walk.revision.main)
        var walk = cursor.walk
        let start = out.count
        do throws(StoreError) {
            // A guess of the length, so that the results seldom have to be moved for the real one.
            Wire.appendBytesHeader(1, count: walk.partBytes, to: &out)
            let guessed: Range<Int> = start..<out.count
            let isLast = try appendPart(&walk, of: cursor, &budget, into: &out)
            var header = header
            header.revision = cursor.begun
            let size = walk.partBytes + (isLast ? header.fieldSize : 0)
            var beginning: [UInt8] = []
            if size > 0 { Wire.appendBytesHeader(1, count: size, to: &beginning) }
            if isLast { header.append(to: &beginning) }
            out.replaceSubrange(guessed, with: beginning)
            return isLast ? nil : RangeCursor(cursor.request, cursor.command, begun: cursor.begun, walk)
        } catch {
            out.removeSubrange(start...)
            throw error
        }
    }

    /// Appends the next piece of a unary response that ``ReadRun/takeRest()`` has returned, as much as the budget
    /// allows.
    /// - Parameters:
    ///   - isHeld: whether the required history was kept, regardless of later compactions.
    ///   - out: nothing is appended on an error, or when the budget was spent on keys that are no results.
    /// - Returns: the position of the next piece; nil after the last one.
    /// - Throws: `compacted` if the response's revision has been compacted and the history is not held.
    public func appendRest(
        from cursor: RangeCursor, isHeld: Bool, _ budget: inout ReadBudget, into out: inout [UInt8]
    ) throws(StoreError) -> RangeCursor? {
        guard let left = cursor.left else { preconditionFailure("a streamed range has no rest") }
        if !isHeld { _ = try resolve(cursor.walk.revision.main) }
        var walk = cursor.walk
        let start = out.count
        do throws(StoreError) {
            let isLast = try appendPart(&walk, of: cursor, &budget, into: &out)
            let rest = left - (out.count - start)
            // The client already knows the size. The store may have been replaced by another member's since, with other
            // rows.
            guard isLast ? rest == 0 : rest > 0 else { throw .rejected(.compacted) }
            return isLast
                ? nil
                : RangeCursor(
                    cursor.request, cursor.command, begun: cursor.begun, walk, left: rest, pin: cursor.pin)
        } catch {
            out.removeSubrange(start...)
            throw error
        }
    }

    /// Allocates once for the first part of a batch: an array that grows by doubling copies each byte twice.
    private func appendPart(
        _ walk: inout RangeWalk, of cursor: RangeCursor, _ budget: inout ReadBudget, into out: inout [UInt8]
    ) throws(StoreError) -> Bool {
        let start: Int = out.count
        if start < walk.partBytes / 2 { out.reserveCapacity(start + walk.partBytes + walk.partBytes / 8) }
        defer { walk.partBytes = out.count - start }
        return try appendNext(&walk, cursor.command, in: cursor.request, &budget, into: &out)
    }
}
