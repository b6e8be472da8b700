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

    /// Appends the part that begins here: a piece of a `RangeResponse`, or a `RangeStreamResponse`. Only a stream's
    /// last message has header, `more` and `count`.
    /// - Parameter results: advances the walk, appends what it finds, and returns whether that was all.
    /// - Returns: the position of the next part; nil after the last one.
    func appendPart(
        header: ResponseHeader, into out: inout [UInt8],
        results: (inout RangeWalk, inout [UInt8]) throws(StoreError) -> Bool
    ) throws(StoreError) -> RangeCursor? {
        var (next, header): (RangeWalk, ResponseHeader) = (walk, header)
        header.revision = begun
        let (start, isStream): (Int, Bool) = (out.count, pin == nil)
        // An array that grows by doubling copies each byte twice.
        if start < walk.partBytes / 2 { out.reserveCapacity(start + walk.partBytes + walk.partBytes / 8) }
        // A guess of the length, so that the results seldom have to be moved for the real one.
        if isStream { Wire.appendBytesHeader(1, count: walk.partBytes, to: &out) }
        if isBeginning { header.append(to: &out) }
        let first: Int = out.count
        do throws(StoreError) {
            let isLast: Bool = try results(&next, &out)
            next.partBytes = out.count - first
            next.rowBytes = next.partBytes / max(1, next.admitted - walk.admitted)
            let rest: Int? = left.map { $0 - next.partBytes }
            // The client already knows the size. The store may have been replaced by another member's since, with other
            // rows.
            if let rest, isLast ? rest != 0 : rest <= 0 { throw .rejected(.compacted) }
            if isStream {
                let size: Int = next.partBytes + (isLast ? header.fieldSize : 0)
                var beginning: [UInt8] = []
                if size > 0 { Wire.appendBytesHeader(1, count: size, to: &beginning) }
                if isLast { header.append(to: &beginning) }
                out.replaceSubrange(start..<first, with: beginning)
            }
            return isLast ? nil : RangeCursor(request, command, begun: begun, next, left: rest, pin: pin)
        } catch {
            out.removeSubrange(start...)
            throw error
        }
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

    /// Appends the next message of a stream, or the next piece of a unary response that ``ReadRun/takeRest()`` has
    /// returned, with as many results as the budget allows.
    /// - Parameters:
    ///   - isHeld: whether the required history was kept, regardless of later compactions.
    ///   - out: nothing is appended on an error, or when the budget was spent on keys that are no results.
    /// - Returns: the position of the next part; nil after the last one.
    /// - Throws: `compacted` if the range's revision has been compacted and the history is not held.
    public func appendPart(
        from cursor: RangeCursor, isHeld: Bool, header: ResponseHeader, _ budget: inout ReadBudget,
        into out: inout [UInt8]
    ) throws(StoreError) -> RangeCursor? {
        precondition(!cursor.isBeginning, "a unary response has to be measured first")
        if !isHeld { _ = try resolve(cursor.walk.revision.main) }
        return try cursor.appendPart(header: header, into: &out) { (walk, out) throws(StoreError) in
            try appendNext(&walk, cursor.command, in: cursor.request, &budget, into: &out)
        }
    }
}
