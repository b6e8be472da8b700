/// Reads a JSON document (RFC 8259) token by token. The bytes are passed to each call, so nothing is copied or
/// retained. The cursor does not check that they are UTF-8.
///
/// ```swift
/// var isFirst = true
/// while try cursor.hasNext(before: UInt8(ascii: "}"), &isFirst, in: json) {
///     let name = try cursor.name(in: json)
///     try cursor.skipValue(in: json)
/// }
/// ```
public struct JSONCursor: Sendable {
    /// The characters between the quotes of a string.
    public struct Text: Sendable {
        public let range: Range<Int>
        /// Whether the text has escapes, which ``JSONCursor/unescape(_:in:)`` replaces.
        public let hasEscapes: Bool
    }

    /// The offset from which the next token is read, in bytes.
    public var offset: Int

    @inlinable public init(at offset: Int = 0) { self.offset = offset }

    public func error(_ reason: String) -> JSONError { JSONError(offset: offset, reason: reason) }

    /// Skips white space.
    /// - Returns: the byte after it; nil at the end.
    @inlinable public mutating func peek(in json: Span<UInt8>) -> UInt8? {
        while offset < json.count {
            let byte = json[offset]
            guard byte == 0x20 || byte == 0x0A || byte == 0x0D || byte == 0x09 else { return byte }
            offset += 1
        }
        return nil
    }

    /// Skips white space, and `byte` if it follows.
    @inlinable public mutating func take(_ byte: UInt8, in json: Span<UInt8>) -> Bool {
        guard peek(in: json) == byte else { return false }
        offset += 1
        return true
    }

    /// Skips `word` (`true`, `false` or `null`) if it is the next value.
    public mutating func take(word: String, in json: Span<UInt8>) -> Bool {
        guard peek(in: json) != nil else { return false }
        var end = offset
        for byte in word.utf8 {
            guard end < json.count, json[end] == byte else { return false }
            end += 1
        }
        offset = end
        return true
    }

    /// Returns whether the current array or object has another element. If not, skips the closing bracket `end`. The
    /// opening bracket must have been read.
    /// - Parameter isFirst: set it to true before the first call for each array or object.
    @inlinable public mutating func hasNext(
        before end: UInt8, _ isFirst: inout Bool, in json: Span<UInt8>
    ) throws(JSONError) -> Bool {
        if take(end, in: json) { return false }
        if !isFirst, !take(UInt8(ascii: ","), in: json) {
            throw error("expected , or \(Character(Unicode.Scalar(end)))")
        }
        isFirst = false
        return true
    }

    /// Reads the name of an object's member and the colon after it.
    public mutating func name(in json: Span<UInt8>) throws(JSONError) -> Text {
        guard peek(in: json) == UInt8(ascii: "\"") else { throw error("expected a name") }
        let name = try string(in: json)
        guard take(UInt8(ascii: ":"), in: json) else { throw error("expected :") }
        return name
    }

    public mutating func string(in json: Span<UInt8>) throws(JSONError) -> Text {
        guard take(UInt8(ascii: "\""), in: json) else { throw error("expected a string") }
        let start = offset
        var hasEscapes = false
        while offset < json.count {
            switch json[offset] {
            case UInt8(ascii: "\""):
                defer { offset += 1 }
                return Text(range: start..<offset, hasEscapes: hasEscapes)
            case UInt8(ascii: "\\"):
                hasEscapes = true
                try skipEscape(in: json)
            case 0..<0x20: throw error("control character in a string")
            default: offset += 1
            }
        }
        throw error("string without an end")
    }

