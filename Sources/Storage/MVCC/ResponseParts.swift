internal import Base
package import MartletEtcdProto

/// The response to one operation, described by its pending reads.
enum ResponsePart: Sendable {
    /// A `TxnResponse`: the parts of its operations follow, up to `end`.
    case txn(succeeded: Bool, end: Int)
    /// - sees: everything through this revision.
    /// - revision: of the header.
    case range(RangeCommand, sees: Revision, revision: Int64)
    case put(previous: Revision?, revision: Int64)
    case deleteRange(DeleteRangeCommand, count: Int, sees: Revision, revision: Int64)
    /// An operation without a request; as in etcd the response is an empty `ResponseOp`.
    case empty

    /// Its field number in `ResponseOp`.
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

/// The responses of a transaction: first read one after the other, then nested into one message. Both steps can be
/// divided into slices anywhere.
struct ResponseParts: Sendable {
    /// In message order; the first one is the whole response.
    var parts: [ResponsePart] = []
    /// The encoded parts, one after the other; a `TxnResponse` itself takes no bytes.
    var bodies: [UInt8] = []
    /// The end in `bodies` of each part that has been read.
    var ends: [Int] = []
    /// Bytes of each part including nested ones; empty until all have been read.
    private var sizes: [Int] = []
    /// Number of parts already in the message.
    private var joined = 0
    /// Bytes of the next part already in the message.
    private var copied = 0

    /// Maximum number of bytes copied in one step.
    private static let pieceBytes = 64 << 10

    var isRead: Bool { ends.count == parts.count }

    private func body(_ part: Int) -> Range<Int> {
        assert(part < ends.count, "part \(part) has not been read")
        return (part == 0 ? 0 : ends[part - 1])..<ends[part]
    }

    private func next(after part: Int) -> Int {
        if case .txn(_, let end) = parts[part] { end } else { part + 1 }
    }

    /// The size of a part as one of `responses`.
    private func wrappedSize(_ part: Int) -> Int {
        assert(part > 0, "the whole response is in no other one")
        return Wire.bytesFieldSize(3, parts[part].field.map { Wire.bytesFieldSize($0, sizes[part]) } ?? 0)
    }

    /// Computes all sizes. O(parts).
    private mutating func measure(_ header: ResponseHeader) {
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
    }

    /// A nested transaction has an empty header.
    private func header(of part: Int, _ header: ResponseHeader) -> ResponseHeader {
        part == 0 ? header : ResponseHeader(revision: 0)
    }

    /// Appends the next parts of the message to `out`, directly after the previous ones.
    /// - Returns: whether that was all.
    mutating func join(
        _ header: ResponseHeader, _ budget: inout ReadBudget, into out: inout [UInt8]
    ) throws(StoreError) -> Bool {
        if sizes.isEmpty {
            measure(header)
            guard sizes[0] <= ReadRun.responseLimit else { throw .rejected(.responseTooLarge(sizes[0])) }
            let needed = out.count + sizes[0]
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

    private func appendBeginning(of part: Int, _ header: ResponseHeader, to out: inout [UInt8]) {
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
        joined = 0
        copied = 0
    }
}

extension EtcdError {
    /// The text of etcd's gRPC library.
    package static func responseTooLarge(_ bytes: Int) -> EtcdError {
        EtcdError(
            .resourceExhausted, "grpc: trying to send message larger than max (\(bytes) vs. \(ReadRun.responseLimit))")
    }
}
