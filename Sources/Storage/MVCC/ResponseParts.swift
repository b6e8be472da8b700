internal import Base
package import MartletEtcdProto

/// Describes the response to one operation by what must still be read to encode it.
enum ResponsePart: Sendable {
    /// A `TxnResponse`. The responses to its operations follow it in `ResponseParts.parts`, up to index `end`.
    case txn(succeeded: Bool, end: Int)
    /// A `RangeResponse`. The read sees all changes through `sees`, and its header reports `revision`.
    case range(RangeCommand, sees: Revision, revision: Int64)
    case put(previous: Revision?, revision: Int64)
    case deleteRange(DeleteRangeCommand, count: Int, sees: Revision, revision: Int64)
    /// An operation without a request; as in etcd the response is an empty `ResponseOp`.
    case empty

    /// The key range that must be read for this response, and the revision at which to read it. For a deletion these
    /// are the previous values.
    var walkedRange: (command: RangeCommand, sees: Revision)? {
        switch self {
        case .range(let command, let sees, _): return (command, sees)
        case .deleteRange(let command, let count, let sees, _) where command.returnsPrevious && count > 0:
            var range: RangeCommand = RangeCommand()
            range.key = command.key
            range.rangeEnd = command.rangeEnd
            return (range, sees)
        case .txn, .put, .deleteRange, .empty: return nil
        }
    }

    /// The field number of this kind of response in `ResponseOp`.
    fileprivate var field: Int? {
        switch self {
        case .range: 1
        case .put: 2
        case .deleteRange: 3
        case .txn: 4
        case .empty: nil
        }
    }
}

/// Builds a transaction's response from the responses to its operations, called parts. The parts are first read one
/// after the other, and then nested into one message. Both phases can pause at any point.
struct ResponseParts: Sendable {
    /// A position in a response: the index of an operation, and a point between two protobuf fields of its result.
    struct Position: Sendable {
        var part: Int = 0
        /// How far the operation's range has been read, or nil before the operation has begun.
        var walk: RangeWalk?
    }

    /// The responses to the operations, in message order. The first element stands for the whole response.
    var parts: [ResponsePart] = []
    /// The encoded parts, one after the other; a `TxnResponse` itself takes no bytes.
    var bodies: [UInt8] = []
    /// The end offset in `bodies` of each operation's response that has been read. If only the size of a response was
    /// computed, its offset lies beyond the end of `bodies`.
    var ends: [Int] = []
    /// The sorted results of each range that needs sorting, keyed by its index in `parts` and rewound to the first
    /// result. Reading the range again then needs no second sort.
    private(set) var orders: [Int: RangeWalk] = [:]
    /// The encoded size of each part, including nested parts. The array is empty until all parts have been read.
    private var sizes: [Int] = []
    /// The number of `parts` that `join` has completely copied into the final message.
    private var joined = 0
    /// The bytes of `parts[joined]` that `join` has copied into the final message so far.
    private var copied = 0

    /// Maximum number of bytes copied in one step.
    private static let pieceBytes = 64 << 10

    var isRead: Bool { ends.count == parts.count }

    /// The memory, in bytes, that is kept to remember the order of sorted results.
    var orderBytes: Int {
        orders.values.reduce(0) { $0 + ($1.sorter?.order.count ?? 0) * MemoryLayout<Revision>.stride }
    }

    /// Records that the next operation's response has been read, and that it ends at offset `end` of `bodies`.
    /// - Parameter walk: the final state of the operation's range read, if it had one.
    mutating func endPart(at end: Int, _ walk: consuming RangeWalk?) {
        if walk?.sorter != nil {
            walk?.sorter?.sent = 0
            orders[ends.count] = walk
        }
        ends.append(end)
    }

    private func body(_ part: Int) -> Range<Int> {
        assert(part < ends.count, "part \(part) has not been read")
        return (part == 0 ? 0 : ends[part - 1])..<ends[part]
    }

    private func next(after part: Int) -> Int {
        if case .txn(_, let end) = parts[part] { end } else { part + 1 }
    }

    /// Returns the size of a part when it is wrapped as an element of `TxnResponse.responses`.
    private func wrappedSize(_ part: Int) -> Int {
        assert(part > 0, "the whole response is in no other one")
        return Wire.bytesFieldSize(3, parts[part].field.map { Wire.bytesFieldSize($0, sizes[part]) } ?? 0)
    }

    /// Computes the sizes of all parts, and returns the size of the whole message. O(parts).
    mutating func measure(_ header: ResponseHeader) throws(StoreError) -> Int {
        precondition(isRead, "\(ends.count) of \(parts.count) parts have been read")
        sizes = ends
        for part in parts.indices.reversed() {
            guard case .txn(let succeeded, let end) = parts[part] else {
                sizes[part] = body(part).count
                continue
            }
            sizes[part] = self.header(of: part, header).fieldSize + (succeeded ? 2 : 0)
            var inner = part + 1
            assert(end > part, "transaction \(part) has no end")
            while inner < end {
                sizes[part] += wrappedSize(inner)
                inner = next(after: inner)
            }
        }
        guard sizes[0] <= ReadRun.responseLimit else { throw .rejected(.responseTooLarge(sizes[0])) }
        return sizes[0]
    }