    private mutating func skipEscape(in json: Span<UInt8>) throws(JSONError) {
        guard offset + 1 < json.count else { throw error("string without an end") }
        switch json[offset + 1] {
        case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "/"), UInt8(ascii: "b"), UInt8(ascii: "f"),
            UInt8(ascii: "n"), UInt8(ascii: "r"), UInt8(ascii: "t"):
            offset += 2
        case UInt8(ascii: "u"):
            guard Self.codeUnit(at: offset + 2, in: json) != nil else {
                throw error("expected four hexadecimal digits")
            }
            offset += 6
        default: throw error("unknown escape")
        }
    }

    /// Reads a number, and returns the range of its text in `json`.
    public mutating func number(in json: Span<UInt8>) throws(JSONError) -> Range<Int> {
        _ = peek(in: json)
        let start = offset
        if next(in: json) == UInt8(ascii: "-") { offset += 1 }
        // No further digit follows a leading zero.
        var isNumber = next(in: json) == UInt8(ascii: "0")
        if isNumber { offset += 1 } else { isNumber = skipDigits(in: json) }
        if isNumber, next(in: json) == UInt8(ascii: ".") {
            offset += 1
            isNumber = skipDigits(in: json)
        }
        if isNumber, next(in: json) == UInt8(ascii: "e") || next(in: json) == UInt8(ascii: "E") {
            offset += 1
            if next(in: json) == UInt8(ascii: "+") || next(in: json) == UInt8(ascii: "-") { offset += 1 }
            isNumber = skipDigits(in: json)
        }
        guard isNumber else {
            offset = start
            throw error("not a value")
        }
        return start..<offset
    }

    private func next(in json: Span<UInt8>) -> UInt8? { offset < json.count ? json[offset] : nil }

    /// Skips decimal digits, and returns whether there was at least one.
    private mutating func skipDigits(in json: Span<UInt8>) -> Bool {
        let start = offset
        while let byte = next(in: json), UInt8(ascii: "0")...UInt8(ascii: "9") ~= byte { offset += 1 }
        return offset > start
    }

    /// Skips a value of any kind and checks its syntax.
    /// - Parameter depth: the number of arrays and objects around it.
    public mutating func skipValue(in json: Span<UInt8>, depth: Int = 0) throws(JSONError) {
        guard depth < JSON.depthLimit else { throw error("nested more than \(JSON.depthLimit) deep") }
        var isFirst = true
        switch peek(in: json) {
        case UInt8(ascii: "{"):
            offset += 1
            while try hasNext(before: UInt8(ascii: "}"), &isFirst, in: json) {
                _ = try name(in: json)
                try skipValue(in: json, depth: depth + 1)
            }
        case UInt8(ascii: "["):
            offset += 1
            while try hasNext(before: UInt8(ascii: "]"), &isFirst, in: json) {
                try skipValue(in: json, depth: depth + 1)
            }
        case UInt8(ascii: "\""): _ = try string(in: json)
        default:
            if take(word: "true", in: json) || take(word: "false", in: json) || take(word: "null", in: json) { return }
            _ = try number(in: json)
        }
    }

    /// Replaces a string's escapes.
    /// - Returns: the string in UTF-8, and `isWhole`: false if it had a lone surrogate, which becomes U+FFFD.
    public static func unescape(_ text: Text, in json: Span<UInt8>) -> (utf8: [UInt8], isWhole: Bool) {
        var utf8: [UInt8] = []
        utf8.reserveCapacity(text.range.count)
        var isWhole = true
        var index = text.range.lowerBound
        while index < text.range.upperBound {
            guard json[index] == UInt8(ascii: "\\") else {
                utf8.append(json[index])
                index += 1
                continue
            }
            let kind = json[index + 1]
            index += 2
            switch kind {
            case UInt8(ascii: "b"): utf8.append(0x08)
            case UInt8(ascii: "f"): utf8.append(0x0C)
            case UInt8(ascii: "n"): utf8.append(0x0A)
            case UInt8(ascii: "r"): utf8.append(0x0D)
            case UInt8(ascii: "t"): utf8.append(0x09)
            case UInt8(ascii: "u"):
                let scalar = scalar(at: &index, before: text.range.upperBound, in: json)
                if scalar == nil { isWhole = false }
                utf8.append(contentsOf: String(scalar ?? "\u{FFFD}").utf8)
            default: utf8.append(kind)
            }
        }
        return (utf8, isWhole)
    }

    /// Reads one `\uXXXX` escape, or a surrogate pair, and returns its character. `index` is the offset just after the
    /// first `\u`.
    private static func scalar(at index: inout Int, before end: Int, in json: Span<UInt8>) -> Unicode.Scalar? {
        guard let unit = codeUnit(at: index, in: json) else { return nil }
        index += 4
        guard 0xD800..<0xDC00 ~= unit else { return Unicode.Scalar(unit) }
        guard index + 6 <= end, json[index] == UInt8(ascii: "\\"), json[index + 1] == UInt8(ascii: "u"),
            let low = codeUnit(at: index + 2, in: json), 0xDC00..<0xE000 ~= low
        else { return nil }
        index += 6
        return Unicode.Scalar(0x10000 + (unit - 0xD800) << 10 + (low - 0xDC00))
    }

    /// The value of four hexadecimal digits; nil if there are other characters.
    private static func codeUnit(at start: Int, in json: Span<UInt8>) -> UInt32? {
        guard start + 4 <= json.count else { return nil }
        var value: UInt32 = 0
        for index in start..<start + 4 {
            guard let digit = Character(Unicode.Scalar(json[index])).hexDigitValue else { return nil }
            value = value << 4 | UInt32(digit)
        }
        return value
    }
}
