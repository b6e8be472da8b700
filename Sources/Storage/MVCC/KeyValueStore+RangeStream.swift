internal import Base
internal import MartletEtcdProto

/// The position in a response that is sent in parts. The cursor holds everything needed to read the next part, and the
/// store keeps no state for it.
///
/// A part is either a message of a streamed range, or a piece of a long unary response that ends between two protobuf
/// fields. A streamed range does not delay compactions.
public final class RangeCursor: Sendable {
    /// The encoded request. The decoded operations refer to their keys by offsets into these bytes.
    let request: [UInt8]
    /// The response's header, with the revision that the store had when the response began.
    let header: ResponseHeader
    /// The list of operations that the response answers. It holds none of their encoded results.
    let response: ResponseParts
    let position: ResponseParts.Position
    /// The size in bytes of the response's previous part, or of an attempt at the next part that was dropped as too
    /// long. The next part may be this large, even if that exceeds the usual limit.
    public let partBytes: Int
    /// Remaining bytes of a unary response that has begun; nil otherwise.
    public let left: Int?
    /// A token that delays compactions while a unary response still needs its revision. It is nil for a streamed range.
    public let pin: RevisionPin?

    /// Whether the cursor is at the start of a unary response whose total size is not known yet; see
    /// ``RangePlan/beginning``.
    public var isBeginning: Bool { left == nil && pin != nil }
    /// The bytes that the cursor keeps in memory for the order of sorted results.
    public var orderBytes: Int { response.orderBytes }

    init(
        _ request: [UInt8], _ header: ResponseHeader, _ response: ResponseParts, at position: ResponseParts.Position,
        partBytes: Int = 0, left: Int? = nil, pin: RevisionPin? = nil
    ) {
        precondition(left == nil || pin != nil, "a unary response needs its history")
        self.request = request
        self.header = header
        self.response = response
        self.position = position
        self.partBytes = partBytes
        self.left = left
        self.pin = pin
    }

    /// Creates a cursor before the first result of a range.
    convenience init(
        _ request: [UInt8], _ header: ResponseHeader, _ command: RangeCommand, from walk: RangeWalk, pin: RevisionPin?
    ) {
        var response: ResponseParts = ResponseParts()
        response.parts = [.range(command, sees: walk.revision, revision: header.revision)]
        self.init(request, header, response, at: ResponseParts.Position(walk: walk), pin: pin)
    }

    /// The range operation that the cursor is in, and how far it has been read. It is nil between two operations of a
    /// transaction, and in an operation that is not a range.
    var range: (command: RangeCommand, walk: RangeWalk)? {
        guard case .range(let command, _, _) = response.parts[position.part], let walk = position.walk else {
            return nil
        }
        return (command, walk)
    }

    /// The start key of the range that the response continues with. It is empty if no range follows.
    package var key: ArraySlice<UInt8> {
        for case .range(let command, _, _) in response.parts[position.part...] { return request[command.key] }
        return []
    }

    /// The oldest main revision that the response reads.
    var revision: Int64 { pin?.revision ?? position.walk?.revision.main ?? header.revision }

    func moved(to position: ResponseParts.Position, partBytes: Int, left: Int?) -> RangeCursor {
        RangeCursor(request, header, response, at: position, partBytes: partBytes, left: left, pin: pin)
    }

