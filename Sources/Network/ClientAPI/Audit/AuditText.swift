internal import Base

// These helpers append literals, numbers and escaped strings to a line of the audit log.
extension [UInt8] {
    mutating func append(literal: StaticString) {
        literal.withUTF8Buffer { append(contentsOf: $0) }
    }

    mutating func append(decimal value: UInt64) {
        var rest = value
        var first = count
        repeat {
            append(UInt8(ascii: "0") + UInt8(truncatingIfNeeded: rest % 10))
            rest /= 10
        } while rest > 0
        var last: Int = count - 1
        while first < last {
            swapAt(first, last)
            first += 1
            last -= 1
        }
    }

    /// Appends arbitrary bytes as a JSON string whose decoded text is also safe to show on a terminal. An unprintable
    /// byte becomes `\xNN`, and a backslash is doubled.
    package mutating func append(escaping bytes: [UInt8], _ range: Range<Int>) {
        append(UInt8(ascii: "\""))
        var plain = range.lowerBound
        var index = range.lowerBound
        while index < range.upperBound {
            let byte: UInt8 = bytes[index]
            if byte &- 0x20 < 0x5F, byte != UInt8(ascii: "\""), byte != UInt8(ascii: "\\") {
                index += 1
            } else if byte >= 0x80, let length = Self.printableLength(bytes[index..<range.upperBound]) {
                index += length
            } else {
                append(contentsOf: bytes[plain..<index])
                switch byte {
                case UInt8(ascii: "\""): append(literal: #"\""#)
                case UInt8(ascii: "\\"): append(literal: #"\\\\"#)
                default:
                    append(literal: #"\\x"#)
                    append(Hexadecimal.digit(byte >> 4))
                    append(Hexadecimal.digit(byte & 15))
                }
                index += 1
                plain = index
            }
        }
        append(contentsOf: bytes[plain..<index])
        append(UInt8(ascii: "\""))
    }

    /// Returns the length in bytes of the first character, or nil if that is not valid UTF-8 or not printable.
    private static func printableLength(_ bytes: ArraySlice<UInt8>) -> Int? {
        let length: Int = (~bytes[bytes.startIndex]).leadingZeroBitCount
        guard let scalar = String(validating: bytes.prefix(length), as: UTF8.self)?.unicodeScalars.first else {
            return nil
        }
        switch scalar.properties.generalCategory {
        case .control, .format, .surrogate, .privateUse, .unassigned, .lineSeparator, .paragraphSeparator,
            .spaceSeparator:
            return nil
        default: return length
        }
    }
}
