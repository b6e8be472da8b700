internal import MartletEtcdProto

/// Looks up the fields of an encoded protobuf message without allocating. The message may be malformed: a field that
/// cannot be read counts as absent. As in protobuf, the last occurrence of a field wins.
struct WireFields {
    let bytes: [UInt8]
    let range: Range<Int>

    init(_ bytes: [UInt8], _ range: Range<Int>? = nil) {
        self.bytes = bytes
        self.range = range ?? bytes.indices
    }

    /// The contents of a field of type `bytes`, `string` or message.
    subscript(field: Int) -> WireFields {
        var cursor = WireCursor(range)
        var found = 0..<0
        while let contents = next(field, &cursor) { found = contents.range }
        return WireFields(bytes, found)
    }

    func number(_ wanted: Int) -> UInt64 {
        var cursor = WireCursor(range)
        var found: UInt64 = 0
        while let (field, value) = try? cursor.next(in: bytes.span) {
            if field == wanted, case .varint(let number) = value { found = number }
        }
        return found
    }

    /// The revision in a response's header. This relies on the header being the first field, short, and made only of
    /// varints. The cluster and member IDs are skipped: decoding them took an eighth of the time spent on an audit
    /// line.
    var headerRevision: UInt64 {
        guard range.count >= 2, bytes[range.lowerBound] == 0x0A else { return 0 }
        var index: Int = range.lowerBound + 2
        let end: Int = min(index + Int(bytes[index - 1]), range.upperBound)
        while index < end, bytes[index] != 0x18 {
            repeat { index += 1 } while index < end && bytes[index] >= 0x80
            index += 1
        }
        var cursor: WireCursor = WireCursor(min(index + 1, end)..<end)
        return (try? cursor.varint(in: bytes.span)) ?? 0
    }

    /// The next element of a repeated field.
    func next(_ wanted: Int, _ cursor: inout WireCursor) -> WireFields? {
        while let (field, value) = try? cursor.next(in: bytes.span) {
            if field == wanted, case .bytes(let contents) = value { return WireFields(bytes, contents) }
        }
        return nil
    }

    /// The kinds of `RequestOp` and `ResponseOp`, by their field numbers.
    enum Operation: Int {
        case range = 1
        case put, delete, txn
    }

    /// The field that is set in the `oneof` of a `RequestOp` or `ResponseOp`, or nil if none is set.
    var operation: (kind: Operation, message: WireFields)? {
        var cursor: WireCursor = WireCursor(range)
        var found: (kind: Operation, message: WireFields)?
        while let (field, value) = try? cursor.next(in: bytes.span) {
            if let kind = Operation(rawValue: field), case .bytes(let contents) = value {
                found = (kind, WireFields(bytes, contents))
            }
        }
        return found
    }
}
