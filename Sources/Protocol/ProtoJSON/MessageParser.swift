package import Base
internal import MartletEtcdProto

/// Converts messages from JSON to protobuf's binary form, without intermediate objects.
///
/// It follows <https://protobuf.dev/programming-guides/json>: both spellings of a field's name, 64-bit integers as
/// strings or numbers, bytes in either alphabet of Base64, enums by name or number, `null` for a field that is not
/// given. Unknown fields and unknown enum names are ignored. It is an error to give a field twice, or two fields of the
/// same oneof.
///
/// Fields are written in the order of the JSON text, and not at all when they have their default value.
package struct MessageParser {
    private typealias Field = MessageCatalog.Field

    private let catalog: MessageCatalog
    private var cursor = JSONCursor()
    private var out: [UInt8] = []

    /// Converts the first value of a JSON document to protobuf. An empty document stands for a message without fields.
    /// O(bytes), or O(bytes × depth) for nested objects.
    /// - Parameter json: the document. The bytes after its first value are only checked to be UTF-8.
    package static func parse(
        _ json: Span<UInt8>, as type: MessageCatalog.MessageType, in catalog: MessageCatalog
    ) throws(JSONError) -> [UInt8] {
        do { _ = try UTF8Span(validating: json) } catch {
            throw JSONError(offset: error.byteOffsets.lowerBound, reason: "no UTF-8")
        }
        var parser = MessageParser(catalog: catalog)
        if parser.cursor.peek(in: json) == nil { return [] }
        parser.out.reserveCapacity(json.count)
        try parser.readMessage(type, depth: 0, json)
        return parser.out
    }

    private init(catalog: MessageCatalog) { self.catalog = catalog }

    // MARK: Messages

    private mutating func readMessage(
        _ type: MessageCatalog.MessageType, depth: Int, _ json: Span<UInt8>
    ) throws(JSONError) {
        guard depth < JSON.depthLimit else { throw cursor.error("nested more than \(JSON.depthLimit) deep") }
        guard cursor.take(UInt8(ascii: "{"), in: json) else { throw cursor.error("expected an object") }
        var given: UInt64 = 0
        var isFirst = true
        while try cursor.hasNext(before: UInt8(ascii: "}"), &isFirst, in: json) {
            guard let field = field(try cursor.name(in: json), of: type, json) else {
                try cursor.skipValue(in: json, depth: depth + 1)
                continue
            }
            if cursor.take(word: "null", in: json) { continue }
            guard given & field.presence == 0 else { throw cursor.error("\(catalog.name(of: field)) is given twice") }
            given |= field.presence
            if field.isRepeated {
                try readList(field, depth: depth, json)
            } else {
                try readValue(field, depth: depth, json)
            }
        }
    }

    private func field(
        _ name: JSONCursor.Text, of type: MessageCatalog.MessageType, _ json: Span<UInt8>
    ) -> MessageCatalog.Field? {
        guard name.hasEscapes else { return catalog.field(json.extracting(name.range), of: type) }
        let plain = JSONCursor.unescape(name, in: json).utf8
        return catalog.field(plain.span, of: type)
    }

    private mutating func readList(_ field: Field, depth: Int, _ json: Span<UInt8>) throws(JSONError) {
        guard cursor.take(UInt8(ascii: "["), in: json) else { throw cursor.error("expected an array") }
        var isFirst = true
        guard field.isPacked else {
            while try cursor.hasNext(before: UInt8(ascii: "]"), &isFirst, in: json) {
                try readValue(field, depth: depth, json)
            }
            return
        }
        let end = out.count
        let start = beginField(field.number)
        while try cursor.hasNext(before: UInt8(ascii: "]"), &isFirst, in: json) {
            if let value = try readVarint(field.kind, json) { Wire.appendVarint(value, to: &out) }
        }
        if out.count == start { out.removeSubrange(end...) } else { endField(start) }
    }

    private mutating func readValue(_ field: Field, depth: Int, _ json: Span<UInt8>) throws(JSONError) {
        switch field.kind {
        case .message(let type):
            let start = beginField(field.number)
            try readMessage(type, depth: depth + 1, json)
            endField(start)
        case .string, .bytes: try readText(field, json)
        case .bool, .int32, .int64, .uint32, .uint64, .enumeration:
            guard let value = try readVarint(field.kind, json) else { return }
            if value != 0 || field.isMember { Wire.appendVarintField(field.number, value, to: &out) }
        }
    }

    /// Begins a field whose length is not known yet, and leaves one byte for the length.
    /// - Returns: where the content begins, for ``endField(_:)``.
    private mutating func beginField(_ number: Int) -> Int {
        Wire.appendBytesHeader(number, count: 0, to: &out)
        return out.count
    }

    private mutating func endField(_ start: Int) {
        let count = out.count - start
        if count < 0x80 {
            out[start - 1] = UInt8(count)
        } else {
            var size: [UInt8] = []
            Wire.appendVarint(UInt64(count), to: &size)
            out.replaceSubrange(start - 1..<start, with: size)
        }
    }

    // MARK: Text

    private mutating func readText(_ field: Field, _ json: Span<UInt8>) throws(JSONError) {
        let text = try cursor.string(in: json)
        guard text.hasEscapes else { return try appendText(field, json.extracting(text.range)) }
        var (plain, isWhole) = JSONCursor.unescape(text, in: json)
        guard isWhole else { throw cursor.error("half of a surrogate pair") }
        // Drop line breaks, because some programs wrap Base64 into lines.
        if field.kind == .bytes { plain.removeAll { $0 == UInt8(ascii: "\n") || $0 == UInt8(ascii: "\r") } }
        try appendText(field, plain.span)
    }

    private mutating func appendText(_ field: Field, _ text: Span<UInt8>) throws(JSONError) {
        if text.isEmpty && !field.isMember && !field.isRepeated { return }
        guard field.kind == .bytes else {
            Wire.appendBytesHeader(field.number, count: text.count, to: &out)
            for index in text.indices { out.append(text[index]) }
            return
        }
        guard let count = Base64.decodedCount(of: text) else { throw cursor.error("no Base64") }
        Wire.appendBytesHeader(field.number, count: count, to: &out)
        guard Base64.decode(text, to: &out) else { throw cursor.error("no Base64") }
    }

    // MARK: Numbers

    /// Reads a boolean, integer or enum value as a varint. Returns nil for a name that the enum does not define.
    private mutating func readVarint(
        _ kind: MessageCatalog.Kind, _ json: Span<UInt8>
    ) throws(JSONError) -> UInt64? {
        switch kind {
        case .bool:
            if cursor.take(word: "true", in: json) { return 1 }
            guard cursor.take(word: "false", in: json) else { throw cursor.error("expected true or false") }
            return 0
        case .enumeration(let type) where cursor.peek(in: json) == UInt8(ascii: "\""):
            let name = try cursor.string(in: json)
            let plain = JSONCursor.unescape(name, in: json).utf8
            return catalog.value(plain.span, of: type).map { UInt64(bitPattern: Int64($0)) }
        case .int32, .enumeration: return try readInteger(negative: 1 << 31, positive: 1 << 31 - 1, json)
        case .int64: return try readInteger(negative: 1 << 63, positive: 1 << 63 - 1, json)
        case .uint32: return try readInteger(negative: 0, positive: 1 << 32 - 1, json)
        case .uint64: return try readInteger(negative: 0, positive: .max, json)
        case .string, .bytes, .message: preconditionFailure("\(kind) is no number")
        }
    }

    /// Reads an integer that is given as a JSON number, or as a string that contains only a number.
    /// - Parameters:
    ///   - negative: the largest magnitude of a negative number.
    ///   - positive: the largest positive number.
    private mutating func readInteger(
        negative: UInt64, positive: UInt64, _ json: Span<UInt8>
    ) throws(JSONError) -> UInt64 {
        let range: Range<Int>
        if cursor.peek(in: json) == UInt8(ascii: "\"") {
            range = try cursor.string(in: json).range
            var inner = JSONCursor(at: range.lowerBound)
            guard try inner.number(in: json) == range else { throw inner.error("expected an integer") }
        } else {
            range = try cursor.number(in: json)
        }
        let isNegative = json[range.lowerBound] == UInt8(ascii: "-")
        guard let magnitude = Self.magnitude(json.extracting(isNegative ? range.dropFirst() : range)),
            magnitude <= (isNegative ? negative : positive)
        else { throw JSONError(offset: range.lowerBound, reason: "no integer, or out of range") }
        return isNegative ? 0 &- magnitude : magnitude
    }

    /// Parses a JSON number without a sign. It may have a fraction or an exponent. Returns nil if the value is not a
    /// whole number or does not fit 64 bits.
    private static func magnitude(_ number: Span<UInt8>) -> UInt64? {
        var value: UInt64 = 0
        for index in number.indices {
            let digit = number[index] &- UInt8(ascii: "0")
            guard digit < 10 else {
                let text = String(decoding: number.indices.map { number[$0] }, as: UTF8.self)
                return scaled(text)
            }
            let (product, overflows) = value.multipliedReportingOverflow(by: 10)
            let (sum, overflowsToo) = product.addingReportingOverflow(UInt64(digit))
            if overflows || overflowsToo { return nil }
            value = sum
        }
        return value
    }

    /// Returns the exact value of a number with a fraction or an exponent, or nil if it is not a whole number that fits
    /// 64 bits.
    private static func scaled(_ text: String) -> UInt64? {
        let parts = text.lowercased().split(separator: "e")
        let mantissa = parts[0].split(separator: ".")
        var digits = mantissa.joined().drop { $0 == "0" }
        if digits.isEmpty { return 0 }
        guard var shift = parts.count > 1 ? Int32(parts[1]).map(Int.init) : 0 else { return nil }
        shift -= mantissa.count > 1 ? mantissa[1].count : 0
        while digits.last == "0" {
            digits.removeLast()
            shift += 1
        }
        return (0..<20).contains(shift) ? UInt64(digits + String(repeating: "0", count: shift)) : nil
    }
}
