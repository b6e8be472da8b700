internal import Base
package import MartletEtcdProto

/// Converts messages from protobuf's binary form to JSON, without intermediate objects, and piece by piece, so that a
/// large message is not in memory twice.
///
/// The output is like etcd's: names as they are defined, 64-bit integers as strings, bytes in standard Base64, enums by
/// name, and no fields that have their default value. The elements of a repeated field must be adjacent in the input,
/// which is how all encoders of etcd's messages write them.
///
/// ```swift
/// var printer = MessagePrinter(catalog)
/// printer.begin(type, message.indices, to: &json)
/// while try !printer.write(message.span, to: &json, limit: 65536) { /* take `json` away */ }
/// ```
package struct MessagePrinter: Sendable {
    /// The printer's state for one message, or nested message, that is being written.
    private struct Frame {
        var type: MessageCatalog.MessageType
        var cursor: WireCursor
        /// The index of the field that was written last.
        var position: Int?
        /// One bit for the index of each field that has been written.
        var written: UInt64 = 0
        /// Whether the field written last is a JSON array that has not been closed yet.
        var isInList = false
    }

    private let catalog: MessageCatalog
    /// The messages being written, the outermost first.
    private var frames: [Frame] = []

    package init(_ catalog: MessageCatalog) { self.catalog = catalog }

    /// Starts printing a new message.
    /// - Parameter range: the message's position in the bytes passed to ``write(_:to:limit:)``. If the message is
    ///   passed in several pieces, the range may extend beyond the first piece. Each piece must end between two fields,
    ///   which may be fields of a nested message. See ``leavePiece(of:)``.
    package mutating func begin(_ type: MessageCatalog.MessageType, _ range: Range<Int>, to out: inout [UInt8]) {
        frames.removeAll(keepingCapacity: true)
        beginMessage(type, range, to: &out)
    }

    /// Appends the next part of the message to `out`.
    /// - Parameter limit: the size of `out` at which the call returns; the value that exceeds it is written whole.
    /// - Returns: whether the message is complete.
    package mutating func write(
        _ bytes: Span<UInt8>, to out: inout [UInt8], limit: Int = .max
    ) throws(WireError) -> Bool {
        while let last = frames.indices.last {
            guard out.count < limit, !needsPiece(behind: bytes.count) else { return false }
            if let (number, value) = try frames[last].cursor.next(in: bytes) {
                try printField(number, value, bytes, to: &out)
            } else {
                if frames[last].isInList { out.append(UInt8(ascii: "]")) }
                out.append(UInt8(ascii: "}"))
                frames.removeLast()
            }
        }
        return true
    }

    /// Moves on to the next piece of a message, if all of the current piece has been written.
    /// - Parameter count: the size in bytes of the current piece.
    /// - Returns: whether the printer has moved on.
    package mutating func leavePiece(of count: Int) -> Bool {
        guard needsPiece(behind: count) else { return false }
        for frame in frames.indices {
            frames[frame].cursor = WireCursor(frames[frame].cursor.offset - count..<frames[frame].cursor.end - count)
        }
        return true
    }

    private func needsPiece(behind count: Int) -> Bool {
        guard let last = frames.indices.last else { return false }
        return frames[last].cursor.offset == count && frames[last].cursor.end > count
    }

    private mutating func beginMessage(
        _ type: MessageCatalog.MessageType, _ range: Range<Int>, to out: inout [UInt8]
    ) {
        out.append(UInt8(ascii: "{"))
        frames.append(Frame(type: type, cursor: WireCursor(range)))
    }

    private mutating func printField(
        _ number: Int, _ value: WireValue, _ bytes: Span<UInt8>, to out: inout [UInt8]
    ) throws(WireError) {
        let frame = frames.count - 1
        let type = frames[frame].type
        let former = frames[frame].position
        // Unknown fields are left out.
        guard let (field, position) = catalog.field(number, of: type, near: former ?? 0) else { return }
        if try isOmitted(field, value) { return }
        if position == former, field.isRepeated {
            out.append(UInt8(ascii: ","))
        } else {
            let bit: UInt64 = 1 << UInt64(position)
            guard frames[frame].written & bit == 0 else { throw .scattered(field: number) }
            frames[frame].written |= bit
            if frames[frame].isInList { out.append(UInt8(ascii: "]")) }
            if former != nil { out.append(UInt8(ascii: ",")) }
            catalog.appendLabel(of: field, to: &out)
            if field.isRepeated { out.append(UInt8(ascii: "[")) }
            frames[frame].isInList = field.isRepeated
            frames[frame].position = position
        }
        try printValue(field, value, bytes, to: &out)
    }

    /// Whether the field has its default value, or is an empty packed list.
    private func isOmitted(_ field: MessageCatalog.Field, _ value: WireValue) throws(WireError) -> Bool {
        if field.isRepeated {
            guard field.isPacked, case .bytes(let range) = value else { return false }
            return range.isEmpty
        }
        switch field.kind {
        case _ where field.isMember: return false
        case .message: return false
        case .string, .bytes: return try value.bytes(field.number).isEmpty
        case .bool, .int32, .int64, .uint32, .uint64, .enumeration: return try value.unsigned(field.number) == 0
        }
    }

    private mutating func printValue(
        _ field: MessageCatalog.Field, _ value: WireValue, _ bytes: Span<UInt8>, to out: inout [UInt8]
    ) throws(WireError) {
        switch field.kind {
        case .message(let type): beginMessage(type, try value.bytes(field.number), to: &out)
        case .bytes:
            out.append(UInt8(ascii: "\""))
            Base64.encode(bytes.extracting(try value.bytes(field.number)), to: &out)
            out.append(UInt8(ascii: "\""))
        case .string: Self.appendQuoted(bytes.extracting(try value.bytes(field.number)), to: &out)
        case .bool, .int32, .int64, .uint32, .uint64, .enumeration:
            guard field.isPacked, case .bytes(let range) = value else {
                return printNumber(field.kind, try value.unsigned(field.number), to: &out)
            }
            var cursor = WireCursor(range)
            while cursor.offset < cursor.end {
                if cursor.offset > range.lowerBound { out.append(UInt8(ascii: ",")) }
                printNumber(field.kind, try cursor.varint(in: bytes), to: &out)
            }
        }
    }

    private func printNumber(_ kind: MessageCatalog.Kind, _ value: UInt64, to out: inout [UInt8]) {
        switch kind {
        case .bool: out.append(contentsOf: (value == 0 ? "false" : "true").utf8)
        case .enumeration(let type):
            catalog.appendValue(Int(Int32(truncatingIfNeeded: value)), of: type, to: &out)
        case .uint32: Self.appendDecimal(UInt64(UInt32(truncatingIfNeeded: value)), to: &out)
        case .int32: Self.appendDecimal(Int64(Int32(truncatingIfNeeded: value)), to: &out)
        case .int64, .uint64:
            // 64-bit integers are quoted, because JavaScript and other parsers lose the last digits of large numbers.
            out.append(UInt8(ascii: "\""))
            if kind == .int64 {
                Self.appendDecimal(Int64(bitPattern: value), to: &out)
            } else {
                Self.appendDecimal(value, to: &out)
            }
            out.append(UInt8(ascii: "\""))
        case .string, .bytes, .message: preconditionFailure("\(kind) is no number")
        }
    }

    private static func appendDecimal(_ value: Int64, to out: inout [UInt8]) {
        if value < 0 { out.append(UInt8(ascii: "-")) }
        appendDecimal(value.magnitude, to: &out)
    }

    private static func appendDecimal(_ value: UInt64, to out: inout [UInt8]) {
        // The largest `UInt64` has 20 decimal digits.
        var digits = InlineArray<20, UInt8>(repeating: 0)
        var first = digits.count
        var rest = value
        repeat {
            first -= 1
            let (quotient, remainder) = rest.quotientAndRemainder(dividingBy: 10)
            digits[first] = UInt8(ascii: "0") + UInt8(remainder)
            rest = quotient
        } while rest > 0
        for index in first..<digits.count { out.append(digits[index]) }
    }

    private static func appendQuoted(_ text: Span<UInt8>, to out: inout [UInt8]) {
        let isPlain = text.indices.allSatisfy { index in
            let byte = text[index]
            return 0x20..<0x7F ~= byte && byte != UInt8(ascii: "\"") && byte != UInt8(ascii: "\\")
        }
        if isPlain {
            out.append(UInt8(ascii: "\""))
            for index in text.indices { out.append(text[index]) }
            out.append(UInt8(ascii: "\""))
        } else {
            var quoted = ""
            JSON.quote(String(decoding: text.indices.map { text[$0] }, as: UTF8.self), to: &quoted)
            out.append(contentsOf: quoted.utf8)
        }
    }
}