    /// Returns the encoded message up to `position`, as far as `bodies` holds it. All parts must have been measured.
    func message(before position: Position, _ header: ResponseHeader) -> [UInt8] {
        guard case .txn = parts[0] else { return bodies }
        var out: [UInt8] = []
        for part in 0..<(position.walk == nil ? position.part : position.part + 1) {
            appendBeginning(of: part, header, to: &out)
            out.append(contentsOf: bodies[body(part).clamped(to: bodies.indices)])
        }
        return out
    }

    /// Returns the header for the `TxnResponse` at index `part`: `header` for the outermost transaction, and an empty
    /// one for a nested transaction.
    private func header(of part: Int, _ header: ResponseHeader) -> ResponseHeader {
        part == 0 ? header : ResponseHeader(revision: 0)
    }

    /// Appends the next parts of the message to `out`, directly after the previous ones.
    /// - Returns: whether the message is complete.
    mutating func join(
        _ header: ResponseHeader, _ budget: inout ReadBudget, into out: inout [UInt8]
    ) throws(StoreError) -> Bool {
        if sizes.isEmpty {
            let needed = try out.count + measure(header)
            if needed > out.capacity { out.reserveCapacity(max(needed, 2 * out.capacity)) }
        }
        while joined < parts.count {
            if copied == 0 { appendBeginning(of: joined, header, to: &out) }
            let body = body(joined).dropFirst(copied).prefix(Self.pieceBytes)
            out.append(contentsOf: bodies[body])
            copied += body.count
            budget.copy(body.count)
            if copied == self.body(joined).count {
                joined += 1
                copied = 0
            }
            if budget.isSpent, joined < parts.count { return false }
        }
        return true
    }

    /// Appends the tags and lengths that wrap a part, and for a transaction also its header and `succeeded`.
    func appendBeginning(of part: Int, _ header: ResponseHeader, to out: inout [UInt8]) {
        if part > 0 {
            let field = parts[part].field
            Wire.appendBytesHeader(3, count: field.map { Wire.bytesFieldSize($0, sizes[part]) } ?? 0, to: &out)
            if let field { Wire.appendBytesHeader(field, count: sizes[part], to: &out) }
        }
        if case .txn(let succeeded, _) = parts[part] {
            self.header(of: part, header).append(to: &out)
            if succeeded { Wire.appendVarintField(2, 1, to: &out) }
        }
    }

    /// Removes all parts. Keeps the memory unless its capacity exceeds `retained` bytes.
    mutating func removeAll(retaining retained: Int) {
        parts.removeAll(keepingCapacity: parts.capacity * MemoryLayout<ResponsePart>.stride <= retained)
        bodies.removeAll(keepingCapacity: bodies.capacity <= retained)
        ends.removeAll(keepingCapacity: ends.capacity * 8 <= retained)
        sizes.removeAll(keepingCapacity: sizes.capacity * 8 <= retained)
        if !orders.isEmpty { orders = [:] }
        joined = 0
        copied = 0
    }
}

extension KeyValueStore {
    /// Appends the next fields of one operation's response, until `budget` is spent.
    /// - Parameters:
    ///   - header: the response's header if `part` is the whole response; otherwise nil.
    ///   - walk: how far the operation's range has been read; nil at first. It stays nil if the operation returns no
    ///     range of keys.
    ///   - order: the results of an earlier sort of this range, from ``ResponseParts/orders``.
    ///   - isMeasured: whether to add up the rows' sizes in `walk` instead of appending them.
    /// - Returns: whether the operation's response is complete.
    func appendNext(
        of part: ResponsePart, header: ResponseHeader?, _ walk: inout RangeWalk?, order: RangeWalk? = nil,
        isMeasured: Bool = false, in request: [UInt8], _ budget: inout ReadBudget, into out: inout [UInt8]
    ) throws(StoreError) -> Bool {
        switch part {
        case .txn, .empty: return true
        case .range(_, _, let revision), .put(_, let revision), .deleteRange(_, _, _, let revision):
            if walk != nil { break }
            let start: Int = out.count
            var header: ResponseHeader = header ?? ResponseHeader(revision: revision)
            header.revision = revision
            header.append(to: &out)
            if case .deleteRange(_, let count, _, _) = part, count > 0 {
                Wire.appendVarintField(2, UInt64(count), to: &out)
            } else if case .put(let previous, _) = part {
                if let previous { try appendRow(previous, field: 2, to: &out) }
                budget.read(out.count - start)
            }
        }
        guard let (command, sees) = part.walkedRange else { return true }
        var next: RangeWalk = walk.take() ?? order ?? RangeWalk(command, at: sees)
        next.measured = isMeasured ? 0 : nil
        defer { walk = next }
        if case .range = part { return try appendNext(&next, command, in: request, &budget, into: &out) }
        return try appendNextInKeyOrder(&next, command, in: request, field: 3, &budget, into: &out)
    }
}

extension EtcdError {
    /// Returns the error for a response above the size limit, with the text that etcd's gRPC library uses.
    package static func responseTooLarge(_ bytes: Int) -> EtcdError {
        EtcdError(
            .resourceExhausted, "grpc: trying to send message larger than max (\(bytes) vs. \(ReadRun.responseLimit))")
    }
}