    /// Appends the part of the response that begins at this cursor: a piece of a unary response, or a
    /// `RangeStreamResponse`. Only a stream's last message has header, `more` and `count`. That message also has the
    /// last result: Kubernetes stops reading at the message that fills its page, and takes the revision and the count
    /// from there.
    /// - Parameters:
    ///   - header: the header for a stream's last message.
    ///   - partSize: the intended size. A part that is more than twice as long as both this and ``partBytes`` is
    ///     dropped, and the returned cursor records its size for a retry.
    ///   - fields: advances the position, and appends the fields that it passes.
    /// - Returns: the position of the next part; nil after the last one.
    func appendPart(
        header: ResponseHeader, partSize: Int, into out: inout [UInt8],
        fields: (inout ResponseParts.Position, inout [UInt8]) throws(StoreError) -> Void
    ) throws(StoreError) -> RangeCursor? {
        var next = position
        var header = header
        header.revision = self.header.revision
        let start = out.count
        let isStream = pin == nil
        // Reserve the expected size, because an array that grows by doubling copies each byte twice.
        if start < partBytes / 2 { out.reserveCapacity(start + partBytes + partBytes / 8) }
        // Write a guess of the message's length, so that the results seldom have to be moved when the real length
        // replaces it.
        if isStream { Wire.appendBytesHeader(1, count: partBytes, to: &out) }
        let first: Int = out.count
        do throws(StoreError) {
            try fields(&next, &out)
            let bytes = out.count - first
            let isLast = next.part == response.parts.count
            if ReadBudget.overflows(bytes, partSize: max(partSize, partBytes)) {
                out.removeSubrange(start...)
                return moved(to: position, partBytes: bytes, left: left)
            }
            let before: Int = next.part == position.part ? position.walk?.admitted ?? 0 : 0
            if let admitted = next.walk?.admitted { next.walk?.rowBytes = bytes / max(1, admitted - before) }
            let rest: Int? = left.map { $0 - bytes }
            // The client has already been told the response's total size, so fail if the parts do not add up to it.
            // That can happen if a raft snapshot with other rows has replaced the store since.
            if let rest, isLast ? rest != 0 : rest < 0 { throw .rejected(.compacted) }
            if isStream {
                let size: Int = bytes + (isLast ? header.fieldSize : 0)
                var beginning: [UInt8] = []
                if size > 0 { Wire.appendBytesHeader(1, count: size, to: &beginning) }
                if isLast { header.append(to: &beginning) }
                out.replaceSubrange(start..<first, with: beginning)
            }
            return isLast || rest == 0 ? nil : moved(to: next, partBytes: bytes, left: rest)
        } catch {
            out.removeSubrange(start...)
            throw error
        }
    }
}

/// A token that exists while a read at an old revision is in progress. The owner of the store keeps a weak reference to
/// the token, and delays compactions while the token is alive.
public final class RevisionPin: Sendable {
    /// The main revision of the read.
    public let revision: Int64

    init(_ revision: Int64) {
        precondition(revision > 0, "revision \(revision) is held")
        self.revision = revision
    }
}

// These methods serve `KV.RangeStream`, which returns the results of a range in several messages. Each message is read
// after the client has received the previous one.
extension KeyValueStore {
    /// Begins to stream a range as the store is now. O(1).
    /// - Parameter request: a `RangeRequest` for which ``RangeCommand/checkStream()`` holds.
    public func beginStream(_ request: [UInt8]) throws(StoreError) -> RangeCursor {
        let command = try decoding { () throws(WireError) in try RangeCommand(request) }
        let walk: RangeWalk = RangeWalk(streaming: command, at: try resolve(command.revision))
        let cursor: RangeCursor = RangeCursor(
            request, ResponseHeader(revision: currentRevision), command, from: walk, pin: nil)
        precondition(
            cursor.position.walk?.sorter == nil && !command.hasFilter, "a stream in another order than that of the keys"
        )
        counters.ranges += 1
        return cursor
    }

    /// Appends the next message of a streamed range, or the next piece of a long unary response. It reads results until
    /// `budget` is spent or `budget.partSize` is reached.
    /// - Parameters:
    ///   - isHeld: whether the caller has kept compactions from removing the rows that the response needs.
    ///   - out: the buffer for the part. Nothing is appended on an error, when the budget was spent on keys that are
    ///     not results, or when a row needs a larger part: see ``RangeCursor/partBytes``.
    /// - Returns: the position of the next part; nil after the last one.
    /// - Throws: `compacted` if the range's revision has been compacted and `isHeld` is false.
    public func appendPart(
        from cursor: RangeCursor, isHeld: Bool, header: ResponseHeader, _ budget: inout ReadBudget,
        into out: inout [UInt8]
    ) throws(StoreError) -> RangeCursor? {
        precondition(!cursor.isBeginning, "a unary response has to be measured first")
        if !isHeld { _ = try resolve(cursor.revision) }
        let response = cursor.response
        let partSize = budget.partSize
        budget.responseCapacity = partSize
        defer { budget.responseCapacity = .max }
        return try cursor.appendPart(header: header, partSize: partSize, into: &out) { (next, out) throws(StoreError) in
            repeat {
                if next.walk == nil { response.appendBeginning(of: next.part, cursor.header, to: &out) }
                let isComplete: Bool = try appendNext(
                    of: response.parts[next.part], header: next.part == 0 ? cursor.header : nil, &next.walk,
                    order: response.orders[next.part], in: cursor.request, &budget, into: &out)
                guard isComplete else { return }
                next = ResponseParts.Position(part: next.part + 1)
            } while next.part < response.parts.count && !budget.isSpent
        }
    }
}
